-- Extends a claim's lease. Never recreates a lost lock.
local id, token, ticket = ARGV[1], ARGV[2], ARGV[3]
local ttl = tonumber(ARGV[4])   -- 0 only confirms the claim
local fence = tonumber(ARGV[5]) -- if the claim is held, raise the last ticket to at least this

read(redis.call('GET', lock))
local held, share = holds(id)
if held == token then -- the ID may have rejoined with another ticket
  local left = ttl > 0 and extend(id, share, ttl) or math.max(redis.call('PTTL', lock), 0)
  if not share then redis.call('HDEL', details, '!grant') end -- the grantee is alive
  if ttl == 0 then -- WAIT needs a write, but one to the lock would abort the client's WATCH
    redis.call('HSET', details, '!confirm', '')
    redis.call('HDEL', details, '!confirm')
  end
  if fence > 0 and fence > counter(redis.call('MGET', last)[1]) then
    redis.call('SET', last, digits(fence), 'PX', digits(left + HOUR + lead(fence)))
  end
  keep(left + HOUR)
  return response('held', { ticket = ticket, lease = left })
end

seal = redis.call('GET', sealed)
local place = redis.call('ZSCORE', queue, id)
if place and digits(tonumber(place)) == ticket then
  keep(ttl + HOUR)
  return response('waiting', { ticket = ticket, ahead = redis.call('ZRANK', queue, id) + holders() })
end
return response('gone')
