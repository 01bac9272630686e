//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestNamesListsHeldAndAwaitedNames(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	held := []string{"a/1", "a/2", "b/1"}
	ids := make(map[string]string)
	for _, name := range held {
		c := claim(long)
		ids[name] = c.ID
		join(t, a, name, c, lease.Held)
	}
	join(t, b, "a/1", claim(long), lease.Waiting)
	until := func(prefix string, want ...string) {
		t.Helper()
		eventually(t, fmt.Sprintf("the names %q", want), func() bool { return slices.Equal(names(t, b, prefix), want) })
	}
	until("", held...)
	until("a/", "a/1", "a/2")
	leave(t, a, "a/2", ids["a/2"])
	until("", "a/1", "b/1")
	mustDo(t, server, "FLUSHALL")
	until("")
}

// The command of redlatch run may list locks as soon as it starts.
func TestFirstLockIsListedImmediately(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	a.index.pause = time.Hour // so that only the first batch can list it
	join(t, a, "n", claim(long), lease.Held)
	eventually(t, "its name", func() bool { return slices.Equal(names(t, b, ""), []string{"n"}) })
}

func names(t *testing.T, s *Store, prefix string) (all []string) {
	t.Helper()
	for name, err := range s.Names(t.Context(), prefix) {
		if errors.Is(err, context.DeadlineExceeded) {
			return []string{err.Error()} // a cluster node stalled beyond the timeout
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, name)
	}
	return all
}

func TestResumedLockIsListed(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(long)
	st := join(t, a, "n", c, lease.Held)
	a.Close()
	b.Renew(t.Context(), []driver.Ref{{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: time.Minute}})
	mustDo(t, server, "DEL", a.keys.record(a.process))
	eventually(t, "its name", func() bool { return slices.Equal(names(t, a, ""), []string{"n"}) })
}

// redlatch acquire and hold exit after acquiring, so their record expires.
func TestAHoldThatOutlivesItsStoreIsListed(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, watcher := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(time.Hour)
	st := join(t, a, "left", c, lease.Held)
	a.Close()
	ref := driver.Ref{Name: "left", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: 2 * time.Hour}
	look := func(after string, s *Store) {
		t.Helper()
		mustDo(t, server, "DEL", s.keys.record(s.process))                    // as if a minute had passed
		eventually(t, "the name to be listed after the "+after, func() bool { // Close waits only briefly
			return slices.Equal(names(t, watcher, ""), []string{"left"})
		})
	}
	look("join", a)
	mustDo(t, server, "DEL", a.keys.seals()) // as if an hour had passed
	if out := b.Renew(t.Context(), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Held {
		t.Fatalf("renewed: %+v", out[0])
	}
	b.Close()
	look("renewal", b)
}

// The process exits after Close, and a distant server needs longer than closeTimeout.
func TestCloseWaitsForALastingHoldToBeListed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]lease.Claim{"lock": claim(time.Hour), "mark": markClaim()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network := relay.Start(t, serve(t).Addr())
			s := newStore(t, network.Addr(), Options{})
			network.Hold(func(args []string) bool { return slices.Contains(args, s.keys.seals()) })
			join(t, s, "n", c, lease.Held)
			began := time.Now()
			s.Close()
			if took := time.Since(began); took < indexTimeout || took >= servertest.Patience {
				t.Errorf("closed after %v, want at least %v", took, indexTimeout)
			}
		})
	}
}

// Close waits only briefly, so one call per name would leave most of them unlisted.
func TestHoldsThatOutliveTheirStoreAreListedInBatches(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	const holds = 50
	for range holds {
		join(t, s, ownName(), claim(time.Hour), lease.Held)
	}
	mustDo(t, server, "SCRIPT", "LOAD", protocol.SealsScript.Text)
	mustDo(t, server, "CONFIG", "RESETSTAT")
	s.Close()
	eventually(t, "all names to be listed", func() bool { return mustDo(t, server, "ZCARD", s.keys.seals()) == int64(holds) })
	if calls := server.CommandStats()["evalsha"]; calls >= holds {
		t.Errorf("%d calls listed %d names", calls, holds)
	}
}

func TestRecordsOfAllProcessesAreReadTogether(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	var processes, want []string
	for i := range 20 {
		process := lease.NewID()
		add := []string{"SADD", s.keys.record(process)}
		size := 1
		if i == 0 {
			size = 3 * indexBatch // several pages
		}
		for range size {
			add = append(add, ownName())
		}
		mustDo(t, server, add...)
		mustDo(t, server, "EXPIRE", s.keys.record(process), "3600")
		processes, want = append(processes, process), append(want, add[2:]...)
	}
	trips := 0
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		if cmds[0].Name() == "sscan" {
			trips++
		}
		return send()
	}})
	got, err := s.recorded(t.Context(), processes, "")
	if err != nil || !slices.Equal(sortedSet(got), sortedSet(want)) || trips >= len(processes) {
		t.Errorf("recorded = %d names, %v, in %d round trips; want %d names in a few", len(got), err, trips, len(want))
	}
}
