-- Writes an exclusive hold again after a restart, and returns 1 if the claim then has the lock. The
-- times are the server's, in milliseconds, so a delayed call cannot extend the lease.
local token, ticket = ARGV[1], ARGV[2]
local expires = tonumber(ARGV[3])
local deadline = tonumber(ARGV[4]) -- after it, a later ticket may have expired

if redis.call('GET', lock) == token then return { 1 } end -- a concurrent call has restored it
if now_ms >= math.min(expires, deadline) then return { 0 } end

-- A server that knows this ticket or a later one has seen the hold end.
if counter(redis.call('GET', last)) >= tonumber(ticket) then return { 0 } end
if redis.call('EXISTS', lock, sealed, tombstone) > 0 then return { 0 } end

redis.call('SET', lock, token, 'PX', digits(expires - now_ms))
redis.call('SET', last, ticket, 'PX', digits(expires - now_ms + HOUR + lead(tonumber(ticket))))
redis.call('DEL', queue) -- a snapshot's waiters have lower tickets, so they must join again
return { 1 }
