-- Filters one page of the list that seals.lua writes, so that a long list does not block the server.
-- Returns the page's last score, or +inf at the end of the list, and the names that have the prefix.
local seals = KEYS[1]
local from, prefix, size = '(' .. ARGV[1], ARGV[2], ARGV[3]

-- A page ends at a score, because ranks change when expired names are removed.
local to = redis.call('ZRANGEBYSCORE', seals, from, '+inf', 'WITHSCORES', 'LIMIT', size, 1)[2] or '+inf'
local response = { to }
for _, name in ipairs(redis.call('ZRANGEBYSCORE', seals, from, to)) do
  if name:find(prefix, 1, true) == 1 then response[#response + 1] = name end
end
return response
