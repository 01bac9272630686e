-- Replaces each of n locks with a seal, if its claim still holds it and it has no waiters and no seal.
--
-- KEYS:    n locks; the seal, queue and waiter hash of each name.
-- ARGV:    for each name: the start of its token, up to the end of its ticket; the seal; its duration.
-- Returns: the number sealed, followed by the positions of the names that were skipped.
local redis, KEYS, ARGV = redis, KEYS, ARGV
local n = #KEYS / 4

local all_alone = redis.call('EXISTS', unpack(KEYS, n + 1)) == 0
local tokens = redis.call('MGET', unpack(KEYS, 1, n))
local result = { 0 }
for i = 1, n do
  if tokens[i] and string.find(tokens[i], ARGV[3 * i - 2], 1, true) == 1
    and (all_alone or redis.call('EXISTS', unpack(KEYS, n + 3 * i - 2, n + 3 * i)) == 0) then
    redis.call('DEL', KEYS[i]) -- allowed when out of memory, and permits further writes
    redis.call('SET', KEYS[n + 3 * i - 2], ARGV[3 * i - 1], 'PX', ARGV[3 * i])
    result[1] = result[1] + 1
  else
    result[#result + 1] = i
  end
end
return result
