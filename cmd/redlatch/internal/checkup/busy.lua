-- Runs for some tens of milliseconds, and returns its start and end in milliseconds.
local function now()
  local clock = redis.call('TIME')
  return math.floor(clock[1] * 1000 + clock[2] / 1000)
end

local start = now()
for _ = 1, 10000000 do end
return { start, now() }
