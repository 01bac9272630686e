-- Returns the name's whole state without changing it.
read(redis.call('GET', lock))
seal = redis.call('GET', sealed)
local head = answer('gone')
if head.err then return head end
return {
  head,
  redis.call('ZRANGE', queue, 0, -1, 'WITHSCORES'),
  redis.call('HGETALL', about),
  digits(counter(redis.call('MGET', last)[1])),
  crowd and redis.call('HGETALL', shares) or {},
}
