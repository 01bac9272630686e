//go:build unix

package redisstore

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// fillClaim returns the claim with which package flight fills a cache.
func fillClaim() lease.Claim {
	c := claim(long)
	c.OnSeal, c.Owner.Labels = lease.SealFail, map[string]string{listing.CacheLabel: "yes"}
	return c
}

// withReplica returns a Store that has seen the only replica of its master work.
func withReplica(t *testing.T) (s *Store, master, replica *servertest.RedisServer) {
	t.Helper()
	master = serveMaster(t)
	replica = startReplica(t, master)
	awaitWorking(t, master, 1)
	s = newStore(t, master.Addr(), Options{})
	acquire(t, s, "first")
	return s, master, replica
}

// attempt sends one join that does not wait, without the Store's repetitions.
func attempt(t *testing.T, s *Store, name string, c lease.Claim) (protocol.Reply, error) {
	t.Helper()
	c.NoWait = true
	return s.operations.Join(t.Context(), s.keys.keys(name, c.ID), protocol.JoinRequest{Claim: c})
}

func TestRefusalNeedsAConfirmedMark(t *testing.T) {
	t.Parallel()
	s, master, replica := withReplica(t)
	job := claim(long)
	job.OnSeal = lease.SealFail
	replica.Stop()
	if _, err := attempt(t, s, "event", markClaim()); !isUnconfirmed(err) {
		t.Fatalf("the first mark: %v, want no confirmation", err)
	}
	for kind, c := range map[string]lease.Claim{"mark": markClaim(), "job": job} {
		before := master.CommandStats()["hset"]
		if r, err := attempt(t, s, "event", c); !isUnconfirmed(err) {
			t.Errorf("%s: the duplicate is %s, %v; want no confirmation", kind, r.State, err)
		}
		if master.CommandStats()["hset"] == before { // since Redis 7.2, WAIT would succeed at once
			t.Errorf("%s: the refusal wrote nothing", kind)
		}
	}

	replica.Continue()
	eventually(t, "a refusal", func() bool {
		r, err := attempt(t, s, "event", markClaim())
		return err == nil && r.State == "busy"
	})
	if n := mustDo(t, master, "EXISTS", s.keys.keys("event", "")[protocol.WaitersKey]); n != int64(0) {
		t.Error("a refusal left a key")
	}
}

func TestMarkThatIsWithdrawnDuringWaitRefusesNothing(t *testing.T) {
	t.Parallel()
	s, master, replica := withReplica(t)
	first := markClaim()
	join(t, s, "event", first, lease.Held)
	replica.Stop()
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		if i := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "wait" }); i >= 0 {
			cmds[i].Args()[2] = 0 // no timeout
		}
		return send()
	}})
	var duplicate sync.WaitGroup
	duplicate.Go(func() {
		if r, err := attempt(t, s, "event", markClaim()); err != nil || r.State != "held" {
			t.Errorf("the duplicate is %s, %v; want it to replace the withdrawn mark", r.State, err)
		}
	})
	eventually(t, "the duplicate to wait", func() bool { return master.Info("clients")["blocked_clients"] == "1" })
	mustDo(t, master, "DEL", "lock:event")
	replica.Continue()
	duplicate.Wait()
}

// The owner of the mark gives up just before the stall ends, so its withdrawal follows the duplicate's WAIT.
func TestMarkThatIsWithdrawnAfterAStallRefusesNothing(t *testing.T) {
	t.Parallel()
	s, master, replica := withReplica(t)
	join(t, s, "event", markClaim(), lease.Held)
	replica.Stop()
	withdraw := sync.OnceFunc(func() { mustDo(t, master, "DEL", "lock:event") })
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		if i := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "wait" }); i >= 0 {
			cmds[i].Args()[2] = 0 // no timeout
			defer withdraw()
		}
		return send()
	}})
	var duplicate sync.WaitGroup
	duplicate.Go(func() {
		if st, err := s.Join(t.Context(), "event", markClaim()); err != nil || st.State != lease.Held {
			t.Errorf("the duplicate is %v, %v; want it to replace the withdrawn mark", st.State, err)
		}
	})
	eventually(t, "the duplicate to wait", func() bool { return master.Info("clients")["blocked_clients"] == "1" })
	blocked := time.Now()
	eventually(t, "a stall", func() bool { return time.Since(blocked) > stalledAfter })
	replica.Continue()
	duplicate.Wait()
}

// Unlike a mark, a job's record follows its work and is never withdrawn.
func TestUnconfirmedRecordRefusesADuplicate(t *testing.T) {
	t.Parallel()
	s, _, replica := withReplica(t)
	held := acquire(t, s, "job")
	replica.Stop()
	if _, err := s.Leave(t.Context(), "job", held.Token.ID, 0, lease.Seal{For: time.Hour}); !driver.Done(err) {
		t.Fatalf("the seal: %v, want it to be applied but not confirmed", err)
	}
	again := claim(long)
	again.OnSeal = lease.SealFail
	if r, err := attempt(t, s, "job", again); err != nil || r.SealText == "" {
		t.Errorf("the duplicate is %s, %v; want the seal", r.State, err)
	}
}

func TestCacheFillNeedsNoReplica(t *testing.T) {
	t.Parallel()
	s, master, replica := withReplica(t)
	replica.Stop()
	before := master.CommandStats()["wait"]
	for _, score := range []int{0, maxScore} { // alone, and in a batch
		s.mu.Lock()
		s.freeScore = score
		s.mu.Unlock()
		name, c := ownName(), fillClaim()
		join(t, s, name, c, lease.Held)
		if _, err := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{For: time.Minute}); err != nil {
			t.Errorf("the seal: %v", err)
		}
	}
	if n := master.CommandStats()["wait"] - before; n > 0 {
		t.Errorf("WAIT was sent %d times", n)
	}
}

// A client that may not subscribe keeps its connections to the old master.
func TestReleaseIsRepeatedOnTheNewMaster(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	mustDo(t, r.Sentinels[0], "ACL", "SETUSER", "default", "-subscribe")
	alone, batched, waiting := throughSentinels(t, r, 1), batching(t, throughSentinels(t, r, 1)), throughSentinels(t, r, 1)
	first, second, waiter := acquire(t, alone, "alone"), acquire(t, batched, "batched"), claim(long)
	acquire(t, alone, "queued")
	join(t, waiting, "queued", waiter, lease.Waiting)
	awaitWorking(t, r.Master(), 1)
	r.FailOver()

	for _, c := range []struct {
		s             *Store
		name, id, key string
	}{
		{alone, "alone", first.Token.ID, "lock:alone"},
		{batched, "batched", second.Token.ID, "lock:batched"},
		{waiting, "queued", waiter.ID, waiting.keys.keys("queued", "")[protocol.QueueKey]},
	} {
		eventually(t, "a release", func() bool {
			_, err := c.s.Leave(t.Context(), c.name, c.id, 0, lease.Seal{})
			return err == nil
		})
		if n := mustDo(t, r.Master(), "EXISTS", c.key); n != int64(0) {
			t.Errorf("%s: the new master still has the claim", c.name)
		}
	}
}
