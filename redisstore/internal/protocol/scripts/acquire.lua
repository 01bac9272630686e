-- The start of the join script: acquires a free name without waiters before the functions that
-- other cases need are defined. prelude.lua lists the keys.
local head, tail, ttl = ARGV[1], ARGV[2], ARGV[3] -- the token is head .. ticket .. tail
local plain = ARGV[4] == '1' -- exclusive, with no proposed ticket and no room

-- A user who could not release or renew the lock must not acquire it. Before Redis 7, only calling
-- a command shows that it is denied, hence PTTL and GET.
if plain and redis.call('PTTL', KEYS[1]) == -2 and redis.call('EXISTS', KEYS[2], KEYS[3], KEYS[5], KEYS[6]) == 0
  and not (redis.acl_check_cmd and not (redis.acl_check_cmd('DEL', KEYS[1]) and redis.acl_check_cmd('PEXPIRE', KEYS[1], '0'))) then
  local clock = redis.call('TIME')
  local ticket = clock[1] .. string.sub('00000' .. clock[2], -6)
  local floor = KEYS[8] and redis.call('MGET', KEYS[8])[1] or '0000000000000000'
  local last = redis.pcall('GET', KEYS[4]) or floor
  if #last == #ticket and last < ticket and floor < ticket then
    if KEYS[8] then redis.call('SET', KEYS[8], ticket, 'PX', '3600000') end
    redis.call('SET', KEYS[1], head .. ticket .. tail, 'PX', ttl)
    redis.call('SET', KEYS[4], ticket, 'PX', KEYS[8] and '30000' or ttl + 3600000)
    return { tonumber(ticket), tonumber(string.match(last, '^%d+$') or 0) }
  end
end
