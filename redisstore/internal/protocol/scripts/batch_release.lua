-- Releases each of n locks that its claim still holds and that has no waiters.
--
-- KEYS:    n locks; n waiter hashes.
-- ARGV:    the start of each token, up to the end of its ticket.
-- Returns: the number released, followed by the positions of the names that were skipped. If the
--          only name is released, the number is not in an array.
local redis, KEYS, ARGV = redis, KEYS, ARGV
local n = #ARGV

if n == 1 then -- the tables below would cost more than the commands
  local token = redis.pcall('GET', KEYS[1]) -- an error table if the key has another type
  local holds = type(token) == 'string' and string.find(token, ARGV[1], 1, true) == 1
  if holds and redis.call('EXISTS', KEYS[2]) == 0 then return redis.call('DEL', KEYS[1]) end
  return { 0, 1 }
end

local no_waiters = redis.call('EXISTS', unpack(KEYS, n + 1)) == 0
local tokens = redis.call('MGET', unpack(KEYS, 1, n))
local result, locks = { 0 }, {}
for i = 1, n do
  if tokens[i] and string.find(tokens[i], ARGV[i], 1, true) == 1
    and (no_waiters or redis.call('EXISTS', KEYS[n + i]) == 0) then
    locks[#locks + 1] = KEYS[i]
  else
    result[#result + 1] = i
  end
end
if locks[1] then result[1] = redis.call('DEL', unpack(locks)) end
return result
