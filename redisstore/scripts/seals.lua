-- Lists a name that is sealed, or held after its process has exited. The list is advisory: Names
-- checks each entry.
local seals = KEYS[1]
local name, life = ARGV[1], tonumber(ARGV[2])

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

-- If a command is denied, fail before creating a key without an expiry.
local left = redis.call('PTTL', seals)
redis.call('ZREMRANGEBYSCORE', seals, '-inf', string.format('%.0f', now))
redis.call('PEXPIRE', seals, math.max(left, life)) -- the key may not exist yet
redis.call('ZADD', seals, string.format('%.0f', now + life), name)
redis.call('PEXPIRE', seals, math.max(left, life))
return { 1 }
