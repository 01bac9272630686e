//go:build unix && proof

package redisstore

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// partitionable starts a master with one replica, which each of three Sentinels knows to be working.
func partitionable(t *testing.T) *servertest.Replicated {
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{
		Replicas: 1, DownAfter: 3 * time.Second, Redis: servertest.RedisConfig{Partitionable: true},
	})
	awaitWorking(t, r.Master(), 1)
	for _, sentinel := range storeVia(t, r.SentinelAddrs()...).opts.Sentinels {
		eventually(t, "the Sentinel to count the replica", func() bool {
			return querySentinel(t.Context(), sentinel, servertest.Service).replicas == 1
		})
	}
	return r
}

// storeVia dials through the first Sentinel and asks all of them.
func storeVia(t *testing.T, addrs ...string) *Store {
	o := Options{Service: servertest.Service}
	for _, addr := range addrs {
		sentinel := redis.NewSentinelClient(&redis.Options{Addr: addr, ReadTimeout: time.Second, MaxRetries: -1})
		t.Cleanup(func() { _ = sentinel.Close() })
		o.Sentinels = append(o.Sentinels, sentinel)
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: addrs[:1]})
	t.Cleanup(func() { _ = client.Close() })
	return storeOver(t, client, o)
}

// isolate cuts off the master and the last Sentinel. The other Sentinels also block the hosts alsoFrom.
func isolate(r *servertest.Replicated, master, replica *servertest.RedisServer, alsoFrom ...string) {
	for _, s := range []*servertest.RedisServer{master, r.Sentinels[2]} {
		s.BlockFrom(replica.Host(), r.Sentinels[0].Host(), r.Sentinels[1].Host())
	}
	replica.BlockFrom(master.Host(), r.Sentinels[2].Host())
	for _, s := range r.Sentinels[:2] {
		s.BlockFrom(append(alsoFrom, master.Host(), r.Sentinels[2].Host())...)
	}
}

// grants reports whether the Store acquires the name within the limit.
func grants(t *testing.T, s *Store, name string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	c := claim(long)
	c.NoWait = true
	st, err := s.Join(ctx, name, c)
	return err == nil && st.State == lease.Held
}

// awaitPromotion returns a Store that uses the majority, after it has promoted the replica.
func awaitPromotion(t *testing.T, r *servertest.Replicated, replica *servertest.RedisServer) *Store {
	eventually(t, "the promotion", func() bool { return r.Master() == replica })
	for _, sentinel := range storeVia(t, r.Sentinels[0].DirectAddr(), r.Sentinels[1].DirectAddr()).opts.Sentinels {
		eventually(t, "the Sentinel to name the new master", func() bool {
			return sentinel.Master(t.Context(), servertest.Service).Val()["runid"] == replica.Info("server")["run_id"]
		})
	}
	s := storeVia(t, r.Sentinels[0].DirectAddr(), r.Sentinels[1].DirectAddr())
	eventually(t, "a lock on the new master", func() bool { return grants(t, s, ownName(), servertest.Patience) })
	return s
}

// skipPause ends the pause that a Store observes after it has first seen a master.
func skipPause(s *Store) {
	survey := &s.serverOf(nil).guard.survey
	survey.mu.Lock()
	defer survey.mu.Unlock()

	survey.master.seenAt = survey.master.seenAt.Add(-promotionDelay)
}

// For 10 s after it has demoted a master, Sentinel reports that the link of that replica is not ok.
func TestSentinelExcusesNoReplicaThatHasJustReturned(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	replica := r.FailOver() // the former master
	r.Moved(replica)
	master := r.Master()
	eventually(t, "Sentinel to demote the former master", func() bool { return replicationOf(t, replica).IsReplica })
	awaitWorking(t, master, 1)
	s := storeVia(t, r.Sentinels[2].Addr(), r.Sentinels[0].Addr(), r.Sentinels[1].Addr())
	acquire(t, s, "before")
	skipPause(s)
	isolate(r, master, replica, servertest.ClientHost)
	if grants(t, s, "x", 4*time.Second) {
		t.Error("the master in the minority granted a lock")
	}
}

// After a partition, a Sentinel can reach the others before it learns of their failover.
func TestSentinelThatMissedAFailoverExcusesNoReplica(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	master, replica := r.Nodes[0], r.Nodes[1]
	s := storeVia(t, r.Sentinels[2].Addr(), r.Sentinels[0].Addr(), r.Sentinels[1].Addr())
	acquire(t, s, "before")
	isolate(r, master, replica, servertest.ClientHost)
	other := awaitPromotion(t, r, replica)
	acquire(t, other, "x")
	// The isolated Sentinel's own connections recover first.
	for _, sentinel := range r.Sentinels[:2] {
		sentinel.Unblock()
		sentinel.BlockFrom(servertest.ClientHost)
	}
	if grants(t, s, "x", 3*time.Second) {
		t.Error("the lock has two holders")
	}
}

// A report on the new master can be older than the restart of the former one.
func TestRestartedFormerMasterGrantsNothing(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	master, replica := r.Nodes[0], r.Nodes[1]
	isolate(r, master, replica)
	other := awaitPromotion(t, r, replica)
	acquire(t, other, "x")
	master.Kill()
	master.Restart()
	s := storeVia(t, r.Sentinels[2].Addr(), r.Sentinels[0].Addr(), r.Sentinels[1].Addr())
	if grants(t, s, "x", 3*time.Second) {
		t.Error("the lock has two holders")
	}
}

// go-redis closes its connections to a former master once. A dial that is in progress then survives.
func TestSurvivingConnectionToAFormerMasterGrantsNothing(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 3)
	former := r.Nodes[0]
	var delayNext atomic.Bool
	dialing, resume := make(chan struct{}), make(chan struct{})
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: servertest.Service, SentinelAddrs: r.SentinelAddrs(), DialTimeout: servertest.Patience,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == former.Addr() && delayNext.CompareAndSwap(true, false) {
				close(dialing)
				<-resume
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	})
	t.Cleanup(func() { _ = client.Close() })
	s := storeOver(t, client, throughSentinels(t, r, 3).opts)
	delayNext.Store(true)
	pinged := make(chan error)
	go func() { pinged <- client.Ping(t.Context()).Err() }()
	<-dialing
	r.Moved(r.FailOver())
	acquire(t, s, "x")
	close(resume)
	if err := <-pinged; err != nil {
		t.Fatal(err)
	}
	if grants(t, s, "x", 2*time.Second) {
		t.Error("the lock has two holders")
	}
}

// misleadLastSentinel breaks only the connection between the last Sentinel and the replica.
func misleadLastSentinel(t *testing.T, r *servertest.Replicated) {
	r.Nodes[1].BlockFrom(r.Sentinels[2].Host())
	sentinel := storeVia(t, r.Sentinels[2].Addr()).opts.Sentinels[0]
	eventually(t, "the Sentinel to report the replica as failed", func() bool {
		return querySentinel(t.Context(), sentinel, servertest.Service).replicasFailed
	})
}

// One Sentinel can report a healthy replica as failed.
func TestOneSentinelExcusesNoReplicaThatTheOthersReach(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	master, replica := r.Nodes[0], r.Nodes[1]
	s := storeVia(t, r.SentinelAddrs()...)
	acquire(t, s, "before")
	misleadLastSentinel(t, r)

	// The replica misses one acknowledgment, and then works again.
	master.BlockFrom(replica.Host())
	grants(t, s, "during the stall", 3*time.Second)
	master.Unblock()
	recovered := time.Now()
	eventually(t, "the replica to work for longer than an opinion lasts", func() bool {
		acquire(t, s, ownName())
		return time.Since(recovered) > 3*approvalLife
	})

	isolate(r, master, replica)
	if grants(t, s, "x", 2*time.Second) {
		t.Error("the master in the minority granted a lock")
	}
}

// A Sentinel that reported a healthy replica as failed needs time to notice that it is in a minority.
func TestSentinelThatWasJustCutOffExcusesNoReplica(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	master, replica := r.Nodes[0], r.Nodes[1]
	s := storeVia(t, r.Sentinels[2].Addr(), r.Sentinels[0].Addr(), r.Sentinels[1].Addr())
	acquire(t, s, "before")
	misleadLastSentinel(t, r)
	acquire(t, s, "acknowledged")

	isolate(r, master, replica, servertest.ClientHost)
	if grants(t, s, "x", 4*time.Second) {
		t.Error("the master in the minority granted a lock")
	}
}

// After a failover, a Sentinel lacks the run ID of its master until its next INFO. A process that
// connected during that failover has seen no replica leave.
func TestNewProcessOnAFormerMasterGrantsNothing(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	mustDo(t, r.Sentinels[0], "SENTINEL", "DEBUG", "INFO-PERIOD", "3600000")
	former := r.FailOver()
	r.Moved(former)
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: servertest.Service, SentinelAddrs: r.SentinelAddrs(), DialTimeout: servertest.Patience,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != r.Sentinels[0].Addr() {
				addr = former.Addr()
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	})
	t.Cleanup(func() { _ = client.Close() })
	current := throughSentinels(t, r, 1)

	if grants(t, storeOver(t, client, current.opts), "x", 3*identificationDelay) {
		t.Error("the former master granted a lock")
	}
	eventually(t, "a lock on the new master", func() bool { return grants(t, current, ownName(), servertest.Patience) })
}
