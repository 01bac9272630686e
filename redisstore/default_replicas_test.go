//go:build unix

package redisstore

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// expireSurvey makes the next write repeat the survey, as a pause would.
func expireSurvey(s *Store) {
	s.servers.Range(func(_, one any) bool {
		v := &one.(*server).guard.survey
		v.mu.Lock()
		defer v.mu.Unlock()
		v.expires = 1
		return true
	})
}

func replicationOf(t *testing.T, master *servertest.RedisServer) redisinfo.Replication {
	t.Helper()
	return redisinfo.Parse(mustDo(t, master, "INFO", "replication").(string)).Replication()
}

// awaitWorking waits until exactly n replicas have acknowledged the stream.
func awaitWorking(t *testing.T, master *servertest.RedisServer, n int) {
	t.Helper()
	client := clientOf(t, &redis.Options{Addr: master.Addr()})
	eventually(t, "the replicas' acknowledgments", func() bool {
		// WAIT requests acknowledgments. It ends with them, because a frozen clock has no timeouts.
		online := replicationOf(t, master).Online()
		if online == n {
			_, _ = client.Pipelined(t.Context(), func(pipe redis.Pipeliner) error {
				pipe.Set(t.Context(), "stream", 1, time.Hour)
				return pipe.Do(t.Context(), "wait", n, 100).Err()
			})
		}
		return online == n && len(replicationOf(t, master).Working()) == n
	})
}

func serveMaster(t *testing.T, args ...string) *servertest.RedisServer {
	t.Helper()
	return serveInTime(t, append(args, "--repl-diskless-sync-delay", "0", "--repl-timeout", "3600")...)
}

func startReplica(t *testing.T, master *servertest.RedisServer, args ...string) *servertest.RedisServer {
	t.Helper()
	host, port, _ := net.SplitHostPort(master.Addr())
	return servertest.Redis(t, servertest.RedisConfig{Args: append(args, "--replicaof", host, port), WhileLoading: true})
}

// writes acquires, renews and seals a new name with one attempt each, and returns their errors.
func writes(t *testing.T, s *Store, held driver.Ref) map[string]error {
	t.Helper()
	name, c := ownName(), claim(long)
	c.NoWait = true
	r, grantErr := s.operations.Join(t.Context(), s.keys.keys(name, c.ID), protocol.JoinRequest{Claim: c})
	if grantErr == nil && r.State != "held" {
		t.Fatalf("a new name is %s", r.State)
	}
	_, sealErr := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{For: time.Minute})
	return map[string]error{"grant": grantErr, "renewal": s.Renew(t.Context(), []driver.Ref{held})[0].Err, "seal": sealErr}
}

// wantWrites waits until every kind of write is confirmed.
func wantWrites(t *testing.T, s *Store, held driver.Ref) {
	t.Helper()
	var errs map[string]error
	defer func() {
		if t.Failed() {
			t.Logf("the last errors: %v", errs)
		}
	}()
	eventually(t, "writes to be confirmed", func() bool {
		errs = writes(t, s, held)
		return errors.Join(errs["grant"], errs["renewal"], errs["seal"]) == nil
	})
}

// wantUnconfirmed checks that grants and seals fail. It returns the error of a renewal.
func wantUnconfirmed(t *testing.T, s *Store, held driver.Ref, texts ...string) (renewal error) {
	t.Helper()
	errs := writes(t, s, held)
	renewal = errs["renewal"]
	delete(errs, "renewal")
	for kind, err := range errs {
		if err == nil || !driver.Outage(fault(err)) {
			t.Fatalf("%s: error = %v, want an outage", kind, err)
		}
		for _, text := range append(texts, "replicas=0") {
			if !strings.Contains(err.Error(), text) {
				t.Errorf("%s: error = %v, want %q", kind, err, text)
			}
		}
	}
	return renewal
}

// wantOnlyRenewals checks that a silent replica fails grants and seals, but not renewals.
func wantOnlyRenewals(t *testing.T, s *Store, held driver.Ref, texts ...string) {
	t.Helper()
	if wantUnconfirmed(t, s, held, texts...) != nil { // the voters need a few seconds to miss the replica
		eventually(t, "a renewal", func() bool { return s.Renew(t.Context(), []driver.Ref{held})[0].Err == nil })
	}
}

func TestDefaultRuleBehindOneAddress(t *testing.T) {
	t.Parallel()
	type servers = []*servertest.RedisServer
	hang := func(replicas servers) { replicas[0].Stop() }
	for _, c := range []struct {
		name      string
		replicas  int
		options   Options
		args      []string // of the master
		denied    string   // a command
		fault     func(replicas servers)
		confirmed bool
	}{
		{name: "the only replica hangs", replicas: 1, fault: hang},
		{name: "one of two hangs", replicas: 2, fault: hang, confirmed: true},
		{name: "the only replica stops", replicas: 1, fault: func(replicas servers) { replicas[0].Kill() }, confirmed: true},
		{name: "NoReplicas", replicas: 1, options: Options{Replicas: NoReplicas}, fault: hang, confirmed: true},
		{name: "WAIT is unknown", replicas: 1, args: []string{"--rename-command", "WAIT", ""}, fault: hang, confirmed: true},
		{name: "WAIT is denied", replicas: 1, denied: "wait", fault: hang, confirmed: true},
		{name: "INFO is denied", replicas: 1, denied: "info", fault: hang, confirmed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			master := serveMaster(t, c.args...)
			var replicas servers
			for range c.replicas {
				replicas = append(replicas, startReplica(t, master))
			}
			awaitWorking(t, master, c.replicas)
			s := newStore(t, master.Addr(), c.options)
			if c.denied != "" {
				s = as(t, master, "user", "~*", "&*", "+@all", "-"+c.denied)
			}
			held := acquire(t, s, "held")
			c.fault(replicas)
			if c.confirmed {
				wantWrites(t, s, held)
				return
			}
			if err := wantUnconfirmed(t, s, held, replicas[0].Addr()); err != nil {
				t.Errorf("renewal: %v", err)
			}
			if st := leave(t, s, "held", held.Token.ID); st.State != lease.Held {
				t.Errorf("a release found the lock %v", st.State)
			}
		})
	}
}

func TestDefaultRuleAddsNoRoundTripWithoutReplicas(t *testing.T) {
	t.Parallel()
	s := withoutIndex(newStore(t, serve(t).Addr(), Options{Poll: true}))
	leave(t, s, "warm", acquire(t, s, "warm").Token.ID)
	var trips, waits atomic.Int64
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		trips.Add(1)
		for _, cmd := range cmds {
			if cmd.Name() == "wait" {
				waits.Add(1)
			}
		}
		return send()
	}})
	expireSurvey(s)
	leave(t, s, "x", acquire(t, s, "x").Token.ID)
	if trips.Load() != 2 || waits.Load() != 0 {
		t.Errorf("a lock took %d round trips with %d calls of WAIT, want 2 and 0", trips.Load(), waits.Load())
	}
}

// The first write that sees a replica must wait for it too.
func TestNewReplicaIsNoticed(t *testing.T) {
	t.Parallel()
	master := serveMaster(t)
	running := newStore(t, master.Addr(), Options{})
	held := acquire(t, running, "held")
	replica := startReplica(t, master)
	awaitWorking(t, master, 1)
	replica.Stop()
	expireSurvey(running)
	wantOnlyRenewals(t, running, held)

	if _, err := attempt(t, newStore(t, master.Addr(), Options{}), "new", claim(long)); !isUnconfirmed(err) {
		t.Errorf("the first grant of a new Store = %v, want no confirmation", err)
	}
}

// Unlike a release, a break is not repeated by its caller.
func TestBreakIsRepeatedUntilItIsConfirmed(t *testing.T) {
	t.Parallel()
	servertest.RetryIfSlow(t, lease.CallTimeout/2, func() error {
		master := serveMaster(t)
		s := newStore(t, master.Addr(), Options{})
		id := acquire(t, s, "held").Token.ID
		startReplica(t, master)
		awaitWorking(t, master, 1)
		expireSurvey(s)

		st, err := s.Leave(t.Context(), "held", id, 0, lease.Seal{By: "operator", Victim: id})
		if err == nil && st.State != lease.Held {
			t.Errorf("the break found the state %v, want %v", st.State, lease.Held)
		}
		return err
	})
}

func TestReplicaThatLoadsItsFirstCopyIsNotAwaited(t *testing.T) {
	t.Parallel()
	master := serveMaster(t, "--rdbcompression", "no")
	mustDo(t, master, "EVAL", "for i = 1, 1000 do redis.call('SET', i, 'x', 'EX', 3600) end", "0")
	startReplica(t, master, "--key-load-delay", "1000000")
	eventually(t, "the copy to be sent", func() bool { return replicationOf(t, master).Online() == 1 })

	s := newStore(t, master.Addr(), Options{})
	for kind, err := range writes(t, s, acquire(t, s, "held")) {
		if err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
	if calls := master.CommandStats()["wait"]; calls != 0 {
		t.Errorf("WAIT was called %d times", calls)
	}
}

func TestHandoffWaitsForAReplica(t *testing.T) {
	t.Parallel()
	master := serveMaster(t)
	replica := startReplica(t, master)
	awaitWorking(t, master, 1)
	s := newStore(t, master.Addr(), Options{})
	held, waiter := acquire(t, s, "x"), claim(long)
	st := join(t, s, "x", waiter, lease.Waiting)
	replica.Stop()
	leave(t, s, "x", held.Token.ID)
	if got, err := s.Wait(t.Context(), "x", waiter.ID, st.Rev); !isUnconfirmed(err) {
		t.Errorf("Wait = %v, %v; want no confirmation", got.State, err)
	}
}

func TestHandoffWaitsForAReplicaThatIsNewerThanTheClaim(t *testing.T) {
	t.Parallel()
	master := serveMaster(t)
	s := newStore(t, master.Addr(), Options{})
	held, waiter := acquire(t, s, "x"), claim(long)
	st := join(t, s, "x", waiter, lease.Waiting)
	_, _, expires := s.serverOf(nil).guard.survey.state()
	replica := startReplica(t, master)
	awaitWorking(t, master, 1)
	eventually(t, "the end of the survey", func() bool { return elapsed.Now() > expires })
	replica.Stop()
	leave(t, s, "x", held.Token.ID)
	if got, err := s.Wait(t.Context(), "x", waiter.ID, st.Rev); !isUnconfirmed(err) {
		t.Errorf("Wait = %v, %v; want no confirmation", got.State, err)
	}
}

// After a failover, the subscription can still be on the old master, although the new one has no replica.
func TestHandoffThroughSentinelsIsAlwaysConfirmed(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	r.Nodes[1].Kill()
	awaitWorking(t, r.Nodes[0], 0)
	s := throughSentinels(t, r, 1)
	held, waiter := acquire(t, s, "x"), claim(long)
	st := join(t, s, "x", waiter, lease.Waiting)
	leave(t, s, "x", held.Token.ID)
	got, err := s.Wait(t.Context(), "x", waiter.ID, st.Rev)
	if err != nil || got.State != lease.Held {
		t.Fatalf("Wait = %v, %v; want the lock", got.State, err)
	}
	if got.Asked == st.Asked {
		t.Error("the lock was granted without a new request")
	}
}

// throughSentinels returns a Store over a failover client. It may ask the first listed Sentinels.
func throughSentinels(t *testing.T, r *servertest.Replicated, listed int) *Store {
	t.Helper()
	var o Options
	for _, addr := range r.SentinelAddrs()[:listed] {
		sentinel := redis.NewSentinelClient(patient(&redis.Options{Addr: addr}))
		t.Cleanup(func() { _ = sentinel.Close() })
		o.Sentinels, o.Service = append(o.Sentinels, sentinel), servertest.Service
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: servertest.Service, SentinelAddrs: r.SentinelAddrs()[:1], DialTimeout: servertest.Patience, ReadTimeout: servertest.Patience,
	})
	t.Cleanup(func() { _ = client.Close() })
	return storeOver(t, client, o)
}

// watchedBySentinels starts servers whose Sentinels report no failure by themselves.
func watchedBySentinels(t *testing.T, replicas, sentinels int) *servertest.Replicated {
	t.Helper()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{
		Replicas: replicas, Sentinels: sentinels, DownAfter: time.Hour, Redis: servertest.RedisConfig{Args: []string{"--repl-timeout", "3600"}},
	})
	awaitWorking(t, r.Master(), replicas)
	return r
}

// A client that may not subscribe keeps its connections to the old master.
func TestReplacedMasterConfirmsNothing(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	mustDo(t, r.Sentinels[0], "ACL", "SETUSER", "default", "-subscribe")
	s := throughSentinels(t, r, 1)
	held := acquire(t, s, "held")
	r.FailOver()

	var name string
	eventually(t, "a lock", func() bool {
		name = ownName()
		_, err := s.Join(t.Context(), name, claim(long))
		return err == nil
	})
	if mustDo(t, r.Master(), "GET", "lock:"+name) == nil {
		t.Error("the new master lacks a lock that was granted after the failover")
	}
	mustRenew(t, s, held, lease.Held)
}

func TestSentinelExcusesAReplicaOnlyAfterItHasFailed(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	s := throughSentinels(t, r, 1)
	held := acquire(t, s, "held")
	r.Nodes[1].Stop()
	wantOnlyRenewals(t, s, held, r.Nodes[1].Addr())

	mustDo(t, r.Sentinels[0], "SENTINEL", "SET", servertest.Service, "down-after-milliseconds", "2000")
	wantWrites(t, s, held)
}

// moveDeparture changes the time at which the Store saw a replica leave.
func moveDeparture(s *Store, d time.Duration) {
	survey := &s.serverOf(nil).guard.survey
	survey.mu.Lock()
	defer survey.mu.Unlock()

	survey.master.leftAt = survey.master.leftAt.Add(d)
}

// pauseForDeparture stops the only replica. The pause that follows outlasts a slow test.
func pauseForDeparture(t *testing.T, r *servertest.Replicated, s *Store) {
	t.Helper()
	r.Nodes[1].Kill()
	awaitWorking(t, r.Nodes[0], 0)
	if err := s.serverOf(nil).guard.survey.read(t.Context(), s.client); err != nil {
		t.Fatal(err)
	}
	moveDeparture(s, time.Hour)
}

// A short lease has no time for a second attempt, whose dial may reach the Sentinel that hangs.
func TestMissingSentinelPausesGrantsButNotRenewals(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 2)
	s := throughSentinels(t, r, 1)
	held := acquire(t, s, "held")
	pauseForDeparture(t, r, s)

	mustRenew(t, s, held, lease.Held)
	if errs := writes(t, s, held); !isUnconfirmed(errs["grant"]) || !isUnconfirmed(errs["seal"]) {
		t.Errorf("during the pause: %v; want only the renewal to be confirmed", errs)
	}
}

func TestHiddenSentinelsPauseGrantsButNotRenewals(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	s := throughSentinels(t, r, 0)
	held := acquire(t, s, "held")
	pauseForDeparture(t, r, s)

	errs := writes(t, s, held)
	if !isUnconfirmed(errs["grant"]) || !isUnconfirmed(errs["seal"]) || errs["renewal"] != nil {
		t.Errorf("during the pause: %v; want only the renewal to be confirmed", errs)
	}
	moveDeparture(s, -time.Hour-demotionDelay)
	wantWrites(t, s, held)
}

func TestClusterClientThatRewritesKeysIsRefused(t *testing.T) {
	t.Parallel()
	s := clusterStore(t, sharedCluster(t), Options{})
	if err := s.checkKeysAreUnchanged(t.Context(), "lock:x"); err != nil {
		t.Errorf("without a hook: %v", err)
	}
	s = clusterStore(t, sharedCluster(t), Options{})
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		if args := cmds[0].Args(); args[0] == "eval" {
			args[3] = "app:" + args[3].(string)
		}
		return send()
	}})
	if err := s.checkKeysAreUnchanged(t.Context(), "lock:x"); err == nil || kindOfFault(err) != driver.Refused {
		t.Errorf("with a hook: %v, want a refusal", err)
	}
}

// A restarted master has no replica yet. Each WAIT would take a second, so others would acquire the lock.
func TestRestoreDoesNotWaitForTheReplicaOfAnEarlierRun(t *testing.T) {
	t.Parallel()
	for name, notice := range map[string]func(*Store){
		"after a query":             func(s *Store) { _ = s.identity.query(t.Context()) },
		"after a failed connection": func(s *Store) { s.identity.disconnected.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			master := serveMaster(t)
			replica := startReplica(t, master)
			awaitWorking(t, master, 1)
			s := newStore(t, master.Addr(), Options{})
			held := acquire(t, s, "held")
			replica.Kill()
			master.Restart()

			notice(s)
			mustRenew(t, s, held, lease.Gone)
			if waits := master.CommandStats()["wait"]; waits > 0 {
				t.Errorf("the renewal sent WAIT %d times", waits)
			}
		})
	}
}
