-- The queue and handoffs. This file follows shares.lua in the join and leave scripts.

local GRANT = 5000   -- the lease of a grant that the waiter has not confirmed
local SKIPS = 1000   -- waiters examined per call; the next poll continues
local POLLS = 3000   -- a polling process counts as dead after this long without a poll
local GAP = 100      -- how long the lock stays free for other libraries' clients

-- entry parses a waiter's entry. need is its number of slots, or 0 if it is exclusive. The first
-- letter is c if the process could be notified at its last join, and p if it polls.
local function entry(text)
  local letter, ttl, room, joined, slots, need, head, channel, tail =
    string.match(text or '', '^(%a)\n(%d+)\n(%d+)\n(%d+)\n(%d+)\n(%d+)\n([^\n]*)\n([^\n]*)\n(.*)$')
  return ttl and {
    ttl = tonumber(ttl), room = room, joined = joined, slots = tonumber(slots), need = tonumber(need), head = head, channel = channel, tail = tail, polls = letter == 'p',
  }
end

local function remove(id)
  redis.call('ZREM', queue, id)
  redis.call('HDEL', details, id)
end

-- A cluster's sharded channels have their own commands.
local function sharded(channel) return string.find(channel, '\4s', 1, true) end

local function publish(channel, message)
  if sharded(channel) then return redis.pcall('SPUBLISH', channel, message) end
  return redis.pcall('PUBLISH', channel, message)
end

-- subscribers counts the channel's direct subscribers, or returns nil if that is denied. PUBLISH
-- also counts patterns, so a monitor with PSUBSCRIBE * would make dead processes look alive.
local function subscribers(channel)
  local n = sharded(channel) and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel) or redis.pcall('PUBSUB', 'NUMSUB', channel)
  return not n.err and tonumber(n[2]) or nil
end

-- broadcast sends a message to every waiting process. all is the waiter hash, if already read.
local function broadcast(message, all)
  all = all or redis.call('HGETALL', details)
  local told = {}
  for i = 2, #all, 2 do
    local e = entry(all[i])
    if e and not told[e.channel] then
      told[e.channel] = true
      publish(e.channel, message)
    end
  end
end

-- settle checks the last handoff. If another claim's grant expired unconfirmed, its process is
-- subscribed but hung. All of its waiters are removed, so that it wastes only one grant; they
-- rejoin if it recovers. settle runs before any claim is queued, so it never removes a later
-- arrival. If the ended grant is exclusive and belongs to the claim me, only its record is deleted.
local function settle(me)
  local given = redis.call('HGET', details, '!grant') -- ID and channel, or * for a share
  local id, channel = string.match(given or '', '^(%S+) (.*)$')
  local over = (id and not mine(value, id)) or (given == '*' and not group)
  local silent = (group and now_ms > group.soonest or over and not id) and recount() or {}
  if over and id ~= me then silent[#silent + 1] = channel end
  if over then redis.call('HDEL', details, '!grant') end
  for _, channel in ipairs(silent) do
    local all = redis.call('HGETALL', details)
    for i = 1, #all, 2 do
      local e = entry(all[i + 1])
      if e and e.channel == channel then remove(all[i]) end
    end
  end
end

-- fits reports whether the claim is compatible with the current holders.
local function fits(claim)
  return not value or group and claim.need > 0 and claim.slots == group.capacity and group.used + claim.need <= group.capacity
end

-- ahead reports whether the time in the field is in the future. It ignores a time that is too far
-- ahead, which means that the clock stepped back and would block the name.
local function ahead(field, most)
  local left = tonumber(redis.call('HGET', details, field) or '0') - now_ms
  return left > 0 and left <= most
end

-- keep_ticket makes the ticket key last as long after a grant from the queue as after a new ticket. A
-- snapshot's queue can outlive that key, and restore.lua must still see that a waiter has held the lock.
-- The key hides the floor, so it gets the queue's highest ticket. The grant reports a denied SET.
local function keep_ticket(granted)
  local left = redis.call('PTTL', last)
  if left == -2 then
    local highest = redis.call('ZRANGE', queue, '-1', '-1', 'WITHSCORES')[2] or granted
    redis.pcall('SET', last, digits(tonumber(highest)), 'PX', COVERED_LIFE_TEXT)
  elseif left >= 0 and left < COVERED_LIFE then
    redis.pcall('PEXPIRE', last, COVERED_LIFE_TEXT)
  end
end

-- grant_to grants the lock to a waiter for a short lease and notifies it. The order matters. ZREM is
-- first because it is allowed when out of memory and permits further writes. The lock is written
-- before PUBLISH announces it. If the process neither receives the message nor polls, the grant is
-- undone. The entry is deleted last, or the hash could be recreated without an expiry.
--
-- It reports whether the waiter left the queue. The waiter stays if this user may not write or
-- publish, unless it used to poll and has stopped.
local function grant_to(id, ticket, e)
  local ms = math.min(e.ttl, GRANT)
  redis.call('ZREM', queue, id)
  keep_ticket(ticket)
  local refused = grant(id, e.head .. ticket .. e.tail, e, ms, e.channel)
  if not refused then
    local heard = publish(e.channel, 'g\n' .. id .. '\n' .. ticket .. '\n' .. ms .. '\n' .. lock)
    refused = type(heard) == 'table'
    if not refused and heard > 0 or ahead('!poll ' .. e.channel, POLLS) then
      redis.call('HSET', details, '!grant', e.need > 0 and '*' or id .. ' ' .. e.channel, '!since', ticket .. ' ' .. digits(now_ms) .. ' ' .. e.room)
      redis.call('HDEL', details, id)
      return true
    end
    free(id, select(2, holds(id)))
    refused = refused and not e.polls
  end
  if refused then
    redis.pcall('ZADD', queue, ticket, id)
    keep(e.ttl + HOUR)
    return false
  end
  redis.call('HDEL', details, id)
  return true
end

-- promote grants the lock to the first live waiter and to compatible waiters after it. When it
-- reaches the caller's own claim, it returns that ticket and entry. A live waiter that does not fit
-- blocks those after it.
local function promote(me)
  if seal then return end
  for _ = 1, SKIPS do
    local first = redis.call('ZRANGE', queue, '0', '0', 'WITHSCORES')
    local id = first[1]
    if not id then return end
    local e, ticket = entry(redis.call('HGET', details, id)), digits(tonumber(first[2]))
    if not e or id ~= me and subscribers(e.channel) == 0 and not ahead('!poll ' .. e.channel, POLLS) then
      remove(id)
    elseif not fits(e) then
      return
    elseif id == me then
      remove(id)
      keep_ticket(ticket)
      return ticket, e
    elseif not grant_to(id, ticket, e) or value and not group then
      return
    end
  end
end
