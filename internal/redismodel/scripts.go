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
	coveredLife = 30000 // of a ticket key that the floor covers
	grant       = 5000
	skips       = 1000
	polls       = 3000
	gap         = 100
	turns       = 16
	turnsMS     = 1000
	tooHigh     = 9007199254740992 - 130
	whole       = 1 << 30
)

// Reply is what the function answer in answer.lua puts together.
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

// call is one run of a script: what it finds out on the way.
type call struct {
	*Server
	Name
	value  string
	taken  bool // there is a value
	crowd  *crowd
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
	c.crowd = parseCrowd(c.value)
}

func (c *call) answer(state string, r Reply) Reply {
	r.State, r.Taken, r.Value, r.Now = state, c.taken, c.value, c.Now
	switch {
	case !c.taken || state == "held":
	case c.crowd != nil:
		r.Left = max(c.crowd.soonest-c.ms(), 1)
	default:
		r.Left = c.TTL(c.Lock)
	}
	if c.sealed {
		r.Seal, r.SealLeft = c.seal, c.TTL(c.Sealed)
	}
	return r
}

func (c *call) keep(ms int64, keys ...string) {
	for _, key := range keys {
		left := c.TTL(key)
		covered := key == c.Last && left >= 0 && left <= coveredLife
		if !covered && left != -2 && left < ms-minute { // mutant: model-queue-limit
			c.expire(key, ms)
		}
	}
}

// shares.lua

func (c *call) write(ms int64) {
	c.value = "*" + digits(c.crowd.capacity) + "." + digits(c.crowd.used) + "." + digits(c.crowd.soonest) + "." + c.crowd.token
	c.taken = true
	c.Set(c.Lock, c.value, ms)
}

func (c *call) holds(id string) (token string, s *Share) {
	if c.crowd != nil {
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
	case c.crowd != nil:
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

func (c *call) lasts() int64 {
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
	before, left := c.crowd, ms
	c.crowd = &crowd{slots, need, c.ms() + ms, token}
	if before != nil {
		left = max(ms, c.lasts())
		c.crowd.used, c.crowd.soonest = before.used+need, min(before.soonest, c.crowd.soonest)
	}
	c.write(left)
	if before == nil { // mutant: model-lost-share
		c.Del(c.Shares)
	}
	c.save(id, Share{c.ms() + ms, need, c.ms(), channel, token}, left)
}

func (c *call) extend(id string, s *Share, ms int64) int64 {
	left := c.TTL(c.Lock)
	if s != nil {
		left = c.lasts()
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

func (c *call) recount() (silent []string) {
	now, latest := crowd{soonest: math.MaxInt64}, int64(0)
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.Shares))) {
		s, _ := parseShare(c.Hash(c.Shares)[id])
		if c.ms() <= s.Ends {
			now.used, now.soonest, now.token, latest = now.used+s.Weight, min(now.soonest, s.Ends), s.Token, max(latest, s.Ends)
			continue
		}
		if c.hdel(c.Shares, id); s.Channel != "" {
			silent = append(silent, s.Channel)
		}
	}
	switch {
	case c.crowd != nil && now.token != "":
		now.capacity = c.crowd.capacity
		c.crowd = &now
		c.write(max(latest-c.ms(), 1))
	case c.crowd != nil:
		c.Del(c.Lock)
		c.read()
	}
	return silent
}

func (c *call) free(id string, s *Share) {
	if s != nil {
		c.hdel(c.Shares, id)
	}
	switch {
	case s == nil:
		c.Del(c.Lock)
		c.read()
	case c.crowd.used <= s.Weight:
		c.Del(c.Lock, c.Shares)
		c.read()
	case c.crowd.token == s.Token:
		c.recount()
	default:
		c.crowd.used -= s.Weight
		c.write(c.lasts())
	}
}

// line.lua

func (c *call) remove(id string) {
	c.zrem(c.Queue, id)
	c.hdel(c.About, id)
}

func (c *call) tell(message string) {
	told := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.About))) { // in another order than the hash has, which has no effect
		if e, ok := c.Entry(id); ok && !told[e.Channel] {
			told[e.Channel] = true
			c.Publish(e.Channel, message)
		}
	}
}

func (c *call) settle(me string) {
	given := c.Hash(c.About)["!grant"]
	id, channel, one := strings.Cut(given, " ")
	over := one && id != me && !strings.HasPrefix(c.value, id+".") || given == "*" && c.crowd == nil
	var silent []string
	if c.crowd != nil && c.ms() > c.crowd.soonest || over && !one { // mutant: model-dead-share-ends
		silent = c.recount()
	}
	if over && one {
		silent = append(silent, channel)
	}
	if over {
		c.hdel(c.About, "!grant")
	}
	for _, id := range slices.Sorted(maps.Keys(c.Hash(c.About))) {
		if e, ok := c.Entry(id); ok && slices.Contains(silent, e.Channel) {
			c.remove(id)
		}
	}
}

func (c *call) fits(slots, need int64) bool {
	return !c.taken || c.crowd != nil && need > 0 && slots == c.crowd.capacity && c.crowd.used+need <= slots // mutant: model-count-permits
}

func (c *call) ahead(field string, most int64) bool {
	left := number(c.Hash(c.About)[field]) - c.ms()
	return left > 0 && left <= most
}

func (c *call) give(id string, ticket uint64, e Entry) {
	ms := min(e.TTL, grant)
	c.zrem(c.Queue, id)
	c.grant(id, e.Head+digits(ticket)+e.Tail, e.Slots, e.Need, ms, e.Channel)
	heard := c.Publish(e.Channel, "g\n"+id+"\n"+digits(ticket)+"\n"+digits(ms)+"\n"+c.Lock)
	if heard > 0 || c.ahead("!poll "+e.Channel, polls) {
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

// promote returns the caller's own ticket and entry if it is its turn.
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
		case !ok || first.ID != me && c.Subscribers(e.Channel) == 0 && !c.ahead("!poll "+e.Channel, polls): // mutant: model-skip-dead
			c.remove(first.ID)
		case !c.fits(e.Slots, e.Need): // mutant: model-writer-keeps-place
			return 0, Entry{}
		case first.ID == me:
			c.remove(me)
			return first.Ticket, e
		default:
			if c.give(first.ID, first.Ticket, e); c.taken && c.crowd == nil { // mutant: model-all-readers-in
				return 0, Entry{}
			}
		}
	}
	return 0, Entry{}
}

// counter is that of prelude.lua.
func (c *call) counter(key string) uint64 {
	text, _ := c.Get(key)
	if n := number(text); isNumber(text) && n < tooHigh {
		return uint64(n)
	}
	return 0
}

// Floor is the key of the ticket floor, which all names share.
const Floor = "floor"

// saveTicket is save_ticket in join.lua.
func (c *call) saveTicket(ticket uint64, j Joining) {
	life := j.TTL + hour
	if j.Proposed == 0 && ticket == uint64(c.Now) {
		life = coveredLife
		if c.counter(Floor) < ticket {
			c.Set(Floor, digits(ticket), hour)
		}
	}
	c.Set(c.Last, digits(ticket), life)
}

// Joining are the arguments of join.lua.
type Joining struct {
	ID, Head, Tail string
	TTL            int64
	Wait, SealFail bool
	Most           int
	Proposed       uint64
	Room           int
	Channel        string
	Marker         string
	Hint           bool
	Slots, Need    int
	Age            int64 // in microseconds
}

// tooFarAhead of the server's clock, in microseconds, tickets leave no room.
const tooFarAhead = 100000

// Join is join.lua.
func (s *Server) Join(lock string, j Joining) Reply {
	c := s.begin(lock)
	c.settle(j.ID)
	highest := cmp.Or(c.counter(c.Last), c.counter(Floor))
	c.seal, c.sealed = c.Get(c.Sealed)
	if _, left := c.Get(c.Stone(j.ID)); left { // mutant: model-join-after-leave
		return c.answer("left", Reply{})
	}
	if token, share := c.holds(j.ID); token != "" { // mutant: model-join-knows-claim
		left := c.extend(j.ID, share, j.TTL)
		if share == nil {
			c.hdel(c.About, "!grant")
		}
		c.keep(left+hour, c.Queue, c.About, c.Last)
		return c.answer("held", Reply{Ticket: uint64(number(ticketOf(token))), Lease: left})
	}
	draw := func() uint64 {
		if int64(highest)-s.Now > tooFarAhead {
			j.Room = 0
		}
		floor := j.Proposed
		if floor == 0 {
			floor = uint64(s.Now) // mutant: model-ticket-from-clock
		}
		return max(highest+1+uint64(j.Room), floor) // mutant: model-ticket-above-last
	}
	take := func(ticket uint64, room int, prev uint64) Reply {
		c.grant(j.ID, j.Head+digits(ticket)+j.Tail, int64(j.Slots), int64(j.Need), j.TTL, "")
		if room > 0 {
			c.hset(c.About, "!since", digits(ticket)+" "+digits(c.ms())+" "+digits(room))
		}
		if c.crowd != nil {
			c.promote("")
		}
		c.keep(j.TTL+hour, c.Queue, c.About, c.Last)
		return c.answer("held", Reply{Ticket: ticket, Room: room, Prev: prev, Lease: j.TTL})
	}
	if (!c.taken || c.crowd != nil) && !c.ahead("!gap", gap) {
		if ticket, e := c.promote(j.ID); ticket != 0 { // mutant: model-look-hands-on
			return take(ticket, int(e.Room), 0)
		}
	}
	waiting := len(c.Waiting())
	if waiting == 0 && !c.sealed && c.fits(int64(j.Slots), int64(j.Need)) { // mutant: model-join-keeps-order
		if j.Hint {
			c.hdel(c.About, "!hint "+j.Channel)
		}
		ticket := draw()
		c.saveTicket(ticket, j)
		return take(ticket, j.Room, highest)
	}
	here := 0
	if j.Marker != "" {
		here = s.Subscribers(j.Marker)
	}
	told := func() bool {
		if here > 0 {
			s.Publish(j.Channel+".", "")
		}
		return here > 0
	}
	var ticket, prev uint64
	joined := digits(c.ms())
	i := c.Rank(j.ID)
	if i >= 0 {
		ticket, j.Room = c.Waiting()[i].Ticket, 0
		if e, ok := c.Entry(j.ID); ok {
			j.Room, joined = int(e.Room), e.Joined
		}
	} else {
		capacity := c.capacity(j.Slots)
		switch {
		case capacity != j.Slots:
			return c.answer("other", Reply{Ahead: capacity})
		case !j.Wait || j.SealFail && c.sealed:
			if c.Hash(c.About)["!hint "+j.Channel] == "" && j.Hint && c.taken && told() {
				c.hset(c.About, "!hint "+j.Channel, digits(c.ms()))
				c.keep(j.TTL+hour, c.Queue, c.About, c.Last)
			}
			return c.answer("busy", Reply{Ahead: waiting + c.holders()})
		case j.Most > 0 && waiting >= j.Most:
			return c.answer("full", Reply{Ahead: waiting + c.holders()})
		}
		ticket, prev = draw(), highest // mutant: model-new-ticket
		c.saveTicket(ticket, j)
		c.zadd(c.Queue, j.ID, ticket)
		if j.Age > 0 && j.Proposed == 0 {
			ticket = c.place(&j, ticket)
		}
	}
	mode := "p"
	if told() {
		mode = "c"
	}
	c.hset(c.About, j.ID, strings.Join([]string{
		mode, digits(j.TTL), digits(j.Room), joined, digits(j.Slots), digits(j.Need), j.Head, j.Channel, j.Tail,
	}, "\n"))
	c.keep(j.TTL+hour, c.Queue, c.About)
	if mode == "p" {
		c.hset(c.About, "!poll "+j.Channel, digits(c.ms()+polls))
	}
	rank := c.Rank(j.ID)
	if i < 0 && j.Age == 0 {
		rank = waiting // also where the counter was lost, and it got an earlier place
	}
	return c.answer("waiting", Reply{Ticket: ticket, Room: j.Room, Prev: prev, Ahead: rank + c.holders(), Here: here})
}

// capacity is that by which the name is in use.
func (c *call) capacity(slots int) int {
	switch {
	case c.crowd != nil:
		return int(c.crowd.capacity)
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
		free, there := ticket, i < len(c.Waiting())
		if there {
			e, _ := c.Entry(c.Waiting()[i].ID)
			free = c.Waiting()[i].Ticket - uint64(e.Room) - 1
		}
		if free > taken {
			ticket = min(max(since, taken+1+uint64(j.Room)), free)
			j.Room = int(min(uint64(j.Room), ticket-taken-1))
			break
		}
		if taken = ticket; there {
			taken = c.Waiting()[i].Ticket
		}
	}
	c.zadd(c.Queue, j.ID, ticket)
	return ticket
}

// Leaving are the arguments of leave.lua.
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

// Leave is leave.lua.
func (s *Server) Leave(lock string, l Leaving) (before Reply) {
	c := s.begin(lock)
	token, share := c.holds(l.ID) // mutant: model-release-compares
	held := token != "" && (l.Only == "" || ticketOf(token) == l.Only)
	if held {
		left := int64(0)
		if share != nil {
			left = share.Ends - c.ms()
		} else if l.SealMS > 0 || l.Broken {
			left = c.TTL(c.Lock)
		}
		before = c.answer("held", Reply{Ticket: uint64(number(ticketOf(token))), Lease: left})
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
			before = c.answer("waiting", Reply{Ticket: c.Waiting()[rank].Ticket, Ahead: rank + c.holders()})
			c.remove(l.ID)
		default:
			before = c.answer("gone", Reply{})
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
		c.tell("s\n" + digits(l.SealMS) + "\n" + lock + "\n" + l.SealText)
	}
	closed := !held && c.ahead("!gap", gap) || held && l.Foreign && c.crowd == nil && len(c.Waiting()) > 0 && c.leaveGap() // mutant: model-permit-give-back
	if (!c.taken || c.crowd != nil) && !closed {
		c.promote("") // mutant: model-release-hands-over
	}
	switch {
	case c.taken:
	case len(c.Waiting()) == 0:
		c.tell("l\n" + lock)
		c.hint()
	case held:
		c.hdel(c.About, "!grant")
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
		c.tell("p\n\n" + digits(int64(gap)) + "\n" + c.Lock) // mutant: sim-gap-told-to-all
	} else {
		c.hset(c.About, "!turns", digits(n)+" "+since)
	}
	c.keep(hour, c.Queue, c.About, c.Last)
	return due
}

// hint tells the first process that has asked to be told when the name is free.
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

// Renewal are the arguments of renew.lua.
type Renewal struct {
	ID, Token string
	Ticket    uint64
	TTL       int64
	Fence     uint64
}

// Renew is renew.lua.
func (s *Server) Renew(lock string, r Renewal) Reply {
	c := s.begin(lock)
	if token, share := c.holds(r.ID); token == r.Token {
		left := c.extend(r.ID, share, r.TTL)
		if share == nil {
			c.hdel(c.About, "!grant")
		}
		if r.Fence > c.counter(c.Last) { // mutant: model-fence-raise
			c.Set(c.Last, digits(r.Fence), left+hour)
		}
		c.keep(left+hour, c.Queue, c.About, c.Last)
		return c.answer("held", Reply{Ticket: r.Ticket, Lease: left})
	}
	c.seal, c.sealed = c.Get(c.Sealed) // mutant: model-renewal-never-creates
	if i := c.Rank(r.ID); i >= 0 && c.Waiting()[i].Ticket == r.Ticket {
		c.keep(r.TTL+hour, c.Queue, c.About, c.Last)
		return c.answer("waiting", Reply{Ticket: r.Ticket, Ahead: i + c.holders()})
	}
	return c.answer("gone", Reply{})
}

// Inspect is inspect.lua, but for the lists.
func (s *Server) Inspect(lock string) Reply {
	c := s.begin(lock)
	c.seal, c.sealed = c.Get(c.Sealed)
	return c.answer("gone", Reply{})
}
