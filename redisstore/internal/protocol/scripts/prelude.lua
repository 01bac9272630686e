-- Keys, the time, and helpers for tickets and tokens. In each script, this file precedes
-- response.lua, shares.lua and, if needed, queue.lua.
--
-- All keys of a call share one slot. They are always passed in this order:
local lock = KEYS[1]      -- string: the holder's token; absent: free
local queue = KEYS[2]     -- sorted set: waiting claim IDs by ticket
local details = KEYS[3]   -- hash: claim ID -> entry (queue.lua); fields that start with "!" are not claims
local last = KEYS[4]      -- string: the highest ticket so far
local sealed = KEYS[5]    -- string: the seal; its first 22 bytes are the victim's ID or dashes
local tombstone = KEYS[6] -- string: the tombstone of this call's claim
local shares = KEYS[7]    -- hash: claim ID -> share (shares.lua)
-- A join may have the floor as KEYS[8]; see floor.go.

local HOUR = 3600000 -- milliseconds

local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]   -- microseconds: exact in a double for 250 years
local now_text = clock[1] .. string.sub('00000' .. clock[2], -6)
local now_ms = math.floor(now / 1000)

-- counter parses the last ticket. An invalid value counts as lost, so the next ticket comes from
-- the clock. So does a value close to 2^53, where doubles lose precision and two holders could get
-- the same ticket. Before the year 2255, only a quorum's proposal can be that high.
local function counter(text)
  local n = text and string.match(text, '^%d+$') and tonumber(text)
  return n and n < 9007199254740992 - 130 and n or 0
end

-- lead returns how many milliseconds a ticket is ahead of the clock. A key that records the ticket
-- lasts that much longer: until then, a ticket from the clock would be lower.
local function lead(ticket) return math.max(math.floor((ticket - now) / 1000), 0) end

-- Tickets are numbers below 2^53. Lua would print them as 1.7645513361235e+15.
-- Formatting a float is slow, so the usual values are looked up.
local formatted = { [0] = '0', [now] = now_text, [now_ms] = string.sub(now_text, 1, -4) }
local function digits(n) return formatted[n] or string.format('%.0f', n) end

-- All IDs have the same length, so none is a prefix of another.
local function mine(v, id) return v and string.sub(v, 1, #id + 1) == id .. '.' end

local function ticket_of(v) return string.match(v, '^[^.]*%.%d+%.(%d+)%.') or '0' end
