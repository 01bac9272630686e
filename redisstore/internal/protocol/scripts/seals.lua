-- Lists names that are sealed, or held after their process has exited. The list is advisory: Names
-- checks each entry. list.go explains the bands.
local seals = KEYS[1]
local limit = tonumber(ARGV[1])     -- the most expired names to remove
local first = 3 + tonumber(ARGV[2]) -- the bands to remove them from precede this argument
-- The remaining arguments are triples of a name, its lifetime in milliseconds and its band.

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

for i = 3, first - 1 do
  local expired = redis.call('ZRANGEBYSCORE', seals, ARGV[i], string.format('%.0f', ARGV[i] + now), 'LIMIT', 0, limit)
  if #expired > 0 then limit = limit - redis.call('ZREM', seals, unpack(expired)) end
end

local life, entries = redis.call('PTTL', seals), {}
for i = first, #ARGV, 3 do
  life = math.max(life, tonumber(ARGV[i + 1]))
  entries[#entries + 1] = string.format('%.0f', now + ARGV[i + 1] + ARGV[i + 2])
  entries[#entries + 1] = ARGV[i]
end
redis.call('PEXPIRE', seals, life) -- if it is denied, fail before creating a key without an expiry
redis.call('ZADD', seals, unpack(entries))
redis.call('PEXPIRE', seals, life)
return { 1 }
