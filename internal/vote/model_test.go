package vote

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

// These tests check the proof in the documentation of Acquire against the real client code. They
// explore the orders in which three servers can process the clients' requests, while a lease can
// expire on any server at any time.

const servers = 3

// model is the state of all servers and clients.
type model struct {
	held    [servers]int8 // the holder's index plus one, or 0
	last    [servers]int8 // F
	clients []client
	done    []int8 // the fences, in the order in which they were settled
}

type client struct {
	phase     phase
	proposed  int8
	floor     int8 // the highest fence that was settled before it began
	requested [servers]bool
	raises    [servers]int8 // pending requests to raise F
	vote      *Acquire
}

type phase uint8

const (
	idle phase = iota
	acquiring
	finished
)

// rules selects deliberate defects. The zero value is the correct protocol.
type rules struct {
	unchecked    bool // a server raises F without checking that the client holds the lock
	oneRound     bool // a client treats its proposal as settled by any majority
	losesCounter bool // a server loses F with the lease
}

func (p model) clone() model {
	p.clients = slices.Clone(p.clients)
	for i := range p.clients {
		if v := p.clients[i].vote; v != nil {
			p.clients[i].vote = &Acquire{proposed: v.proposed, fence: v.fence, voters: slices.Clone(v.voters)}
		}
	}
	p.done = slices.Clone(p.done)
	return p
}

func (p model) key() string {
	var b []byte
	put := func(numbers ...int8) {
		for _, n := range numbers {
			b = append(b, byte(n))
		}
	}
	put(p.held[:]...)
	put(p.last[:]...)
	// The order of the settled fences is irrelevant: a new client's floor is always the highest.
	done := slices.Sorted(slices.Values(p.done))
	put(int8(len(done)))
	put(done...)
	for _, c := range p.clients {
		put(int8(c.phase))
		if c.phase != acquiring {
			continue
		}
		put(c.proposed, c.floor, int8(c.vote.fence))
		put(c.raises[:]...)
		for i, s := range c.vote.voters {
			requested := int8(0)
			if c.requested[i] {
				requested = 1
			}
			put(requested, int8(s.state), int8(s.ticket), int8(s.prev), int8(s.written))
		}
	}
	return string(b)
}

// steps returns all possible next states.
func (p model) steps(r rules, proposals []int8) []model {
	var next []model
	add := func(move func(q *model)) {
		q := p.clone()
		move(&q)
		next = append(next, q)
	}
	for i := range servers {
		if p.held[i] != 0 {
			add(func(q *model) { // the lease expires on this server
				q.held[i] = 0
				if r.losesCounter {
					q.last[i] = 0
				}
			})
		}
	}
	for n, c := range p.clients {
		if c.phase == idle {
			for _, proposal := range proposals {
				add(func(q *model) {
					k := &q.clients[n]
					k.phase, k.proposed, k.vote = acquiring, proposal, NewAcquire(servers, uint64(proposal))
					k.floor = slices.Max(append([]int8{0}, q.done...))
				})
			}
			// Idle clients are interchangeable, so the first represents them all.
			break
		}
	}
	for n, c := range p.clients {
		if c.phase != acquiring {
			continue
		}
		for i := range servers {
			if !c.requested[i] {
				add(func(q *model) { q.join(n, i, r) })
				add(func(q *model) { // the request or its response is lost
					q.clients[n].requested[i] = true
					q.clients[n].vote.Failed(i)
					q.advance(n, r)
				})
			}
			if c.raises[i] != 0 {
				add(func(q *model) { q.raise(n, i, r) })
			}
		}
	}
	return next
}

func (p *model) join(n, i int, r rules) {
	c := &p.clients[n]
	c.requested[i] = true
	if other := p.held[i]; other != 0 {
		c.vote.Answered(i, lease.Standing{State: lease.Busy}, true)
		p.advance(n, r)
		return
	}
	prev := p.last[i]
	p.held[i], p.last[i] = int8(n+1), max(prev+1, c.proposed)
	c.vote.Answered(i, lease.Standing{State: lease.Held, Ticket: uint64(p.last[i]), Prev: uint64(prev)}, true)
	p.advance(n, r)
}

func (p *model) raise(n, i int, r rules) {
	c := &p.clients[n]
	fence := c.raises[i]
	c.raises[i] = 0
	held := p.held[i] == int8(n+1)
	if held || r.unchecked {
		p.last[i] = max(p.last[i], fence)
	}
	c.vote.Raised(i, uint64(fence), held || r.unchecked)
	p.advance(n, r)
}

// advance runs a client's logic after a response.
func (p *model) advance(n int, r rules) {
	c := &p.clients[n]
	servers, fence := c.vote.Raise()
	for _, i := range servers {
		c.raises[i] = int8(fence)
	}
	yes, _ := c.vote.Answers()
	switch state := c.vote.State(); {
	case r.oneRound && yes >= Majority(len(c.requested)):
		p.settle(n, c.proposed)
	case state == Won:
		p.settle(n, int8(c.vote.Fence()))
	case state == Lost:
		c.phase = finished // worst case: its grants remain until they expire
	}
}

func (p *model) settle(n int, fence int8) {
	p.clients[n].phase = finished
	p.done = append(p.done, fence)
}

// violation describes the invariant that the last step violated, or returns "".
func (p model) violation(before model) string {
	if len(p.done) == len(before.done) {
		return ""
	}
	fence := p.done[len(p.done)-1]
	if slices.Contains(before.done, fence) {
		return fmt.Sprintf("duplicate fence %d", fence)
	}
	for n, c := range before.clients {
		if c.phase == acquiring && p.clients[n].phase == finished && fence <= c.floor {
			return fmt.Sprintf("fence %d, and %d was settled before it began", fence, c.floor)
		}
	}
	return ""
}

// explore visits every reachable state. It returns the first violation and the number of states.
func explore(r rules, clients int, proposals []int8) (violation string, states int) {
	seen := make(map[string]bool)
	open := []model{{clients: make([]client, clients)}}
	for len(open) > 0 {
		p := open[len(open)-1]
		open = open[:len(open)-1]
		for _, q := range p.steps(r, proposals) {
			if w := q.violation(p); w != "" {
				return w, len(seen)
			}
			if key := q.key(); !seen[key] {
				seen[key] = true
				open = append(open, q)
			}
		}
	}
	return "", len(seen)
}

// Three clients have two million states, which take about a minute.
var deep = flag.Bool("deep", false, "also explore all interleavings of three clients")

func TestFencesInAllInterleavings(t *testing.T) {
	cases := map[int][]int8{2: {1, 2, 3, 4}}
	if *deep {
		cases[3] = []int8{1}
	}
	for clients, proposals := range cases {
		violation, states := explore(rules{}, clients, proposals)
		if violation != "" {
			t.Errorf("%d clients: %s", clients, violation)
		}
		if states < 10_000 {
			t.Errorf("%d clients: only %d states were seen", clients, states)
		}
		t.Logf("%d clients: %d states", clients, states)
	}
}

// randomRun simulates one random interleaving of six clients.
func randomRun(r rules, seed uint64) (violation string, settled int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	p := model{clients: make([]client, 6)}
	for {
		next := p.steps(r, []int8{1, 2, 3, 4, 5})
		if len(next) == 0 {
			return "", len(p.done)
		}
		q := next[rng.IntN(len(next))]
		if w := q.violation(p); w != "" {
			return w, len(q.done)
		}
		p = q
	}
}

// For a longer test, use go test ./internal/vote -runs 4000.
var runs = flag.Int("runs", 300, "number of random runs with six clients")

func TestFencesInRandomInterleavings(t *testing.T) {
	settled := 0
	for seed := range uint64(*runs) {
		violation, n := randomRun(rules{}, seed)
		if settled += n; violation != "" {
			t.Errorf("seed %d: %s", seed, violation)
		}
	}
	if settled < *runs*3/4 {
		t.Errorf("only %d fences were settled", settled)
	}
	t.Logf("%d fences", settled)
}

// Each plausible simplification of the protocol must cause a violation.
func TestSimplifiedProtocolsRepeatFences(t *testing.T) {
	for what, r := range map[string]rules{
		"raise without checking the lock": {unchecked: true},
		"no second round":                 {oneRound: true},
		"lost counters":                   {losesCounter: true},
	} {
		caught := 0
		var runs uint64
		for ; runs < 4000 && caught < 3; runs++ {
			if violation, _ := randomRun(r, runs); violation != "" {
				caught++
			}
		}
		if caught == 0 {
			t.Errorf("%s: no violation in %d runs", what, runs)
		}
		t.Logf("%s: violations in %d of %d runs", what, caught, runs)
	}
}
