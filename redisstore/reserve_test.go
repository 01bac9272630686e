//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// exhaust occupies every connection of the client's main pool until the test ends. With pipelines
// set, it occupies the pipeline pool too.
func exhaust(t *testing.T, s *Store, pipelines bool) {
	t.Helper()
	client := s.reserve.single
	occupy := func(block func()) {
		go func() {
			for elapsed.Pause(t.Context(), time.Millisecond) { // MaxActiveConns fails instead of waiting
				block()
			}
		}()
	}
	_, limit := s.reserve.usage()
	for range limit + 2 {
		occupy(func() { client.BLPop(t.Context(), 0, "nothing") })
		if pipelines {
			occupy(func() { _ = pipelined{client}.Process(t.Context(), redis.NewCmd(t.Context(), "blpop", "nothing", 0)) })
		}
	}
	eventually(t, "the pools to be exhausted", func() bool {
		used, limit := s.reserve.usage()
		pipes := client.PoolStats().PipelineStats
		return used >= limit && (!pipelines || pipes.IdleConns == 0 && int(pipes.TotalConns) >= client.Options().PipelinePoolSize)
	})
}

func pool(server *servertest.RedisServer) *redis.Options {
	return &redis.Options{Addr: server.Addr(), PoolSize: 2, PipelinePoolSize: 2}
}

// withoutIndex stops the Store from recording its names, so that it makes no background calls.
func withoutIndex(s *Store) *Store {
	s.index.running = true
	return s
}

func TestExhaustedPoolLosesNoLock(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		options          redis.Options
		pipelines, plain bool
	}{
		"pool of one":      {options: redis.Options{PoolSize: 1}},
		"MaxActiveConns":   {options: redis.Options{MaxActiveConns: 2}},
		"both pools":       {options: redis.Options{PoolSize: 2, PipelinePoolSize: 2}, pipelines: true},
		"no pipeline pool": {options: redis.Options{PoolSize: 2, PipelinePoolSize: -1}},
		"plain":            {options: redis.Options{PoolSize: 2, PipelinePoolSize: 2}, plain: true},
	} {
		t.Run(name, func(t *testing.T) {
			tt.options.Addr = serve(t).Addr() // Stores of one address share a limit on reservations
			s := storeWith(t, &tt.options, Options{})
			if tt.plain {
				s = plainOver(t, clientOf(t, &tt.options)).plainStore
			}
			refs := []driver.Ref{acquire(t, withoutIndex(s), ownName()), acquire(t, warmUp(t, s), ownName())}
			mustRenew(t, s, refs[0], lease.Held)
			s.reserve.refresh()
			s.reserve.busy <- struct{}{} // waits for a refresh in the background
			s.reserve.unlock()
			exhaust(t, s, tt.pipelines)
			for _, ref := range refs {
				mustRenew(t, s, ref, lease.Held)
				if st := leave(t, s, ref.Name, ref.Token.ID); st.State != lease.Held {
					t.Errorf("Leave = %+v", st)
				}
			}
		})
	}
}

// A claim leaves the book when its release begins, which is before the release gets a connection.
func TestLastReleasesKeepTheReservedConnection(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		batched, plain bool
		seal           lease.Seal
	}{
		"single":  {},
		"batched": {batched: true},
		"sealed":  {batched: true, seal: lease.Seal{For: long}},
		"plain":   {plain: true},
	} {
		t.Run(name, func(t *testing.T) {
			options := &redis.Options{Addr: serve(t).Addr(), PoolSize: 2, PipelinePoolSize: -1}
			s := storeWith(t, options, Options{})
			if tt.plain {
				s = plainOver(t, clientOf(t, options)).plainStore
			}
			withoutIndex(s)
			if tt.batched {
				complete(t, warmUp(t, s), ownName()) // loads the script that lists a seal
				s.sharing.confirmed.Store(true)
			}
			refs := []driver.Ref{acquire(t, s, ownName()), acquire(t, s, ownName()), acquire(t, s, ownName())}
			s.reserve.refresh()
			exhaust(t, s, false)

			s.reserve.busy <- struct{}{} // as a renewal in flight does
			var releases sync.WaitGroup
			for _, ref := range refs {
				releases.Go(func() {
					if st, err := s.Leave(t.Context(), ref.Name, ref.Token.ID, 0, tt.seal); err != nil || st.State != lease.Held {
						t.Errorf("Leave = %v, %v", st.State, err)
					}
				})
			}
			eventually(t, "the releases to begin", func() bool {
				s.mu.Lock()
				defer s.mu.Unlock()
				return s.book.Empty()
			})
			s.reserve.unlock()
			releases.Wait()

			s.reserve.busy <- struct{}{}
			defer s.reserve.unlock()
			if s.reserve.conn != nil {
				t.Error("the connection is still reserved after the last release")
			}
		})
	}
}

// Connecting takes more round trips than one renewal has time for.
func TestRenewalConnectsOnSlowNetwork(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	o := pool(server)
	o.Addr = r.Addr()
	s := storeWith(t, o, Options{})
	c := claim(long)
	st := join(t, s, "n", c, lease.Held)
	exhaust(t, s, false)
	r.Delay(relay.Replies, 600*time.Millisecond)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL}
	eventually(t, "a renewal", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 1100*time.Millisecond)
		defer cancel()
		return s.Renew(ctx, []driver.Ref{ref})[0].Err == nil
	})
}

func TestRenewalSucceedsAtMaxClients(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := withoutIndex(newStore(t, server.Addr(), Options{}))
	held := acquire(t, s, "n")
	mustDo(t, server, "CONFIG", "SET", "maxclients", "1")
	mustRenew(t, s, held, lease.Held)
}

func TestReservedConnectionsAreLimitedAndReturned(t *testing.T) {
	t.Parallel()
	client := clientOf(t, &redis.Options{Addr: serve(t).Addr(), PoolSize: 4})
	var stores []*Store
	var refs []driver.Ref
	for i := range 5 {
		s, err := New(client, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		stores, refs = append(stores, s), append(refs, acquire(t, withoutIndex(s), ownName()))
		mustRenew(t, s, refs[i], lease.Held)
	}
	inUse := func(want int) func() bool {
		return func() bool { used, _ := stores[0].reserve.usage(); return used == want }
	}
	eventually(t, "half of the pool to be reserved", inUse(2))
	for _, s := range stores[2:] {
		s.Close() // or it could take over a returned connection
	}
	leave(t, stores[0], refs[0].Name, refs[0].Token.ID)
	eventually(t, "the last release to return the connection", inUse(1))
	stores[1].Close()
	eventually(t, "Close to return the connection", inUse(0))
}

// Concurrent renewals reuse pooled connections.
func TestRenewalsDoNotDialEachTime(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	c := claim(long)
	st := join(t, s, "n", c, lease.Held)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL}
	connections := func() int {
		n, err := strconv.Atoi(server.Info("stats")["total_connections_received"])
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	const workers, each = 8, 50
	servertest.RetryIfSlow(t, pipelineStall, func() error { // a stall can cause extra dials
		before := connections()
		errs := make([]error, workers)
		var work sync.WaitGroup
		for i := range workers {
			work.Go(func() {
				for range each {
					errs[i] = errors.Join(errs[i], s.Renew(t.Context(), []driver.Ref{ref})[0].Err)
				}
			})
		}
		work.Wait()
		if dials := connections() - before; dials > workers*each/10 {
			return fmt.Errorf("%d renewals opened %d connections", workers*each, dials)
		}
		return errors.Join(errs...)
	})
}

func TestBusyPoolStillLendsAConnection(t *testing.T) {
	t.Parallel()
	s := withoutIndex(storeWith(t, pool(serve(t)), Options{}))
	ref := acquire(t, s, "n")
	busy, release := protocol.Borrow(s.reserve.single)
	defer release()
	if err := busy.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a reserved connection", func() bool {
		mustRenew(t, s, ref, lease.Held)
		s.reserve.busy <- struct{}{}
		defer s.reserve.unlock()
		return s.reserve.conn != nil
	})
	exhaust(t, s, true)
	mustRenew(t, s, ref, lease.Held)
}

func TestSimultaneousRenewalsReserveAtMostHalfOfThePool(t *testing.T) {
	t.Parallel()
	client := clientOf(t, &redis.Options{Addr: serve(t).Addr(), PoolSize: 4})
	reserved := 0
	for range 4 {
		s, err := New(client.WithTimeout(long), Options{}) // a copy that shares the pool
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		c, done := s.reserve.forRenewal(t.Context())
		defer done()
		if c != s.client {
			reserved++
		}
	}
	if reserved != 2 {
		t.Errorf("%d of 4 connections are reserved, want 2", reserved)
	}
}

func TestWaitOnReservedConnectionEndsBeforeReadTimeout(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: serve(t).Addr(), ReadTimeout: 200 * time.Millisecond})
	defer client.Close()
	var timeout any
	client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, _ func() error) error {
		timeout = cmds[1].Args()[2] // WAIT follows the script
		return redis.ErrClosed
	}})
	s, err := New(client, Options{Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Renew(t.Context(), []driver.Ref{{Name: "n", TTL: long}})
	if timeout != int64(100) {
		t.Errorf("WAIT timeout = %v ms, want 100", timeout)
	}
}

// The reserved connection serves one call at a time, so a burst of releases must not wait for it
// while the pool serves its queue.
func TestReleaseUsesAPoolThatIsOnlyBusy(t *testing.T) {
	t.Parallel()
	server := start(t, servertest.RedisConfig{}) // BLPOP needs a running clock
	s := withoutIndex(storeWith(t, &redis.Options{Addr: server.Addr(), PoolSize: 2, PipelinePoolSize: -1}, Options{}))
	ref := acquire(t, s, "n")
	s.reserve.busy <- struct{}{} // an earlier release is using the reserved connection
	defer s.reserve.unlock()

	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	for range 16 {
		load.Go(func() {
			for ctx.Err() == nil {
				s.reserve.single.Do(ctx, "blpop", "nothing", 0.01)
			}
		})
	}
	eventually(t, "a queue for the pool", func() bool { used, limit := s.reserve.usage(); return used > 4*limit })
	if st, err := s.Leave(ctx, ref.Name, ref.Token.ID, 0, lease.Seal{}); err != nil || st.State != lease.Held {
		t.Errorf("Leave = %v, %v", st.State, err)
	}
}
