package redismodel

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
)

const (
	hour        = 3600000
	minute      = 60000
	coveredLife = 30000 // TTL of a ticket key that the floor covers
	grant       = 5000
	skips       = 1000
	polls       = 3000
	gap         = 100
	turns       = 16
	turnsMS     = 1000
	tooHigh     = 9007199254740992 - 130
	whole       = 1 << 30
)

// Reply is the result of a script.
type Reply struct {
	State    string
	Ticket   uint64
	Room     int
	Prev     uint64
	Ahead    int
	Lease    int64
	Taken    bool
	Value    string
	Left     int64
	Seal     string
	SealLeft int64
	Here     int
	Now      int64
}

// call is the state of one script execution.
type call struct {
	*Server
	Name
	value  string
	taken  bool // the lock key exists
	group  *group
	seal   string
	sealed bool
}

func (s *Server) begin(lock string) *call {
	c := &call{Server: s, Name: s.Name(lock)}
	c.read()
	return c
}

func (c *call) read() {
	c.value, c.taken = c.Get(c.Lock)
	c.group = parseGroup(c.value)
}

func (c *call) reply(state string, r Reply) Reply {
	r.State, r.Taken, r.Value, r.Now = state, c.taken, c.value, c.Now
	switch {
	case !c.taken || state == "held":
	case c.group != nil:
		r.Left = max(c.group.soonest-c.ms(), 1)
	default:
		r.Left = c.TTL(c.Lock)
	}
	if c.sealed {
		r.Seal, r.SealLeft = c.seal, c.TTL(c.Sealed)
	}
	return r
}

func (c *call) extendKeys(ms int64, keys ...string) {
	for _, key := range keys {
		left := c.TTL(key)
		covered := key == c.Last && left >= 0 && left <= coveredLife
		if !covered && left != -2 && left < ms-minute {
			c.expire(key, ms)
		}
	}
}

// shares.lua

func (c *call) write(ms int64) {
	c.value = "*" + digits(c.group.capacity) + "." + digits(c.group.used) + "." + digits(c.group.soonest) + "." + c.group.token
	c.taken = true
	c.Set(c.Lock, c.value, ms)
}

func (c *call) holds(id string) (token string, s *Share) {
	if c.group != nil {
		if s, ok := parseShare(c.Hash(c.Shares)[id]); ok && c.ms() <= s.Ends {
			return s.Token, &s
		}
	}
	if strings.HasPrefix(c.value, id+".") {
		return c.value, nil
	}
	return "", nil
}

func (c *call) holders() int {
	switch {
	case c.group != nil:
		return len(c.Hash(c.Shares))
	case c.taken:
		return 1
	}
	return 0
}

func (c *call) save(id string, s Share, left int64) {
	c.hset(c.Shares, id, s.String())
	c.expire(c.Shares, left+hour)
}

func (c *call) remaining() int64 {
	left := c.TTL(c.Lock)
	if left < 0 {
		return hour
	}
	return max(left, 1)
}

func (c *call) grant(id, token string, slots, need, ms int64, channel string) {
	if need == 0 {
		c.Set(c.Lock, token, ms)
		c.read()
		return
	}
	before, left := c.group, ms
	c.group = &group{slots, need, c.ms() + ms, token}
	if before != nil {
		left = max(ms, c.remaining())
		c.group.used, c.group.soonest = before.used+need, min(before.soonest, c.group.soonest)
	}
	c.write(left)
	if before == nil {
		c.Del(c.Shares)
	}
	c.save(id, Share{c.ms() + ms, need, c.ms(), channel, token}, left)
}

func (c *call) extend(id string, s *Share, ms int64) int64 {
	left := c.TTL(c.Lock)
	if s == nil && left == -1 {
		return ms // no expiry is the longest lease
	}
	if s != nil {
		left = c.remaining()
		s.Ends, s.Channel = max(s.Ends, c.ms()+ms), ""
		ms = s.Ends - c.ms()
	}
	left = max(left, ms)
	c.expire(c.Lock, left)
	if s == nil {
		return left
	}
	c.save(id, *s, left)
	return ms
}

func (c *call) recount() (unresponsive []string) {
	now, latest := group{soonest: math.MaxInt64}, int64(0)
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.Shares))) {
		s, _ := parseShare(c.Hash(c.Shares)[id])
		if c.ms() <= s.Ends {
			now.used, now.soonest, now.token, latest = now.used+s.Weight, min(now.soonest, s.Ends), s.Token, max(latest, s.Ends)
			continue
		}
		if c.hdel(c.Shares, id); s.Channel != "" {
			unresponsive = append(unresponsive, s.Channel)
		}
	}
	switch {
	case c.group != nil && now.token != "":
		now.capacity = c.group.capacity
		c.group = &now
		c.write(max(latest-c.ms(), 1))
	case c.group != nil:
		c.Del(c.Lock)
		c.read()
	}
	return unresponsive
}

func (c *call) free(id string, s *Share) {
	if s != nil {
		c.hdel(c.Shares, id)
	}
	switch {
	case s == nil:
		c.Del(c.Lock)
		c.read()
	case c.group.used <= s.Weight:
		c.Del(c.Lock, c.Shares)
		c.read()
	case c.group.token == s.Token:
		c.recount()
	default:
		c.group.used -= s.Weight
		c.write(c.remaining())
	}
}

// queue.lua

func (c *call) remove(id string) {
	c.zrem(c.Queue, id)
	c.hdel(c.About, id)
}

func (c *call) notify(message string) {
	notified := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.About))) { // Redis uses another order, which does not affect the result
		if e, ok := c.Entry(id); ok && !notified[e.Channel] {
			notified[e.Channel] = true
			c.Publish(e.Channel, message)
		}
	}
}

func (c *call) settle(me string) {
	given := c.Hash(c.About)["!grant"]
	id, channel, one := strings.Cut(given, " ")
	over := (one && !strings.HasPrefix(c.value, id+".")) || (given == "*" && c.group == nil)
	var unresponsive []string
	if c.group != nil && c.ms() > c.group.soonest || over && !one {
		unresponsive = c.recount()
	}
	if over && one && id != me {
		unresponsive = append(unresponsive, channel)
	}
	if over {
		c.hdel(c.About, "!grant")
	}
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.About))) {
		if e, ok := c.Entry(id); ok && slices.Contains(unresponsive, e.Channel) {
			c.remove(id)
		}
	}
}

func (c *call) fits(slots, need int64) bool {
	return !c.taken || c.group != nil && need > 0 && slots == c.group.capacity && c.group.used+need <= slots
}

func (c *call) ahead(field string, most int64) bool {
	left := number(c.Hash(c.About)[field]) - c.ms()
	return left > 0 && left <= most
}

func (c *call) keepTicket(granted uint64) {
	switch left := c.TTL(c.Last); {
	case left == -2:
		highest := granted
		if waiting := c.Waiting(); len(waiting) > 0 {
			highest = waiting[len(waiting)-1].Ticket
		}
		c.Set(c.Last, digits(highest), coveredLife)
	case left >= 0 && left < coveredLife:
		c.expire(c.Last, coveredLife)
	}
}

func (c *call) handOff(id string, ticket uint64, e Entry) {
	ms := min(e.TTL, grant)
	c.zrem(c.Queue, id)
	c.keepTicket(ticket)
	c.grant(id, e.Head+digits(ticket)+e.Tail, e.Slots, e.Need, ms, e.Channel)
	receivers := c.Publish(e.Channel, "g\n"+id+"\n"+digits(ticket)+"\n"+digits(ms)+"\n"+c.Lock)
	if receivers > 0 || c.ahead("!poll "+e.Channel, polls) {
		given := id + " " + e.Channel
		if e.Need > 0 {
			given = "*"
		}
		c.hset(c.About, "!grant", given)
		c.hset(c.About, "!since", digits(ticket)+" "+digits(c.ms())+" "+digits(e.Room))
	} else {
		_, s := c.holds(id)
		c.free(id, s)
	}
	c.hdel(c.About, id)
}

// promote grants the lock to the waiters at the head of the queue. If it reaches the claim me, it
// returns that claim's ticket and entry instead.
func (c *call) promote(me string) (ticket uint64, e Entry) {
	if c.sealed {
		return 0, Entry{}
	}
	for range skips {
		if len(c.Waiting()) == 0 {
			return 0, Entry{}
		}
		first := c.Waiting()[0]
		e, ok := c.Entry(first.ID)
		switch {
		case !ok || first.ID != me && c.Subscribers(e.Channel) == 0 && !c.ahead("!poll "+e.Channel, polls):
			c.remove(first.ID)
		case !c.fits(e.Slots, e.Need):
			return 0, Entry{}
		case first.ID == me:
			c.remove(me)
			c.keepTicket(first.Ticket)
			return first.Ticket, e
		default:
			if c.handOff(first.ID, first.Ticket, e); c.taken && c.group == nil {
				return 0, Entry{}
			}
		}
	}
	return 0, Entry{}
}

// counter returns the ticket stored at key, or 0 if it is missing or invalid.
func (c *call) counter(key string) uint64 {
	text, _ := c.Get(key)
	if n := number(text); isNumber(text) && n < tooHigh {
		return uint64(n)
	}
	return 0
}

// Floor is the key of the ticket floor, which all names share.
const Floor = "floor"

// lead models lead in prelude.lua.
func (c *call) lead(ticket uint64) int64 { return max((int64(ticket)-c.Now)/1000, 0) }

// saveTicket models save_ticket in join.lua.
func (c *call) saveTicket(ticket uint64, j Joining) {
	life, floor := j.TTL+hour+c.lead(ticket), c.counter(Floor)
	if j.Proposed == 0 && ticket <= max(uint64(c.Now), floor+1) {
		life = coveredLife
		if floor < ticket {
			c.Set(Floor, digits(ticket), hour+c.lead(ticket))
		}
	}
	c.Set(c.Last, digits(ticket), life)
}

// Joining holds the arguments of join.lua.
type Joining struct {
	ID, Head, Tail string
	TTL            int64
	Wait, SealFail bool
	Most           int
	Proposed       uint64
	Room           int
	Channel        string
	Marker         string
	Hint, Final    bool
	Slots, Need    int
	Age            int64 // in microseconds
}

// tooFarAhead is the lead over the server clock, in microseconds, beyond which a ticket no longer
// reserves a range of fences.
const tooFarAhead = 100000

// Join models join.lua.
func (s *Server) Join(lock string, j Joining) Reply {
	c := s.begin(lock)
	initialTTL := c.TTL(c.Lock)
	c.settle(j.ID)
	highest := cmp.Or(c.counter(c.Last), c.counter(Floor))
	c.seal, c.sealed = c.Get(c.Sealed)
	if _, left := c.Get(c.Stone(j.ID)); left {
		return c.reply("left", Reply{})
	}
	if token, share := c.holds(j.ID); token != "" {
		left := c.extend(j.ID, share, j.TTL)
		if share == nil {
			c.hdel(c.About, "!grant")
		}
		c.extendKeys(left+hour, c.Queue, c.About, c.Last)
		return c.reply("held", Reply{Ticket: uint64(number(ticketOf(token))), Lease: left})
	}
	nextTicket := func() uint64 {
		if int64(highest)-s.Now > tooFarAhead {
			j.Room = 0
		}
		floor := j.Proposed
		if floor == 0 {
			floor = uint64(s.Now)
		}
		return max(highest+1+uint64(j.Room), floor)
	}
	take := func(ticket uint64, room int, prev uint64) Reply {
		c.grant(j.ID, j.Head+digits(ticket)+j.Tail, int64(j.Slots), int64(j.Need), j.TTL, "")
		if room > 0 {
			c.hset(c.About, "!since", digits(ticket)+" "+digits(c.ms())+" "+digits(room))
		}
		if c.group != nil {
			c.promote("")
		}
		c.extendKeys(j.TTL+hour, c.Queue, c.About, c.Last)
		return c.reply("held", Reply{Ticket: ticket, Room: room, Prev: prev, Lease: j.TTL})
	}
	if (!c.taken || c.group != nil) && !c.ahead("!gap", gap) {
		if ticket, e := c.promote(j.ID); ticket != 0 {
			return take(ticket, int(e.Room), 0)
		}
	}
	waiting := len(c.Waiting())
	if waiting == 0 && !c.sealed && c.fits(int64(j.Slots), int64(j.Need)) {
		if j.Hint {
			c.hdel(c.About, "!hint "+j.Channel)
		}
		ticket := nextTicket()
		c.saveTicket(ticket, j)
		return take(ticket, j.Room, highest)
	}
	here := 0
	if j.Marker != "" {
		here = s.Subscribers(j.Marker)
	}
	notified := func() bool {
		if here > 0 {
			s.Publish(j.Channel+".", "")
		}
		return here > 0
	}
	var ticket, prev uint64
	joined := digits(c.ms())
	i := c.Rank(j.ID)
	if i >= 0 && j.Final {
		return c.endWait(j.ID)
	}
	if i >= 0 {
		ticket, j.Room = c.Waiting()[i].Ticket, 0
		if e, ok := c.Entry(j.ID); ok {
			j.Room, joined = int(e.Room), e.Joined
		}
	} else {
		capacity := c.capacity(j.Slots)
		switch {
		case capacity != j.Slots:
			return c.reply("other", Reply{Ahead: capacity})
		case !j.Wait || j.SealFail && c.sealed:
			if c.Hash(c.About)["!hint "+j.Channel] == "" && j.Hint && c.taken && notified() {
				c.hset(c.About, "!hint "+j.Channel, digits(c.ms()))
				c.extendKeys(j.TTL+hour, c.Queue, c.About, c.Last)
			}
			return c.reply("busy", Reply{Ahead: waiting + c.holders()})
		case j.Most > 0 && waiting >= j.Most:
			return c.reply("full", Reply{Ahead: waiting + c.holders()})
		}
		ticket, prev = nextTicket(), highest
		c.saveTicket(ticket, j)
		c.zadd(c.Queue, j.ID, ticket)
		if j.Age > 0 && j.Proposed == 0 {
			ticket = c.place(&j, ticket)
		}
	}
	mode := "p"
	if notified() {
		mode = "c"
	}
	c.hset(c.About, j.ID, strings.Join([]string{
		mode, digits(j.TTL), digits(j.Room), joined, digits(j.Slots), digits(j.Need), j.Head, j.Channel, j.Tail,
	}, "\n"))
	c.extendKeys(j.TTL+hour, c.Queue, c.About)
	if mode == "p" {
		c.hset(c.About, "!poll "+j.Channel, digits(c.ms()+polls))
	}
	rank := c.Rank(j.ID)
	if i < 0 && j.Age == 0 {
		rank = waiting // even if a lost counter gave the claim an earlier position
	}
	r := c.reply("waiting", Reply{Ticket: ticket, Room: j.Room, Prev: prev, Ahead: rank + c.holders(), Here: here})
	if isExclusive := c.taken && c.group == nil; isExclusive && initialTTL > 0 {
		// The script reads the TTL only once. If it has replaced expired shares with a grant, it
		// reports the TTL of the former key. The waiter's next poll corrects the value.
		r.Left = initialTTL
	}
	return r
}

// endWait removes a queued claim for its final join.
func (c *call) endWait(id string) Reply {
	busy := c.reply("busy", Reply{Ahead: c.Rank(id) + c.holders()})
	c.remove(id)
	if c.group != nil {
		c.promote("")
	}
	return busy
}

// capacity returns the capacity that current holders or waiters use, or slots if there are none.
func (c *call) capacity(slots int) int {
	switch {
	case c.group != nil:
		return int(c.group.capacity)
	case c.taken:
		return whole
	case len(c.Waiting()) > 0:
		if e, ok := c.Entry(c.Waiting()[0].ID); ok {
			return int(e.Slots)
		}
	}
	return slots
}

func (c *call) place(j *Joining, ticket uint64) uint64 {
	holder, taken := c.Holder()
	if holder == "*" || taken == 0 {
		return ticket
	}
	since := uint64(max(c.Now-j.Age, int64(taken)))
	c.zadd(c.Queue, j.ID, since)
	rank := c.Rank(j.ID)
	if rank > 0 {
		taken = c.Waiting()[rank-1].Ticket
	}
	for i := rank + 1; i <= rank+skips; i++ {
		free, exists := ticket, i < len(c.Waiting())
		if exists {
			e, _ := c.Entry(c.Waiting()[i].ID)
			free = c.Waiting()[i].Ticket - uint64(e.Room) - 1
		}
		if free > taken {
			ticket = min(max(since, taken+1+uint64(j.Room)), free)
			j.Room = int(min(uint64(j.Room), ticket-taken-1))
			break
		}
		if taken = ticket; exists {
			taken = c.Waiting()[i].Ticket
		}
	}
	c.zadd(c.Queue, j.ID, ticket)
	return ticket
}

// Leaving holds the arguments of leave.lua.
type Leaving struct {
	ID       string
	Only     string
	Remember string
	StoneMS  int64
	SealMS   int64
	SealText string
	Victim   string
	Foreign  bool
	News     string
	Broken   bool
}

// Leave models leave.lua.
func (s *Server) Leave(lock string, l Leaving) (before Reply) {
	c := s.begin(lock)
	token, share := c.holds(l.ID)
	held := token != "" && (l.Only == "" || ticketOf(token) == l.Only)
	if held {
		left := int64(0)
		if share != nil {
			left = share.Ends - c.ms()
		} else if l.SealMS > 0 || l.Broken {
			left = c.TTL(c.Lock)
		}
		before = c.reply("held", Reply{Ticket: uint64(number(ticketOf(token))), Lease: left})
		c.free(l.ID, share)
		if l.Victim == l.ID && l.SealMS > 0 {
			if l.SealMS = left; left < 0 {
				l.SealMS = hour
			}
		}
	}
	c.settle(l.ID)
	c.seal, c.sealed = c.Get(c.Sealed)
	follows := false
	if !held {
		rank := c.Rank(l.ID)
		switch {
		case rank >= 0 && l.Only == "":
			before = c.reply("waiting", Reply{Ticket: c.Waiting()[rank].Ticket, Ahead: rank + c.holders()})
			c.remove(l.ID)
		default:
			before = c.reply("gone", Reply{})
			if l.Only == "" && !l.Broken && strings.HasPrefix(c.seal, l.ID) {
				c.Del(c.Sealed)
				c.sealed = false
			} else if l.Only == "" && c.sealed && l.Victim == l.ID && l.SealMS > 0 && strings.HasPrefix(c.seal, l.ID) && strings.Contains(l.SealText, "&v=") {
				l.SealMS, c.sealed, follows = min(l.SealMS, c.TTL(c.Sealed)), false, true
			}
		}
		if !follows {
			l.SealMS = 0
		}
	}
	if l.Remember == "always" || l.Remember == "absent" && before.State == "gone" {
		c.Set(c.Stone(l.ID), "1", l.StoneMS)
	}
	if l.Broken && before.State != "gone" {
		s.Publish(l.News, "b\n"+l.ID+"\n"+lock+"\n"+l.SealText)
	}
	if l.SealMS > 0 {
		if left := c.TTL(c.Sealed); c.sealed {
			rest := l.SealText[22:]
			if left > l.SealMS {
				rest = c.seal[22:]
			}
			l.SealText, l.SealMS = c.seal[:11]+l.SealText[11:22]+rest, max(left, l.SealMS)
		}
		c.Set(c.Sealed, l.SealText, l.SealMS)
		c.seal, c.sealed = l.SealText, true
		c.notify("s\n" + digits(l.SealMS) + "\n" + lock + "\n" + l.SealText)
	}
	closed := !held && c.ahead("!gap", gap) || held && l.Foreign && c.group == nil && len(c.Waiting()) > 0 && c.leaveGap()
	if (!c.taken || c.group != nil) && !closed {
		c.promote("")
	}
	if !c.taken && len(c.Waiting()) == 0 {
		c.notify("l\n" + lock)
		c.hint()
	}
	return before
}

func (c *call) leaveGap() bool {
	row, since, _ := strings.Cut(c.Hash(c.About)["!turns"], " ")
	n := number(row) + 1
	if n == 1 {
		since = digits(c.ms())
	}
	due := n >= turns || c.ms()-number(since) >= turnsMS
	if due {
		c.hset(c.About, "!gap", digits(c.ms()+gap))
		c.hdel(c.About, "!turns")
		c.notify("p\n\n" + digits(int64(gap)) + "\n" + c.Lock)
	} else {
		c.hset(c.About, "!turns", digits(n)+" "+since)
	}
	c.extendKeys(hour, c.Queue, c.About, c.Last)
	return due
}

// hint notifies the first process that requested a notification when the lock becomes free.
func (c *call) hint() {
	type asked struct {
		channel string
		at      int64
	}
	var hints []asked
	for field, at := range c.Hash(c.About) {
		if channel, ok := strings.CutPrefix(field, "!hint "); ok {
			hints = append(hints, asked{channel, number(at)})
		}
	}
	if len(hints) == 0 {
		c.Del(c.About)
	}
	slices.SortFunc(hints, func(a, b asked) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.channel, b.channel)) })
	for _, h := range hints {
		if c.sealed {
			return
		}
		if c.hdel(c.About, "!hint "+h.channel); c.Subscribers(h.channel) != 0 {
			c.Publish(h.channel, "f\n"+c.Lock)
			return
		}
	}
}

// Renewal holds the arguments of renew.lua.
type Renewal struct {
	ID, Token string
	Ticket    uint64
	TTL       int64
	Fence     uint64
}

// Renew models renew.lua.
func (s *Server) Renew(lock string, r Renewal) Reply {
	c := s.begin(lock)
	if token, share := c.holds(r.ID); token == r.Token {
		left := c.extend(r.ID, share, r.TTL)
		if share == nil {
			c.hdel(c.About, "!grant")
		}
		if r.Fence > c.counter(c.Last) {
			c.Set(c.Last, digits(r.Fence), left+hour+c.lead(r.Fence))
		}
		c.extendKeys(left+hour, c.Queue, c.About, c.Last)
		return c.reply("held", Reply{Ticket: r.Ticket, Lease: left})
	}
	c.seal, c.sealed = c.Get(c.Sealed)
	if i := c.Rank(r.ID); i >= 0 && c.Waiting()[i].Ticket == r.Ticket {
		c.extendKeys(r.TTL+hour, c.Queue, c.About, c.Last)
		return c.reply("waiting", Reply{Ticket: r.Ticket, Ahead: i + c.holders()})
	}
	return c.reply("gone", Reply{})
}

// Inspect models inspect.lua, without the lists of holders and waiters.
func (s *Server) Inspect(lock string) Reply {
	c := s.begin(lock)
	c.seal, c.sealed = c.Get(c.Sealed)
	return c.reply("gone", Reply{})
}

// Restoration holds the arguments of restore.lua. The times are in milliseconds.
type Restoration struct {
	ID, Token         string
	Ticket            uint64
	Expires, Deadline int64
}

// RestoreHold models restore.lua.
func (s *Server) RestoreHold(lock string, r Restoration) bool {
	c := s.begin(lock)
	if value, _ := c.Get(c.Lock); value == r.Token {
		return true
	}
	late := c.ms() >= min(r.Expires, r.Deadline)
	ended := c.counter(c.Last) >= r.Ticket || c.Taken() || c.at(c.Sealed) != nil || c.at(c.Stone(r.ID)) != nil
	if late || ended {
		return false
	}
	left := r.Expires - c.ms()
	c.Set(c.Lock, r.Token, left)
	c.Set(c.Last, digits(r.Ticket), left+hour+c.lead(r.Ticket))
	c.Del(c.Queue)
	return true
}
