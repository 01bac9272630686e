-- The keys, the time, and what is read from tickets and tokens. This text stands first in each
-- script of a move, and answer.lua, shares.lua and, for some, line.lua behind it.
--
-- All keys of a call share one slot. They are always passed in this order:
local lock = KEYS[1]    -- string: the holder's token; absent: free
local queue = KEYS[2]   -- sorted set: waiting claim IDs by ticket
local about = KEYS[3]   -- hash: claim ID -> entry (below); fields that begin with "!" are not claims
local last = KEYS[4]    -- string: the highest ticket so far
local sealed = KEYS[5]  -- string: the seal; its first 22 bytes are the victim's ID or dashes
local stone = KEYS[6]   -- string: the claim of this call has left
local shares = KEYS[7]  -- hash: claim ID -> share (shares.lua), where several hold the name
-- A join may have the floor as KEYS[8]; see floor.go.

local HOUR = 3600000 -- milliseconds

local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]   -- microseconds: exact in a double for 250 years
local now_text = clock[1] .. string.sub('00000' .. clock[2], -6)
local now_ms = math.floor(now / 1000)

-- counter reads the highest ticket. A counter that somebody has written over counts as
-- one that was lost: the next ticket is drawn from the clock alone, and overwrites it. So
-- does one so near to 2^53 that the next ticket and its room would not be below it: from
-- there on, numbers are not counted in steps of one, and two holders would get the same.
-- Such a ticket is nobody's but a quorum's that proposed it, until the year 2255.
local function counter(text)
  local n = text and string.match(text, '^%d+$') and tonumber(text) -- mutant: counter-is-number
  return n and n < 9007199254740992 - 130 and n or 0 -- mutant: ticket-exact-range
end

-- Tickets are numbers below 2^53. Lua would print them as 1.7645513361235e+15.
-- Formatting a float is slow, so the usual values are looked up.
local formatted = { [0] = '0', [now] = now_text, [now_ms] = string.sub(now_text, 1, -4) }
local function digits(n) return formatted[n] or string.format('%.0f', n) end -- mutant: ticket-digits

-- IDs have one length, so none is the beginning of another.
local function mine(v, id) return v and string.sub(v, 1, #id + 1) == id .. '.' end

local function ticket_of(v) return string.match(v, '^[^.]*%.%d+%.(%d+)%.') or '0' end
