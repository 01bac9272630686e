//go:build unix

// Package failover interrupts replication, forces a Sentinel failover while locks are held, and
// counts the locks that end up with two holders.
//
// Each round has three holds: one that was replicated, one acquired after replication stopped (if
// the store allows it), and one whose client keeps using the old master, as if partitioned with it.
// Another client then tries to acquire all three on the new master.
//
// Without waiting for replicas, every round produces two holders. This control shows that the
// scenario is a real test of strict mode.
package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// Options configures a run.
type Options struct {
	Rounds int
	Strict bool // wait for all replicas
	Log    func(format string, args ...any)
}

// Summary is the outcome of a run.
type Summary struct {
	Rounds  int           // rounds whose holds were valid when replication stopped
	Refused int           // rounds in which the unreplicated acquisition was rejected
	Doubles int           // locks with two valid holders
	Longest time.Duration // longest overlap, capped at 5 s
}

func (s Summary) String() string {
	return fmt.Sprintf("%d failovers with valid holds; %d unreplicated acquisitions rejected; %d locks had two holders, for at most %v",
		s.Rounds, s.Refused, s.Doubles, s.Longest.Round(time.Millisecond))
}

const (
	ttl    = 3 * time.Second // TTL for clients that use Sentinel
	pinned = 2 * time.Second // TTL for the client that stays on the old master
)

// Run starts the servers and runs the rounds.
func Run(ctx context.Context, o Options) (Summary, error) {
	servers, err := servertest.StartReplicated(ctx, servertest.ReplicatedConfig{})
	if err != nil {
		return Summary{}, err
	}
	defer servers.Close()
	sc := &scenario{Options: o, servers: servers}
	for round := range o.Rounds {
		if err := sc.round(ctx, round); err != nil {
			return sc.sum, fmt.Errorf("round %d: %w", round, err)
		}
	}
	return sc.sum, ctx.Err()
}

type scenario struct {
	Options

	servers *servertest.Replicated
	sum     Summary
}

// party is an independent client with its own connections, store and Locker.
type party struct {
	*redlatch.Locker

	client redis.UniversalClient
}

func (p party) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = p.Close(ctx)
	_ = p.client.Close()
}

func (sc *scenario) party(client redis.UniversalClient) (party, error) {
	o := redisstore.Options{Replicas: redisstore.NoReplicas}
	if sc.Strict {
		o.Replicas = len(sc.servers.Nodes) - 1
	}
	store, err := redisstore.New(client, o)
	if err != nil {
		return party{}, err
	}
	l, err := redlatch.New(store, redlatch.Config{})
	return party{l, client}, err
}

func (sc *scenario) throughSentinels() (party, error) {
	return sc.party(redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: servertest.Service, SentinelAddrs: sc.servers.SentinelAddrs(), MaxRetries: -1, ContextTimeoutEnabled: true,
	}))
}

func (sc *scenario) round(ctx context.Context, round int) error {
	master := sc.servers.Master()
	a, err := sc.throughSentinels()
	if err != nil {
		return err
	}
	defer a.close()
	b, err := sc.throughSentinels()
	if err != nil {
		return err
	}
	defer b.close()
	p, err := sc.party(redis.NewClient(&redis.Options{Addr: master.Addr(), MaxRetries: -1, ContextTimeoutEnabled: true}))
	if err != nil {
		return err
	}
	defer p.close()

	held := make(map[string]*redlatch.Held)
	name := func(s string) string { return fmt.Sprintf("%s-%d", s, round) }
	take := func(from party, s string, ttl time.Duration) error {
		h, err := from.TryLock(ctx, name(s), redlatch.Options{TTL: ttl})
		if err == nil {
			held[name(s)] = h
		}
		return err
	}
	if err := errors.Join(take(a, "kept", ttl), take(p, "pinned", pinned)); err != nil {
		return err
	}
	sc.servers.Copied()
	sc.servers.Cut(master)
	switch err := take(a, "late", ttl); {
	case errors.Is(err, redlatch.ErrUnavailable):
		sc.sum.Refused++
	case err != nil:
		return err
	}
	if !held[name("kept")].Valid() || !held[name("pinned")].Valid() {
		sc.Log("round %d not counted: a hold was lost before the failover", round)
	} else {
		sc.sum.Rounds++
	}
	if round%2 == 0 {
		sc.servers.FailOver() // the old master keeps running
	} else {
		master.Kill()
		sc.servers.Moved(master)
	}
	sc.watch(ctx, b, held)
	for _, h := range held {
		_ = h.Unlock()
	}
	if round%2 == 1 {
		master.Restart()
	}
	sc.servers.Mend()
	return nil
}

// watch tries to acquire each held lock as b and counts those whose first hold is still valid.
func (sc *scenario) watch(ctx context.Context, b party, held map[string]*redlatch.Held) {
	open := make(map[string]bool)
	for name := range held {
		open[name] = true
	}
	for end := time.Now().Add(2 * ttl); time.Now().Before(end) && len(open) > 0 && ctx.Err() == nil; {
		for name := range open {
			mine, err := b.TryLock(ctx, name, redlatch.Options{TTL: ttl})
			if err != nil {
				continue
			}
			delete(open, name)
			theirs := held[name]
			if !theirs.Valid() {
				_ = mine.Unlock()
				continue
			}
			from := time.Now()
			select {
			case <-theirs.Context().Done():
			case <-mine.Context().Done():
			case <-time.After(5 * time.Second):
			}
			sc.sum.Doubles++
			sc.sum.Longest = max(sc.sum.Longest, time.Since(from))
			sc.Log("two holders of %s", name)
			_ = mine.Unlock()
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}
