-- What a move finds out, how long the keys live for it, and what it answers.
local value = false -- the lock's value
local crowd = nil   -- what it says where several hold the name: see shares.lua
local seal = false  -- the seal

local MINUTE = 60000

-- keep sees to it that what belongs to the name lives for ms or hardly less, and no key without an end: one that was made just now goes
-- again, where this user may not give it an end. Missing keys are left missing. With waiters the counter is left out.
local function keep(ms, waiters)
  for i = 2, waiters and 3 or 4 do
    local left = redis.call('PTTL', KEYS[i])
    local covered = i == 4 and left >= 0 and left <= 30000 -- by the floor, so it may expire
    if left ~= -2 and left < ms - MINUTE and not covered then -- mutant: queue-limit
      local set = redis.pcall('PEXPIRE', KEYS[i], ms)
      if type(set) == 'table' then
        if left == -1 then redis.pcall('DEL', KEYS[i]) end
        redis.call('PEXPIRE', KEYS[i], ms) -- says why
      end
    end
  end
end

-- answer is what every move answers. f.lease is how long the claim's own lease lasts; f.left what is left of the lock, if that is known; a
-- field that does not apply is left out. A replica
-- may know nothing of who holds the lock now, and answers all the same: what it refuses is a change of nothing.
--
-- If there is no holder, that field is false, for another program's value may be empty. Of several holders, what is left is what the first
-- of them has to end.
local function answer(state, f)
  local stale = state ~= 'held' and state ~= 'waiting' and about and redis.pcall('HDEL', about, '!') -- mutant: replica-not-believed
  if type(stale) == 'table' and string.find(stale.err, 'READONLY', 1, true) then return stale end
  f = f or {}
  local left = f.left or value and not f.lease and (crowd and math.max(crowd.soonest - now_ms, 1) or redis.call('PTTL', lock)) or 0
  return {
    state, f.ticket or '0', f.room or '0', f.prev or '0', f.ahead or 0, f.lease or 0,
    value, left, seal or '', seal and redis.call('PTTL', sealed) or 0, f.here or 0, now_text,
  }
end
