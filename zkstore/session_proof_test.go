//go:build proof

package zkstore

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

const proofTick = 500 * time.Millisecond

var rounds = flag.Int("rounds", 1, "number of times to inject each fault")

// One of three servers fails while a holder renews. Whatever happens to its session, the next
// process must not acquire the lock before the last lease has ended.
func TestNoTwoHoldersWhileServersFail(t *testing.T) {
	const session = 2 * time.Second
	for _, fault := range []struct {
		name      string
		syncLimit int // ticks for which followers wait for the leader
		lasts     time.Duration
		inject    func(z *servertest.ZooKeeperEnsemble, leader, follower int, lasts time.Duration)
	}{
		{"the leader is frozen for less than syncLimit", 20, 4 * time.Second, freezeLeader},
		{"the leader is frozen for longer", 5, 5 * time.Second, freezeLeader},
		{"the holder's server is killed", 5, 2 * time.Second, func(z *servertest.ZooKeeperEnsemble, _, follower int, lasts time.Duration) {
			z.Kill(follower)
			time.Sleep(lasts)
			z.Restart(follower)
		}},
	} {
		t.Run(fault.name, func(t *testing.T) {
			least := time.Hour
			for range *rounds {
				z := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Servers: 3, Tick: proofTick, Lines: []string{fmt.Sprint("syncLimit=", fault.syncLimit)}})
				leader := z.Leader()
				follower := (leader + 1) % 3
				o := Options{Session: session, Tick: proofTick}
				a := newStore(t, []string{z.Addr(follower)}, o)
				ctx, stop := context.WithCancel(t.Context())
				lost := make(chan lease.Instant, 1) // the end of the holder's last lease
				mine := claim(session - 2*proofTick)
				held := mustJoin(t, a, mine, lease.Held)
				go func() { lost <- keepRenewing(ctx, a, mine, held) }()
				fault.inject(z, leader, follower, fault.lasts)
				time.AfterFunc(session, stop)
				// Use a new process: one that was already waiting would lose its session too.
				b, next := newStore(t, []string{z.Addr((leader + 2) % 3)}, o), claim(session-2*proofTick)
				for st := (lease.Standing{}); st.State != lease.Held; {
					if st.State == lease.Waiting {
						st, _ = b.Wait(testContext(t), "n", next.ID, st.Rev)
					} else {
						st, _ = b.Join(testContext(t), "n", next)
					}
				}
				began := elapsed.Now()
				stop()
				margin := began.Sub(<-lost)
				if least = min(least, margin); margin < 0 {
					t.Errorf("two holders for %v", -margin)
				}
			}
			t.Logf("%d rounds; the smallest gap between holders was %v", *rounds, least)
		})
	}
}

func freezeLeader(z *servertest.ZooKeeperEnsemble, leader, _ int, lasts time.Duration) {
	z.Freeze(leader)
	time.Sleep(lasts)
	z.Thaw(leader)
}

// keepRenewing renews until ctx ends or the lock is lost, and returns the end of the last lease.
func keepRenewing(ctx context.Context, s *Store, c lease.Claim, held lease.Standing) lease.Instant {
	until := held.Asked.Add(held.Lease)
	for elapsed.Pause(ctx, 50*time.Millisecond) {
		call, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		out := renew(call, s, c, held)
		cancel()
		if out.State == lease.Held {
			until = max(until, out.Asked.Add(out.Lease))
		} else if out.Err == nil {
			break
		}
	}
	return until
}
