-- Who waits, and how the name goes to the next one. This text stands behind shares.lua, in the scripts of the moves that can hand it over.

local GRANT = 5000   -- a lock that is given without being asked for is a short lease
local SKIPS = 1000   -- waiters passed in one call, which takes some milliseconds; behind more that are dead, the next look goes on
local POLLS = 3000   -- a process that cannot be told anything, and has not asked for that long, is dead
local GAP = 100      -- how long a free name is left to clients that know no queue

-- entry is what a hand-over must know about a waiter. need is its share of the slots; 0: it wants the name for itself. The letter in front
-- is c where the process could be told something when the claim last asked, p where it polls.
local function entry(text)
  local letter, ttl, room, joined, slots, need, head, channel, tail =
    string.match(text or '', '^(%a)\n(%d+)\n(%d+)\n(%d+)\n(%d+)\n(%d+)\n([^\n]*)\n([^\n]*)\n(.*)$')
  return ttl and {
    ttl = tonumber(ttl), room = room, joined = joined, slots = tonumber(slots), need = tonumber(need), head = head, channel = channel, tail = tail, polls = letter == 'p',
  }
end

local function remove(id)
  redis.call('ZREM', queue, id)
  redis.call('HDEL', about, id)
end

-- A cluster's channels belong to slots, and have commands of their own.
local function sharded(channel) return string.find(channel, '\4s', 1, true) end

local function publish(channel, message)
  if sharded(channel) then return redis.pcall('SPUBLISH', channel, message) end -- mutant: grant-slot-channel
  return redis.pcall('PUBLISH', channel, message)
end

-- subscribers counts those who listen to the channel itself. PUBLISH's own answer counts pattern subscribers too: one monitor with
-- PSUBSCRIBE * makes every dead process look alive. nil: no right to ask.
local function subscribers(channel)
  local n = sharded(channel) and redis.pcall('PUBSUB', 'SHARDNUMSUB', channel) or redis.pcall('PUBSUB', 'NUMSUB', channel)
  return not n.err and tonumber(n[2]) or nil
end

-- tell sends a message to every process that waits here. all is what HGETALL says of them, if that is known.
local function tell(message, all)
  all = all or redis.call('HGETALL', about)
  local told = {}
  for i = 2, #all, 2 do
    local e = entry(all[i])
    if e and not told[e.channel] then
      told[e.channel] = true
      publish(e.channel, message)
    end
  end
end

-- settle sees what became of the last hand-over. If another claim was given the name, and let it run out without a word, its process hangs,
-- though it looks subscribed: all its places go, so that it costs the name one grant, not one for each of its waiters. If it comes back, they
-- join again with new tickets. No claim is queued before this was called: one that loses its place was queued when the grant ran out.
local function settle(me)
  local given = redis.call('HGET', about, '!grant') -- to whom: ID and channel; *: a share, which has the channel itself -- mutant: granted-commands-only
  local id, channel = string.match(given or '', '^(%S+) (.*)$')
  local over = id and id ~= me and not mine(value, id) or given == '*' and not crowd
  local silent = (crowd and now_ms > crowd.soonest or over and not id) and recount() or {}
  if over then silent[#silent + 1] = channel end
  if over then redis.call('HDEL', about, '!grant') end
  for _, channel in ipairs(silent) do
    local all = redis.call('HGETALL', about)
    for i = 1, #all, 2 do
      local e = entry(all[i + 1])
      if e and e.channel == channel then remove(all[i]) end -- mutant: frozen-process-once
    end
  end
end

-- fits reports whether the claim can have the name beside those who have it.
local function fits(claim)
  return not value or crowd and claim.need > 0 and claim.slots == crowd.capacity and crowd.used + claim.need <= crowd.capacity
end

-- ahead reports whether the time in that field is to come. One further ahead than it was ever set means that the server's clock was put back,
-- and does not count: else the name would be closed for that long.
local function ahead(field, most)
  local left = tonumber(redis.call('HGET', about, field) or '0') - now_ms
  return left > 0 and left <= most
end

-- give hands the name to a waiter for a short lease, and tells it. The order binds. Something that is allowed under full memory is written
-- first (ZREM): from then on the server lets the script write. Then the lock, for a message about a key that could not be written would be a
-- lie. Then PUBLISH. A process that does not hear it may ask all the time, and finds out; otherwise the lock is taken back. The waiter's
-- entry goes last: with it the hash could be gone, and a new one would have no end.
--
-- It reports whether the waiter has no place any more. If it has, this user may not tell it, or not write. One that this user may not tell
-- is dead if it used to poll.
local function give(id, ticket, e)
  local ms = math.min(e.ttl, GRANT)
  redis.call('ZREM', queue, id)
  local refused = grant(id, e.head .. ticket .. e.tail, e, ms, e.channel)
  if not refused then
    local heard = publish(e.channel, 'g\n' .. id .. '\n' .. ticket .. '\n' .. ms .. '\n' .. lock)
    refused = type(heard) == 'table'
    if not refused and heard > 0 or ahead('!poll ' .. e.channel, POLLS) then -- mutant: untold-grant
      redis.call('HSET', about, '!grant', e.need > 0 and '*' or id .. ' ' .. e.channel, '!since', ticket .. ' ' .. digits(now_ms) .. ' ' .. e.room)
      redis.call('HDEL', about, id)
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
  redis.call('HDEL', about, id)
  return true
end

-- promote gives the name, if it is free, to the first waiter that lives, and to those behind it who fit beside it. If it is the turn of the
-- caller itself, it returns that claim's ticket and entry. Who does not fit keeps out those behind it only as long as it lives.
local function promote(me)
  if seal then return end -- mutant: seal-closes
  for _ = 1, SKIPS do
    local first = redis.call('ZRANGE', queue, '0', '0', 'WITHSCORES')
    local id = first[1]
    if not id then return end
    local e, ticket = entry(redis.call('HGET', about, id)), digits(tonumber(first[2]))
    if not e or id ~= me and subscribers(e.channel) == 0 and not ahead('!poll ' .. e.channel, POLLS) then -- mutant: subscriber-not-monitor
      remove(id)
    elseif not fits(e) then
      return
    elseif id == me then
      remove(id)
      return ticket, e
    elseif not give(id, ticket, e) or value and not crowd then
      return
    end
  end
end
