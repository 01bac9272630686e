-- Updates one process's set of names and the index of processes. Returns whether the set existed;
-- if not, the process rewrites it.
local index, record = KEYS[1], KEYS[2]
local process, life = ARGV[1], tonumber(ARGV[2])
local added = tonumber(ARGV[3]) -- this many of the following names are added, the rest removed

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

local there = redis.call('EXISTS', record)

-- If PEXPIRE is denied, fail before creating a key.
redis.call('PEXPIRE', record, life)
for i = 4, 3 + added do redis.call('SADD', record, ARGV[i]) end
redis.call('PEXPIRE', record, life)
for i = 4 + added, #ARGV do redis.call('SREM', record, ARGV[i]) end
redis.call('ZADD', index, string.format('%.0f', now + life), process)
redis.call('PEXPIRE', index, life)
redis.call('ZREMRANGEBYSCORE', index, '-inf', string.format('%.0f', now))
return { there }
