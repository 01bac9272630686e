-- Lists names that are sealed, or held after their process has exited. The list is advisory: Names
-- checks each entry. ARGV has pairs of a name and its lifetime in milliseconds.
local seals = KEYS[1]
local life = 0
for i = 2, #ARGV, 2 do life = math.max(life, tonumber(ARGV[i])) end

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

-- If a command is denied, fail before creating a key without an expiry.
local left = redis.call('PTTL', seals)
redis.call('ZREMRANGEBYSCORE', seals, '-inf', string.format('%.0f', now))
redis.call('PEXPIRE', seals, math.max(left, life)) -- the key may not exist yet
for i = 1, #ARGV, 2 do redis.call('ZADD', seals, string.format('%.0f', now + ARGV[i + 1]), ARGV[i]) end
redis.call('PEXPIRE', seals, math.max(left, life))
return { 1 }
