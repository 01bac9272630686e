//go:build unix

package redisstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// replicated starts a master and replicas that do not fail over on a slow machine. The clock is
// frozen, so WAIT never times out; a test that needs the timeout must restart the clock.
func replicated(t *testing.T, replicas int) (*servertest.Replicated, *servertest.RedisServer) {
	t.Helper()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{
		Replicas: replicas, Sentinels: 1, DownAfter: time.Hour, Redis: servertest.RedisConfig{Clock: true},
	})
	master := r.Master()
	freeze(master)
	return r, master
}

// freeze stops the server's clock at the start of a millisecond, because Valkey adds up to a
// millisecond from the processor's clock.
func freeze(server *servertest.RedisServer) { server.ClockStands(time.Now().UnixMilli() * 1000) }

func thaw(server *servertest.RedisServer) { server.ClockStands(0) }

func TestAllReplicasMustAcknowledge(t *testing.T) {
	t.Parallel()
	r, master := replicated(t, 2)
	s := newStore(t, master.Addr(), Options{Replicas: AllReplicas})

	before := claim(long)
	st := join(t, s, "before", before, lease.Held)
	for _, node := range r.Nodes {
		if got := mustDo(t, node, "GET", "lock:before"); got == nil {
			t.Errorf("%s lacks the acknowledged lock", node.Addr())
		}
	}
	waits := claim(long)
	join(t, s, "before", waits, lease.Waiting)

	r.Cut(master)
	thaw(master)
	ref := driver.Ref{Name: "before", Token: lease.Token{ID: before.ID, Ticket: st.Ticket, Owner: before.Owner}, TTL: time.Minute}
	tooFew(t, "a renewal", s.Renew(t.Context(), []driver.Ref{ref})[0].Err)
	after := claim(long)
	_, err := s.Join(t.Context(), "after", after)
	tooFew(t, "a join", err)
	_, err = s.Join(t.Context(), "after", after)
	tooFew(t, "a repeated join that the master accepts", err)

	// Withdrawing a claim that was never reported as held needs no replicas.
	leave(t, s, "after", after.ID)

	// The handoff happens only on the master and must not be trusted.
	for _, found := range []lease.State{lease.Held, lease.Gone} { // the retry is not acknowledged either
		st, err := s.Leave(t.Context(), "before", before.ID, 0, lease.Seal{})
		tooFew(t, "a release", err)
		if !driver.Done(err) || st.State != found {
			t.Errorf("the release found it %v, want %v, and was done: %v", st.State, found, driver.Done(err))
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
	defer cancel()
	got, err := s.Wait(ctx, "before", waits.ID, 1)
	if err == nil && got.State == lease.Held {
		t.Error("a handoff was accepted although no replica has it")
	}

	r.Mend()
	freeze(master)
	if _, err := s.Leave(t.Context(), "before", before.ID, 0, lease.Seal{}); err != nil {
		t.Errorf("release after replication resumed: %v", err)
	}
	after = claim(long)
	join(t, s, "after", after, lease.Held)
	join(t, s, "before", waits, lease.Held)
	ref = driver.Ref{Name: "before", Token: lease.Token{ID: waits.ID, Ticket: join(t, s, "before", waits, lease.Held).Ticket, Owner: waits.Owner}, TTL: time.Minute}
	if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
		t.Errorf("renewal after replication resumed: %+v", out)
	}
}

// Since Redis 7.2, WAIT succeeds on a connection that has written nothing. The test server may be
// older, so check the replication stream.
func TestEveryHeldResponseWrites(t *testing.T) {
	t.Parallel()
	_, master := replicated(t, 1)
	s := newStore(t, master.Addr(), Options{})
	c := claim(long)
	token := lease.Token{ID: c.ID, Ticket: join(t, s, "x", c, lease.Held).Ticket, Owner: c.Owner}
	// The stream also has pings, so search for the command.
	pexpires := func() int { return master.CommandStats()["pexpire"] }
	writes := func(what string, f func()) {
		t.Helper()
		offset, before := master.Info("replication")["master_repl_offset"], pexpires()
		f()
		if pexpires() == before || master.Info("replication")["master_repl_offset"] == offset {
			t.Errorf("%s wrote nothing", what)
		}
	}
	writes("the same join again", func() { join(t, s, "x", c, lease.Held) })
	for _, ttl := range []time.Duration{time.Minute, time.Second} { // the shorter one does not shorten
		writes("a renewal", func() {
			if out := s.Renew(t.Context(), []driver.Ref{{Name: "x", Token: token, TTL: ttl}})[0]; out.State != lease.Held {
				t.Errorf("%+v", out)
			}
		})
	}
}

// requiringAll returns a Store that waits for all replicas that the first Sentinel knows.
func requiringAll(t *testing.T, r *servertest.Replicated) *Store {
	t.Helper()
	s := throughSentinels(t, r, 1)
	s.opts.Replicas = AllReplicas
	return s
}

// expireOpinion makes the next write ask the Sentinels.
func expireOpinion(s *Store) {
	s.serverOf(nil).guard.update(func(k *knowledge) { k.opinion.askedAt = k.opinion.askedAt.Add(-countLife) })
}

func TestDisconnectedReplicasAreRequired(t *testing.T) {
	t.Parallel()
	r, master := replicated(t, 2)
	r.Nodes[2].Kill()
	eventually(t, "the master to see that one is gone", func() bool {
		return r.Nodes[0].Info("replication")["connected_slaves"] == "1"
	})
	addr := master.Addr()
	join(t, newStore(t, addr, Options{Replicas: AllReplicas}), "a", claim(long), lease.Held) // the gap that the Sentinels close
	join(t, newStore(t, addr, Options{Replicas: 1}), "b", claim(long), lease.Held)
	thaw(master)
	_, err := requiringAll(t, r).Join(t.Context(), "c", claim(long))
	tooFew(t, "one of two is down", err)
	_, err = newStore(t, addr, Options{Replicas: 2}).Join(t.Context(), "d", claim(long))
	tooFew(t, "two are required", err)
}

// A backup connects like a replica but cannot be promoted.
func TestBackupIsNotCountedAsReplica(t *testing.T) {
	t.Parallel()
	_, master := replicated(t, 2)
	backup, err := servertest.Dial(master.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Close()
	if _, err := backup.Do("PSYNC", "?", "-1"); err != nil {
		t.Fatal(err)
	}
	if n := master.Info("replication")["connected_slaves"]; n != "3" {
		t.Fatalf("%s are connected as replicas, want 2 and the backup", n)
	}
	s := newStore(t, master.Addr(), Options{Replicas: AllReplicas})
	join(t, s, "during", claim(long), lease.Held)
	backup.Close()
	join(t, s, "after", claim(long), lease.Held)
}

// A running Store picks up the lower count after SENTINEL RESET.
func TestRemovedReplicaIsNoLongerRequired(t *testing.T) {
	t.Parallel()
	r, master := replicated(t, 2)
	s := requiringAll(t, r)
	join(t, s, "before", claim(long), lease.Held)
	thaw(master)
	r.Nodes[2].Kill()
	_, err := s.Join(t.Context(), "away", claim(long))
	tooFew(t, "one of two is down", err)
	if !strings.Contains(err.Error(), "SENTINEL RESET") {
		t.Errorf("the error has no remedy: %v", err)
	}
	r.Tell(r.Sentinels[0], "SENTINEL", "RESET", servertest.Service)
	eventually(t, "the store to recount the replicas", func() bool {
		expireOpinion(s)
		st, err := s.Join(t.Context(), lease.NewID(), claim(long))
		return err == nil && st.State == lease.Held
	})
}

func TestCountOfReplicasOutlastsTheSentinels(t *testing.T) {
	t.Parallel()
	r, _ := replicated(t, 2)
	s := requiringAll(t, r)
	held := acquire(t, s, "held")
	if err := s.opts.Sentinels[0].Close(); err != nil {
		t.Fatal(err)
	}
	expireOpinion(s)
	mustRenew(t, s, held, lease.Held)
	if n := s.serverOf(nil).guard.latest().opinion.knownReplicas; n != 2 {
		t.Errorf("%d replicas are known, want 2", n)
	}
}

// The second replica keeps confirming the writes of the old master.
func TestMinimumOfReplicasHeedsTheSentinels(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 2, 1)
	s := storeOver(t, clientOf(t, &redis.Options{Addr: r.Master().Addr()}), Options{Replicas: 1})
	// This client stays on the old master, as a failover client's open connections do.
	s.kind.Sentinel, s.opts.Sentinels, s.opts.Service = true, throughSentinels(t, r, 1).opts.Sentinels, servertest.Service
	acquire(t, s, "before")
	r.FailOver()
	if reply, err := attempt(t, s, "after", claim(long)); !errors.Is(err, errMasterReplaced) && !protocol.Demoted(err) {
		t.Errorf("on the old master, the lock is %s, %v; want %v", reply.State, err, errMasterReplaced)
	}
}

func TestReplicasOptionWithoutReplicas(t *testing.T) {
	t.Parallel()
	addr := serveInTime(t).Addr()
	_, err := newStore(t, addr, Options{Replicas: AllReplicas}).Join(t.Context(), "x", claim(long))
	tooFew(t, "all of none", err)
	if !strings.Contains(err.Error(), "no replica") {
		t.Errorf("says %v", err)
	}
	_, err = newStore(t, addr, Options{Replicas: 1}).Join(t.Context(), "y", claim(long))
	tooFew(t, "one of none", err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	s := newStore(t, addr, Options{Replicas: 1})
	wait, err := s.prepareWrite(ctx, s.client, "lock:z", protocol.Grant)
	if err != nil {
		t.Fatal(err)
	}
	pipe := s.client.Pipeline()
	wait.Add(ctx, pipe, s.client)
	if ms := pipe.Cmds()[0].Args()[2].(int64); ms > 75 {
		t.Errorf("with 100 ms the server waits for %d ms", ms)
	}
	if _, err = s.Join(ctx, "z", claim(long)); err == nil {
		t.Error("one of none has it")
	}
}

func TestReplicaOptionsAreValidated(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	defer client.Close()
	for _, o := range []Options{{Replicas: -3}, {Service: "locks"}, {Service: "locks", Sentinels: make([]*redis.SentinelClient, 1)}} {
		if _, err := New(client, o); err == nil {
			t.Errorf("%+v was taken", o)
		}
	}
	if _, err := NewPlain(client, Options{Replicas: 1}); err == nil {
		t.Error("NewPlain accepted Replicas")
	}
}

func tooFew(t *testing.T, what string, err error) {
	t.Helper()
	var few *TooFewReplicasError
	var f *driver.Fault
	if !errors.As(err, &few) || !errors.As(err, &f) || f.Kind != driver.Unavailable {
		t.Errorf("%s: %v, want TooFewReplicasError", what, err)
	}
}

// A Sentinel that announces host names can list one replica by both its name and its address.
func TestReplicaWithTwoNamesCountsOnce(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{Sentinels: 1, DownAfter: long})
	r.Tell(r.Sentinels[0], "SENTINEL", "CONFIG", "SET", "resolve-hostnames", "yes")
	r.Tell(r.Sentinels[0], "SENTINEL", "CONFIG", "SET", "announce-hostnames", "yes")
	r.Tell(r.Sentinels[0], "SENTINEL", "DEBUG", "INFO-PERIOD", "100")
	const alias = "127.1" // localhost can resolve to ::1, where the replica does not listen
	r.Tell(r.Nodes[1], "CONFIG", "SET", "replica-announce-ip", alias)
	r.Tell(r.Nodes[1], "CLIENT", "KILL", "TYPE", "master")
	sentinel := redis.NewSentinelClient(&redis.Options{Addr: r.Sentinels[0].Addr(), ReadTimeout: long})
	defer sentinel.Close()
	eventually(t, "the sentinel to identify three replicas", func() bool {
		identified := 0
		for _, about := range sentinel.Replicas(t.Context(), servertest.Service).Val() {
			if about["runid"] != "" {
				identified++
			}
		}
		return identified == 3
	})
	known := func() int {
		return countReplicas(querySentinel(t.Context(), sentinel, servertest.Service).listedReplicas)
	}
	if n := known(); n != 2 {
		t.Errorf("%d replicas are known, want 2", n)
	}

	// A restarted sentinel knows no run ID of a replica that is down.
	r.Nodes[1].Kill()
	r.Nodes[2].Kill()
	r.Sentinels[0].Restart()
	if n := known(); n < 2 {
		t.Errorf("with both replicas down, %d are known, want at least 2", n)
	}
}
