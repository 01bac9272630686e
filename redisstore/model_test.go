package redisstore

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

var (
	sequences    = flag.Int("sequences", 200, "number of call sequences to compare with the model; use 100000 for a long run")
	sequenceSeed = flag.Uint64("sequence-seed", 0, "run only the sequence with this seed")
)

// The scripts have a Go model for the simulator. Given the same calls and clock jumps, both must
// return, store and publish the same.
func TestTheScriptsAreTheModel(t *testing.T) {
	t.Parallel()
	d := newDuel(t)
	from, to := uint64(1), uint64(*sequences)
	if *sequenceSeed != 0 {
		from, to = *sequenceSeed, *sequenceSeed
	}
	for seed := from; seed <= to; seed++ {
		if seed%200 == 0 {
			mustDo(t, d.server, "FLUSHDB")
		}
		d.play(seed)
	}
	mustDo(t, d.server, "FLUSHDB") // the sequences include foreign locks without an expiry
	var counts []string
	for _, verb := range slices.Sorted(maps.Keys(d.calls)) {
		counts = append(counts, fmt.Sprintf("%s %d", verb, d.calls[verb]))
	}
	t.Logf("%d sequences: %s", to-from+1, strings.Join(counts, ", "))
	for _, state := range []string{"held", "waiting", "busy", "left", "gone", "full", "other", "given", "hinted", "together", "restored"} {
		if d.states[state] == 0 && to-from >= 199 {
			t.Errorf("no call returned %q: the sequences cover too little", state)
		}
	}
}

// comparison compares the scripts on a real server with the model.
type comparison struct {
	t       *testing.T
	server  *servertest.RedisServer
	client  *redis.Client
	scripts protocol.Scripts
	ears    *servertest.Conn // the subscriptions of all processes
	monitor *servertest.Conn // subscribes to all channels by pattern
	keys    keyspace

	calls, states map[string]int

	// Per sequence:
	seed      uint64
	rand      *rand.Rand
	model     redismodel.Server
	name      string
	claims    []*modelClaim
	channels  map[string]bool // that have a subscriber
	monitored bool
	said      []string // published by the model in one call
	log       []string
}

// modelClaim is a claim in a sequence.
type modelClaim struct {
	claim  lease.Claim
	number int // of its process
	ticket uint64
}

func newDuel(t *testing.T) *comparison {
	d := &comparison{t: t, keys: keyspace{prefix: "lock:"}, calls: make(map[string]int), states: make(map[string]int), channels: make(map[string]bool)}
	d.server = servertest.Redis(t, servertest.RedisConfig{Clock: true})
	// On both sides, keys must expire only when they are accessed.
	mustDo(t, d.server, "DEBUG", "SET-ACTIVE-EXPIRE", "0")
	addr := d.server.Socket()
	d.setClock(time.Now().UnixMicro())
	t.Cleanup(func() { allExpire(t, d.server) })
	d.client = clientOf(t, &redis.Options{Network: "unix", Addr: addr, Protocol: 2, DisableIdentity: true, MaxRetries: -1})
	d.scripts = protocol.Scripts{Client: d.client}
	for _, conn := range []**servertest.Conn{&d.ears, &d.monitor} {
		var err error
		if *conn, err = servertest.Dial(addr); err != nil {
			t.Fatal(err)
		}
		t.Cleanup((*conn).Close)
	}
	d.model.Subscribers = func(channel string) int {
		if d.channels[channel] {
			return 1
		}
		return 0
	}
	d.model.Publish = func(channel, message string) int {
		n := d.model.Subscribers(channel)
		if n > 0 {
			d.said = append(d.said, channel+": "+message)
		}
		if d.monitored {
			n++
		}
		return n
	}
	return d
}

func (d *comparison) setClock(us int64) {
	d.server.ClockStands(us)
	d.model.Now = us
}

func (d *comparison) failf(format string, args ...any) {
	d.t.Helper()
	d.t.Fatalf("sequence %d (again: -run TestTheScriptsAreTheModel -sequence-seed %d): %s\nafter\n%s",
		d.seed, d.seed, fmt.Sprintf(format, args...), strings.Join(d.log, "\n"))
}

func (d *comparison) note(format string, args ...any) {
	d.log = append(d.log, fmt.Sprintf(format, args...))
}

func (d *comparison) channel(process int) string { return fmt.Sprintf("c%d", process) }
func (d *comparison) marker(process int) string  { return fmt.Sprintf("m%d", process) }

// play runs one sequence on a unique name.
func (d *comparison) play(seed uint64) {
	d.seed, d.rand, d.log = seed, rand.New(rand.NewPCG(seed, 17)), nil
	d.name = "n" + strconv.FormatUint(seed, 10)
	d.setClock(time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC).UnixMicro() + d.rand.Int64N(1e12))
	d.model.Restore(nil)
	d.claims = nil
	kind := d.rand.IntN(3) // mutex, read-write lock or semaphore; rarely mixed
	for i := range 5 {
		d.claims = append(d.claims, &modelClaim{number: i % 3, claim: lease.Claim{
			ID:    fmt.Sprintf("%022d", d.rand.Uint64()),
			Owner: lease.Owner{Name: fmt.Sprint("p", i%3)},
			TTL:   d.pick(50, 1000, 4000, 30000),
		}})
		c := &d.claims[i].claim
		switch mode := d.rand.IntN(12); {
		case kind == 1 && mode > 3, mode == 0:
			c.Mode = lease.Shared
		case kind == 2 && mode > 1, mode == 1:
			c.Mode, c.Slots, c.Need = lease.Permit, 3, d.rand.IntN(4)
		}
	}
	for p := range 3 {
		d.listen(d.channel(p), d.rand.IntN(4) > 0)
		d.listen(d.marker(p), d.rand.IntN(4) > 0)
	}
	d.listen("news", d.rand.IntN(2) > 0)
	d.watched(d.rand.IntN(4) == 0)
	for range 14 {
		if d.rand.IntN(2) == 0 {
			d.pass()
		}
		d.step()
	}
}

func (d *comparison) pick(ms ...int) time.Duration {
	return time.Duration(ms[d.rand.IntN(len(ms))]) * time.Millisecond
}

func (d *comparison) one(text ...string) string { return text[d.rand.IntN(len(text))] }

// pass moves the clock forward or back.
func (d *comparison) pass() {
	by := d.pick(1, 10, 49, 50, 51, 100, 999, 1001, 2999, 3001, 5000, 5001, 30001, 3600000, 3700000, -1, -1000, -100000)
	by += time.Duration(d.rand.IntN(1000)) * time.Microsecond
	now := d.model.Now + by.Microseconds()
	d.note("%v pass, or a little more", by)
	d.setClock(now)
	d.compare()
}

// listen subscribes to a channel or unsubscribes.
func (d *comparison) listen(channel string, on bool) {
	if d.channels[channel] == on {
		return
	}
	verb := map[bool]string{true: "SUBSCRIBE", false: "UNSUBSCRIBE"}[on]
	if _, err := d.ears.Do(verb, channel); err != nil {
		d.failf("%v", err)
	}
	d.channels[channel] = on
	d.note("%s %s", verb, channel)
}

// watched adds or removes a pattern subscriber for all channels.
func (d *comparison) watched(on bool) {
	if d.monitored == on {
		return
	}
	d.hear(d.monitor)
	verb := map[bool]string{true: "PSUBSCRIBE", false: "PUNSUBSCRIBE"}[on]
	if _, err := d.monitor.Do(verb, "*"); err != nil {
		d.failf("%v", err)
	}
	d.monitored = on
}

// hear returns the messages that the connection has received.
func (d *comparison) hear(conn *servertest.Conn) []string {
	if err := conn.Send("PING", "over"); err != nil {
		d.failf("%v", err)
	}
	var heard []string
	for {
		reply, err := conn.Receive(servertest.Patience)
		if err != nil {
			d.failf("%v", err)
		}
		parts, ok := reply.([]any)
		if !ok || parts[0] == "pong" {
			return heard
		}
		if parts[0] == "message" {
			heard = append(heard, fmt.Sprintf("%s: %s", parts[1], parts[2]))
		}
	}
}

func (d *comparison) step() {
	c := d.claims[d.rand.IntN(len(d.claims))]
	d.said = nil
	switch dice := d.rand.IntN(100); {
	case dice < 42:
		d.join(c, d.joinRequest(c))
	case dice < 62:
		d.leave(c)
	case dice < 74:
		d.renew(c)
	case dice < 77:
		d.restore(c)
	case dice < 80:
		d.inspect()
	case dice < 85:
		p := d.rand.IntN(3)
		d.listen(d.one(d.channel(p), d.marker(p), "news"), d.rand.IntN(2) == 0)
	case dice < 96:
		d.foreign()
	default:
		d.lose()
	}
	if d.rand.IntN(10) == 0 {
		d.persist()
	}
}

func (d *comparison) joinRequest(c *modelClaim) protocol.JoinRequest {
	j := protocol.JoinRequest{Claim: c.claim, Channel: d.channel(c.number), Marker: d.marker(c.number)}
	if d.rand.IntN(6) == 0 {
		j.Marker = ""
	}
	j.NoWait = d.rand.IntN(5) == 0
	j.Hint = j.NoWait && d.rand.IntN(2) == 0
	j.OnSeal = lease.OnSeal(d.rand.IntN(2))
	if d.rand.IntN(6) == 0 {
		j.MaxWaiters = 1 + d.rand.IntN(2)
	}
	if d.rand.IntN(6) == 0 {
		j.Room = d.rand.IntN(lease.RoomLimit + 1)
	}
	if ages := rand.New(rand.NewPCG(d.seed, uint64(d.model.Now))); ages.IntN(3) == 0 { // a separate source keeps existing seeds reproducible
		j.Age = ages.N(time.Millisecond << ages.IntN(16))
	}
	if finals := rand.New(rand.NewPCG(uint64(d.model.Now), d.seed)); j.NoWait {
		j.Final = finals.IntN(2) == 0
	}
	if d.rand.IntN(10) == 0 {
		j.Fence = uint64(d.model.Now + d.rand.Int64N(400000) - 100000)
	}
	return j
}

func (d *comparison) join(c *modelClaim, j protocol.JoinRequest) {
	d.note("join %s (%v %d/%d) of process %d: ttl %v noWait %v onSeal %d most %d fence %d room %d age %v marker %q hint %v final %v",
		c.claim.ID, c.claim.Mode, c.claim.Need, c.claim.Slots, c.number, j.TTL, j.NoWait, j.OnSeal, j.MaxWaiters, j.Fence, j.Room, j.Age, j.Marker, j.Hint, j.Final)
	want := d.model.Join(d.keys.lock(d.name), redismodel.Joining{
		ID: j.ID, Head: lease.TokenHead(j.ID), Tail: lease.TokenTail(j.Owner), TTL: j.TTL.Milliseconds(), Wait: !j.NoWait,
		Slots: j.Capacity(), Need: protocol.ShareOf(j.Claim), Final: j.Final,
		SealFail: j.OnSeal == lease.SealFail, Most: j.MaxWaiters, Proposed: j.Fence, Room: j.Room, Age: j.Age.Microseconds(), Channel: j.Channel, Marker: j.Marker, Hint: j.Hint,
	})
	got, err := d.scripts.Join(d.t.Context(), append(d.keys.keys(d.name, j.ID), d.keys.floor(d.name)), j)
	d.same("join", got, err, want)
	if want.Ticket != 0 {
		c.ticket = want.Ticket
	}
}

func (d *comparison) leave(c *modelClaim) {
	l := protocol.LeaveRequest{ID: c.claim.ID, Tombstone: protocol.TombstoneRule(d.one("no", "absent", "absent", "always")), Foreign: d.rand.IntN(3) == 0, News: "news"}
	switch d.rand.IntN(8) {
	case 0:
		l.Seal = lease.Seal{For: d.pick(50, 5000, 30000), Value: "v", Victim: d.one("", "a-key-of-22-characters")}
	case 1:
		l.Seal = lease.Seal{For: time.Minute, Victim: c.claim.ID, By: "ops", Reason: "why not"}
	case 2:
		l.Seal = lease.Seal{Victim: c.claim.ID, By: "ops"}
	case 3:
		l.OnlyTicket, l.Tombstone = strconv.FormatUint(c.ticket+uint64(d.rand.IntN(2)), 10), protocol.Never
	}
	d.note("leave %s of process %d: %+v", c.claim.ID, c.number, l)
	want := d.model.Leave(d.keys.lock(d.name), redismodel.Leaving{
		ID: l.ID, Only: l.OnlyTicket, Remember: string(l.Tombstone), StoneMS: lease.Tombstone.Milliseconds(), SealMS: l.Seal.For.Milliseconds(),
		SealText: l.SealText(), Victim: l.Seal.Victim, Foreign: l.Foreign, News: l.News, Broken: l.Broken(),
	})
	got, err := d.scripts.Leave(d.t.Context(), d.keys.keys(d.name, l.ID), l)
	got.Once = false // not part of the response
	if !l.Seal.Closed() && !l.Broken() {
		got.Lease, want.Lease = 0, 0 // only a seal needs the remaining lease
	}
	d.same("leave", got, err, want)
}

func (d *comparison) restore(c *modelClaim) {
	token := lease.Token{ID: c.claim.ID, Ticket: c.ticket + uint64(d.rand.IntN(2)), Owner: c.claim.Owner}
	now := time.UnixMicro(d.model.Now)
	r := protocol.Restoration{
		Keys: d.keys.keys(d.name, token.ID), Token: token, Expires: now.Add(d.pick(0, 1, 5000, 5000)), Deadline: now.Add(d.pick(0, 1, 5000, 5000)),
	}
	d.note("restore %s with ticket %d for %v, within %v", token.ID, token.Ticket, r.Expires.Sub(now), r.Deadline.Sub(now))
	want := d.model.RestoreHold(d.keys.lock(d.name), redismodel.Restoration{
		ID: token.ID, Token: token.String(), Ticket: token.Ticket, Expires: r.Expires.UnixMilli(), Deadline: r.Deadline.UnixMilli(),
	})
	if got := protocol.RestoreWithScript(d.t.Context(), d.client, []protocol.Restoration{r})[0]; got != want {
		d.failf("restore returned %v, and the model %v", got, want)
	}
	d.calls["restore"]++
	if want {
		d.states["restored"]++
	}
	d.compare()
}

func (d *comparison) renew(c *modelClaim) {
	token := lease.Token{ID: c.claim.ID, Ticket: c.ticket - uint64(d.rand.IntN(5)/4), Owner: c.claim.Owner}
	if c.ticket == 0 {
		token.Ticket = 1
	}
	r := protocol.Renewal{Keys: d.keys.keys(d.name, c.claim.ID), Token: token, TTL: d.pick(20, 1000, 30000)}
	if d.rand.IntN(3) == 0 {
		r.Fence = min(c.ticket+uint64(d.rand.IntN(1000)), lease.MaxTicket)
	}
	d.note("renew %s with ticket %d for %v, fence %d", c.claim.ID, token.Ticket, r.TTL, r.Fence)
	want := d.model.Renew(d.keys.lock(d.name), redismodel.Renewal{
		ID: token.ID, Token: token.String(), Ticket: token.Ticket, TTL: r.TTL.Milliseconds(), Fence: r.Fence,
	})
	got, errs := d.scripts.Renew(d.t.Context(), []protocol.Renewal{r})
	d.same("renew", got[0], errs[0], want)
}

func (d *comparison) inspect() {
	d.note("inspect")
	want := d.model.Inspect(d.keys.lock(d.name))
	fields, err := protocol.InspectScript.Run(d.t.Context(), d.client, d.keys.keys(d.name, ""))
	if err != nil {
		d.failf("inspect: %v", err)
	}
	got, err := protocol.ParseResult(fields[0].([]any), nil)
	d.same("inspect", got, err, want)
}

// foreign acts as another library's client.
func (d *comparison) foreign() {
	lock, ttl := d.keys.lock(d.name), d.pick(50, 3000, 30000).Milliseconds()
	switch d.rand.IntN(4) {
	case 0:
		d.note("SET NX by another library for %d ms", ttl)
		want := d.model.SetNX(lock, "theirs", ttl)
		if got := mustDo(d.t, d.server, "SET", lock, "theirs", "NX", "PX", strconv.FormatInt(ttl, 10)) != nil; got != want {
			d.failf("another library got the lock: %v; model: %v", got, want)
		}
	case 1:
		d.note("SET without an end")
		value := d.one("", "theirs", "a.1.7.x")
		d.model.Set(lock, value, 0)
		mustDo(d.t, d.server, "SET", lock, value)
	default:
		d.note("DEL by another library")
		d.model.Del(lock)
		mustDo(d.t, d.server, "DEL", lock)
	}
	d.compare()
}

// persist removes the lock's expiry, as a converted redis-py lock without a timeout does.
func (d *comparison) persist() {
	d.note("PERSIST")
	lock := d.keys.lock(d.name)
	if value, exists := d.model.Get(lock); exists {
		d.model.Set(lock, value, 0)
	}
	mustDo(d.t, d.server, "PERSIST", lock)
}

// lose deletes or overwrites a key.
func (d *comparison) lose() {
	n, keys := d.model.Name(d.keys.lock(d.name)), d.keys.keys(d.name, "")
	switch d.rand.IntN(3) {
	case 0:
		d.note("the queue is lost")
		d.model.Del(n.Queue, n.About)
		mustDo(d.t, d.server, "DEL", keys[protocol.QueueKey], keys[protocol.WaitersKey])
	case 1:
		d.note("the counter is lost")
		d.model.Del(n.Last)
		mustDo(d.t, d.server, "DEL", keys[protocol.LastKey])
	default:
		value := d.one("abc", "", "9007199254740925", "9007199254740926", "1e3", "12")
		d.note("the counter is %q", value)
		d.model.Set(n.Last, value, 60000)
		mustDo(d.t, d.server, "SET", keys[protocol.LastKey], value, "PX", "60000")
	}
	d.compare()
}

func (d *comparison) same(verb string, got protocol.Reply, err error, want redismodel.Reply) {
	d.t.Helper()
	d.calls[verb]++
	d.states[want.State]++
	if err != nil {
		d.failf("%s: %v", verb, err)
	}
	r := protocol.Reply{
		State: want.State, Ticket: want.Ticket, Room: want.Room, Prev: want.Prev, Ahead: want.Ahead, Lease: protocol.Millis(want.Lease),
		Taken: want.Taken, Value: want.Value, Left: protocol.Millis(want.Left), SealText: want.Seal, SealLeft: protocol.Millis(want.SealLeft),
		Subscribed: want.Here != 0, MayPublish: want.Here > 0, Now: time.UnixMicro(want.Now),
	}
	if want.State == "other" {
		r.Capacity, r.Ahead = want.Ahead, 0 // the model has the script's fields
	}
	if got.State == "held" && !got.Taken {
		r.Taken, r.Value, r.Left = false, "", 0 // the claim knows its own token
		if got.Now.IsZero() {
			r.Now = got.Now // a release need not report the time
		}
	}
	if got != r {
		d.failf("%s: script:\n %+v\nmodel:\n %+v", verb, got, r)
	}
	heard := d.hear(d.ears)
	for _, message := range d.said {
		if strings.Contains(message, ": g\n") {
			d.states["given"]++
		}
		if strings.Contains(message, ": f\n") {
			d.states["hinted"]++
		}
	}
	slices.Sort(heard)
	slices.Sort(d.said)
	if !slices.Equal(heard, d.said) {
		d.failf("%s: published:\n %q\nmodel:\n %q", verb, heard, d.said)
	}
	d.said = nil
	d.compare()
}

// kept formats a name's stored state. The hash is a list of fields and values.
var kept = protocol.NewScript(`
local seen = {}
for i, key in ipairs(KEYS) do
  local kind = redis.call('TYPE', key).ok
  local value = ''
  if kind == 'string' then value = redis.call('GET', key) end
  if kind == 'zset' then value = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES') end
  if kind == 'hash' then value = redis.call('HGETALL', key) end
  seen[i] = { redis.call('PTTL', key), value }
end
return seen`)

// compare checks that the server and the model store the same state.
func (d *comparison) compare() {
	d.t.Helper()
	keys := d.keys.keys(d.name, "")[:protocol.TombstoneKey]
	for _, c := range d.claims {
		keys = append(keys, d.keys.keys(d.name, c.claim.ID)[protocol.TombstoneKey])
	}
	keys = append(keys, d.keys.floor(d.name), d.keys.keys(d.name, "")[protocol.SharesKey])
	seen, err := kept.Run(d.t.Context(), d.client, keys)
	if err != nil {
		d.failf("%v", err)
	}
	var got []string
	for i, key := range seen {
		parts := key.([]any)
		if parts[0] == int64(-2) {
			got = append(got, "-")
			continue
		}
		value := fmt.Sprint(parts[1])
		if fields, ok := parts[1].([]any); ok && (i == protocol.WaitersKey || i == len(seen)-1) {
			value = fmt.Sprint(hashText(fields))
		}
		got = append(got, fmt.Sprintf("%v ms: %s", parts[0], value))
	}
	want := d.expected()
	if !slices.Equal(got, want) {
		d.failf("the server has\n %s\nthe model\n %s", strings.Join(got, "\n "), strings.Join(want, "\n "))
	}
}

// expected returns the model's state.
func (d *comparison) expected() (want []string) {
	n := d.model.Name(d.keys.lock(d.name))
	keys := []string{n.Lock, n.Queue, n.About, n.Last, n.Sealed}
	for _, c := range d.claims {
		keys = append(keys, n.Stone(c.claim.ID))
	}
	for _, key := range append(keys, redismodel.Floor, n.Shares) {
		value, there := d.model.Get(key)
		if places := d.model.Places(key); len(places) > 0 {
			var list []string
			for _, p := range places {
				list = append(list, p.ID, strconv.FormatUint(p.Ticket, 10))
			}
			value = fmt.Sprint(list)
		} else if fields := d.model.Hash(key); len(fields) > 0 {
			value = fmt.Sprint(fields)
		}
		if !there {
			want = append(want, "-")
			continue
		}
		want = append(want, fmt.Sprintf("%d ms: %s", d.model.TTL(key), value))
	}
	if len(d.model.Hash(n.Shares)) > 1 {
		d.states["together"]++
	}
	return want
}

func hashText(fields []any) map[string]string {
	m := make(map[string]string)
	for pair := range slices.Chunk(fields, 2) {
		m[pair[0].(string)] = pair[1].(string)
	}
	return m
}
