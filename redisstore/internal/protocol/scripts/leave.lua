-- Removes a claim: a release, withdrawal, break or unwanted grant. Then hands the lock off to the
-- next waiter.
local seal_text, victim = ARGV[6], ARGV[7]
local foreign = ARGV[8] == '1'    -- leave gaps for clients that poll
local break_channel = ARGV[9]     -- the channel for break notifications

local TURNS = 16      -- a gap follows this many consecutive handoffs,
local TURNS_MS = 1000 -- or this much time

read(redis.call('GET', lock))
local token, share = holds(id)
if token and only ~= '' and ticket_of(token) ~= only then token = nil end
local before -- the response describes the state before the call
local follows = false
if token then
  local lease = share and share.ends - now_ms or (seal_ms > 0 or broken) and redis.call('PTTL', lock) or 0
  before = response('held', { ticket = ticket_of(token), lease = lease })
  free(id, share)
  if victim == id and seal_ms > 0 then
    seal_ms = lease < 0 and HOUR or lease -- another program may have removed the expiry
  end
end
settle(id)
seal = redis.call('GET', sealed)
if not token then
  local place = only == '' and redis.call('ZSCORE', queue, id)
  before = place and response('waiting', { ticket = digits(tonumber(place)), ahead = redis.call('ZRANK', queue, id) + holders() }) or response('gone')
  if before.err then return before end
  if place then
    remove(id)
  elseif only == '' and seal and not broken and string.sub(seal, 1, #id) == id then
    redis.call('DEL', sealed) -- the broken holder has stopped, so it cannot overlap with a new one
    seal = false
  elseif only == '' and seal and victim == id and seal_ms > 0 and string.sub(seal, 1, #id) == id and string.find(seal_text, '&v=', 1, true) then
    seal_ms = math.min(seal_ms, redis.call('PTTL', sealed)) -- the holder has stopped, but the operator keeps the name
    seal, follows = false, true
  end
  if not follows then seal_ms = 0 end
end
if remember == 'always' or remember == 'absent' and before[1] == 'gone' then
  redis.call('DEL', tombstone) -- allowed when out of memory, and permits further writes
  redis.call('SET', tombstone, '1', 'PX', tombstone_ms)
end
if broken and before[1] ~= 'gone' then -- broadcast, because a holder's channel is not stored
  redis.pcall('PUBLISH', break_channel, 'b\n' .. id .. '\n' .. lock .. '\n' .. seal_text)
end
if seal_ms > 0 then
  if seal then
    -- Another of several holders already has a seal. Keep the longer one. Combine the victims' IDs,
    -- so that neither can lift the seal while the other may still be running.
    local left = redis.call('PTTL', sealed)
    seal_text = string.sub(seal, 1, 11) .. string.sub(seal_text, 12, 22) .. string.sub(left > seal_ms and seal or seal_text, 23)
    seal_ms = math.max(left, seal_ms)
  end
  redis.call('SET', sealed, seal_text, 'PX', seal_ms)
  seal = seal_text
  broadcast('s\n' .. digits(seal_ms) .. '\n' .. lock .. '\n' .. seal)
end

-- gap reports whether a gap for other libraries' clients starts now. Handoffs never leave the lock
-- free, so during a gap no waiter is promoted. All waiters poll afterwards.
local function gap()
  local turns, since = string.match(redis.call('HGET', details, '!turns') or '', '^(%d+) (%d+)$')
  turns, since = tonumber(turns or '0') + 1, tonumber(since or digits(now_ms))
  local due = turns >= TURNS or now_ms - since >= TURNS_MS
  if due then
    redis.call('HDEL', details, '!turns')
    redis.call('HSET', details, '!gap', digits(now_ms + GAP))
    broadcast('p\n\n' .. GAP .. '\n' .. lock)
  else
    redis.call('HSET', details, '!turns', turns .. ' ' .. digits(since))
  end
  keep(HOUR) -- the hash may be new
  return due
end

local closed = not token and ahead('!gap', GAP) or token and foreign and not group and redis.call('ZCARD', queue) > 0 and gap()
if (not value or group) and not closed then promote() end
if value or redis.call('ZCARD', queue) > 0 then return before end

-- The queue is empty. Notify waiters whose entries were lost from it. Only hint requests remain:
-- unless the name is sealed, notify the earliest requester that is still subscribed.
local all, hints = redis.call('HGETALL', details), {}
broadcast('l\n' .. lock, all)
for i = 1, #all, 2 do
  local channel = string.match(all[i], '^!hint (.*)$')
  if channel then hints[#hints + 1] = { channel = channel, at = tonumber(all[i + 1]) or 0 } end
end
if #hints == 0 then redis.call('DEL', details) end
table.sort(hints, function(a, b)
  if a.at == b.at then return a.channel < b.channel end
  return a.at < b.at
end)
for _, h in ipairs(seal and {} or hints) do
  redis.call('HDEL', details, '!hint ' .. h.channel)
  if subscribers(h.channel) ~= 0 then
    publish(h.channel, 'f\n' .. lock)
    break
  end
end
return before
