-- Reads one page of the list that seals.lua writes, and returns only the names that the caller needs.
-- They follow four values that tell it where the next page begins; see window in list.go.
local seals = KEYS[1]
local from, to, offset, size = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local nearEnd, anchor, prefix = tonumber(ARGV[5]), ARGV[6], ARGV[7]
local bandWidth, now = tonumber(ARGV[8]), tonumber(ARGV[9]) -- now is 0 if from excludes all expired names

local function isUnexpired(name)
  local hasBandOfJob = now > 0 and name:find('@', 1, true)
  return not hasBandOfJob or redis.call('ZSCORE', seals, name) % bandWidth >= now
end

local names = redis.call('ZRANGEBYSCORE', seals, from, to, 'LIMIT', offset, size)
local last = names[nearEnd + 1]
local response = { #names, 0, last or '', last and redis.call('ZSCORE', seals, last) or '0' }
for _, name in ipairs(names) do
  if name == anchor then response[2] = 1 end
  if name:find(prefix, 1, true) == 1 and isUnexpired(name) then response[#response + 1] = name end
end
return response
