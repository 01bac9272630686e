-- Reads one page of the list that seals.lua writes, and returns only the names that the caller needs.
-- They follow four values that tell it where the next page begins; see window in list.go.
local seals = KEYS[1]
local from, to, offset, size = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local nearEnd, anchor, prefix = tonumber(ARGV[5]), ARGV[6], ARGV[7]
local bandWidth, now = tonumber(ARGV[8]), tonumber(ARGV[9]) -- now is 0 if from excludes all expired names

local function isUnexpired(name)
  local hasBandOfJob = now > 0 and name:find('@', 1, true)
  return not hasBandOfJob or redis.call('ZSCORE', seals, name) % bandWidth >= now
end

local function countBelow(score)
  local name = redis.call('ZRANGEBYSCORE', seals, score, '+inf', 'LIMIT', 0, 1)[1]
  return name and redis.call('ZRANK', seals, name) or redis.call('ZCARD', seals)
end

-- An offset in ZRANGEBYSCORE would visit every name that it skips.
local first = countBelow(from) + offset
local count = math.min(size, countBelow(to) - first)
local names = count > 0 and redis.call('ZRANGE', seals, first, first + count - 1) or {}
local last = names[nearEnd + 1]
local response = { #names, 0, last or '', last and redis.call('ZSCORE', seals, last) or '0' }
for _, name in ipairs(names) do
  if name == anchor then response[2] = 1 end
  if name:find(prefix, 1, true) == 1 and isUnexpired(name) then response[#response + 1] = name end
end
return response
