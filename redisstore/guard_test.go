//go:build unix

package redisstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/relay"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
)

// grip is a hold as a Guard sees it.
type grip struct{ name, token string }

func (g grip) StoreName() string { return g.name }
func (g grip) Token() string     { return g.token }

// gripped gets the lock.
func gripped(t *testing.T, s *Store, name string) (grip, lease.Claim, lease.Standing) {
	t.Helper()
	c := claim(long)
	st := join(t, s, name, c, lease.Held)
	return grip{name, lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}.String()}, c, st
}

func TestAGuardSeesWhatTheScriptReturns(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{})
	h, _, _ := gripped(t, s, "n")
	for text, want := range map[string]any{
		"return redis.call('INCRBY', KEYS[1], ARGV[1])": int64(3),
		"return #KEYS .. ' ' .. #ARGV":                  "1 1",
		"local x = 1":                                   nil,
		"return false":                                  nil,
		"return redis.status_reply('fine')":             "fine",
		"return 1 -- the last line":                     int64(1),
	} {
		got, err := s.NewGuard(text).Run(t.Context(), h, []string{"stock"}, 3)
		if err != nil || got != want {
			t.Errorf("%s: %v (%v), want %v", text, got, err, want)
		}
	}
	got, err := s.NewGuard("return { 1, 'two', { 3 } }").Run(t.Context(), h, nil)
	if l, ok := got.([]any); err != nil || !ok || len(l) != 3 || l[1] != "two" {
		t.Errorf("%v (%v)", got, err)
	}
}

func TestAScriptsOwnErrorsAreNotTheLocks(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{})
	h, _, _ := gripped(t, s, "n")
	mustDo(t, server, "SET", "stock", "many")
	for text, want := range map[string]string{
		"return redis.error_reply('SOLD out')":    "SOLD out",
		"return redis.call('INCRBY', KEYS[1], 1)": "not an integer",
		"return redis.call('HGET', KEYS[1], 'x')": "WRONGTYPE",
		"return 1 +":              "compiling",
		"\n\nthis_is_not_there()": ":3:", // the line of the caller's text
		"return redis.call('SET', 'x', 'y', 'EX', 0)": "invalid expire",
	} {
		_, err := s.NewGuard(text).Run(t.Context(), h, []string{"stock"})
		var f *driver.Fault
		if err == nil || errors.Is(err, lease.ErrLost) || errors.As(err, &f) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q as the server says it", text, err, want)
		}
	}
}

// Whatever has become of the hold, nothing is done if the lock is not its any more.
func TestWhoHasLostTheLockChangesNothing(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{})
	g := s.NewGuard("return redis.call('INCR', KEYS[1])")
	for what, lose := range map[string]func(c lease.Claim, st lease.Standing){
		"released": func(c lease.Claim, st lease.Standing) {
			if _, err := s.Leave(t.Context(), "n", c.ID, st.Ticket, lease.Seal{}); err != nil {
				t.Error(err)
			}
		},
		"deleted":          func(lease.Claim, lease.Standing) { mustDo(t, server, "DEL", "lock:n") },
		"taken by another": func(lease.Claim, lease.Standing) { mustDo(t, server, "SET", "lock:n", "foreign", "PX", "60000") },
		"overwritten, empty": func(lease.Claim, lease.Standing) {
			mustDo(t, server, "DEL", "lock:n")
			mustDo(t, server, "SET", "lock:n", "")
		},
		"of another format": func(lease.Claim, lease.Standing) {
			mustDo(t, server, "DEL", "lock:n")
			mustDo(t, server, "HSET", "lock:n", "uuid:1", "1")
		},
		"held with a new ID": func(c lease.Claim, st lease.Standing) {
			mustDo(t, server, "SET", "lock:n", lease.Token{ID: c.ID, Ticket: st.Ticket + 1, Owner: c.Owner}.String())
		},
	} {
		mustDo(t, server, "DEL", "lock:n")
		h, c, st := gripped(t, s, "n")
		if _, err := g.Run(t.Context(), h, []string{"stock"}); err != nil {
			t.Errorf("%s: while held: %v", what, err)
		}
		before := mustDo(t, server, "GET", "stock")
		lose(c, st)
		if got, err := g.Run(t.Context(), h, []string{"stock"}); !errors.Is(err, lease.ErrLost) {
			t.Errorf("%s: %v (%v), want ErrLost", what, got, err)
		}
		if after := mustDo(t, server, "GET", "stock"); after != before {
			t.Errorf("%s: the stock went from %v to %v", what, before, after)
		}
	}
}

// A share of the lock is not lost, and guards nothing.
func TestAGuardIsForWhoHoldsAlone(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{})
	g := s.NewGuard("return redis.call('INCR', KEYS[1])")
	for _, c := range []lease.Claim{{Mode: lease.Shared}, {Mode: lease.Permit, Slots: 2}} {
		var shares []grip
		name := c.Mode.String()
		for range 2 {
			c.ID, c.TTL = lease.NewID(), time.Minute
			st := join(t, s, name, c, lease.Held)
			shares = append(shares, grip{name, lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}.String()})
		}
		for _, h := range shares {
			_, err := g.Run(t.Context(), h, []string{"stock"})
			var f *driver.Fault
			if !errors.As(err, &f) || f.Kind != driver.Refused || errors.Is(err, lease.ErrLost) {
				t.Errorf("%s: %v, want it refused, and not lost", name, err)
			}
		}
		if _, err := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		if _, err := g.Run(t.Context(), shares[1], []string{"stock"}); !errors.Is(err, lease.ErrLost) {
			t.Errorf("%s, given back: %v", name, err)
		}
	}
	if v := mustDo(t, server, "GET", "stock"); v != nil {
		t.Errorf("the stock is %v", v)
	}
}

// Who may not look has not lost anything.
func TestAGuardThatMayNotLookSaysSo(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	h, _, _ := gripped(t, newStore(t, server.Addr(), Options{}), "n")
	blind := as(t, server, "blind", "+@all", "-get", "~*", "&*")
	_, err := blind.NewGuard("return redis.call('INCR', KEYS[1])").Run(t.Context(), h, []string{"stock"})
	if err == nil || errors.Is(err, lease.ErrLost) || serverCode(err) != "NOPERM" {
		t.Errorf("%v, want what the server says", err)
	}
	if v := mustDo(t, server, "GET", "stock"); v != nil {
		t.Errorf("the stock is %v", v)
	}
}

// Without an answer nobody knows whether it was done, and the client does not do it again.
func TestAGuardIsSentOnce(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	r := relay.Start(t, server.Addr())
	s := newStore(t, r.Addr(), Options{})
	h, _, _ := gripped(t, s, "n")
	g := s.NewGuard("return redis.call('INCR', KEYS[1])")
	if _, err := g.Run(t.Context(), h, []string{"stock"}); err != nil {
		t.Fatal(err)
	}
	r.CutReply(isScript(g.script))
	_, err := g.Run(t.Context(), h, []string{"stock"})
	var f *driver.Fault
	if !errors.As(err, &f) || f.Kind != driver.Unavailable {
		t.Errorf("%v, want it to be unavailable", err)
	}
	if n, err := g.Run(t.Context(), h, []string{"stock"}); n != int64(3) || err != nil {
		t.Errorf("%v (%v): it was sent more than once", n, err)
	}
}

func TestAGuardsKeysAreInTheLocksSlot(t *testing.T) {
	t.Parallel()
	s, tag := clusterStore(t, calmCluster(t), Options{}), "{"+ownName()+"}"
	h, _, _ := gripped(t, s, "sale/"+tag)
	g := s.NewGuard("return redis.call('INCR', KEYS[1])")
	if n, err := g.Run(t.Context(), h, []string{"stock:" + tag}); n != int64(1) || err != nil {
		t.Errorf("%v (%v)", n, err)
	}
	_, err := g.Run(t.Context(), h, []string{"stock:" + tag, "stock:43"})
	var f *driver.Fault
	if !errors.As(err, &f) || f.Kind != driver.Refused || !strings.Contains(err.Error(), "stock:43") || !strings.Contains(err.Error(), "hash tag") {
		t.Errorf("%v, want it refused before it is sent", err)
	}
}

// lender is a Hold that records the results of its WithToken calls.
type lender struct {
	Hold

	results []error
}

func (l *lender) WithToken(fn func(string) error) error {
	err := fn(l.Token())
	l.results = append(l.results, err)
	return err
}

func TestGuardBorrowsTheToken(t *testing.T) {
	t.Parallel()
	s := newStore(t, servertest.Redis(t, servertest.RedisConfig{}).Addr(), Options{})
	held, _, _ := gripped(t, s, "n")
	for h, want := range map[*lender]error{{Hold: held}: nil, {Hold: grip{"n", "stale"}}: lease.ErrLost} {
		_, err := s.NewGuard("return 1").Run(t.Context(), h, nil)
		if !errors.Is(err, want) || len(h.results) != 1 || !errors.Is(h.results[0], want) {
			t.Errorf("Run returned %v and WithToken %v, want %v from both", err, h.results, want)
		}
	}
}
