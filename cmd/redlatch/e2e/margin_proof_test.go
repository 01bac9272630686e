//go:build linux && proof

package e2e

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// To measure, run go test -tags proof ./cmd/redlatch/e2e -run TestMargin -rounds 100 -v.
var rounds = flag.Int("rounds", 2, "how often TestMargin does each of its harms")

// TestMargin measures the lease remaining when the command's last descendant exits, for each way
// that renewal can stop. The margin must not be negative.
func TestMargin(t *testing.T) {
	t.Parallel()
	const ttl, grace = 15 * time.Second, "0.3"
	seed := rand.Uint64()
	harms := []struct {
		what string
		do   func(p *proc, server *servertest.RedisServer)
	}{
		{"redlatch is killed", func(p *proc, _ *servertest.RedisServer) { p.signal(syscall.SIGKILL) }},
		{"redlatch is stopped", func(p *proc, _ *servertest.RedisServer) { p.signal(syscall.SIGSTOP) }},
		{"redlatch is stopped, then killed", func(p *proc, _ *servertest.RedisServer) { p.signal(syscall.SIGSTOP); p.signal(syscall.SIGKILL) }},
		{"Redis is stopped", func(_ *proc, server *servertest.RedisServer) { server.Stop() }},
		{"Redis is killed", func(_ *proc, server *servertest.RedisServer) { server.Kill() }},
	}
	var mu sync.Mutex
	margins := make([][]time.Duration, len(harms))
	next := make(chan int)
	var work sync.WaitGroup
	for range min(2*len(harms), *rounds*len(harms)) {
		work.Go(func() {
			for n := range next {
				m := margin(t, ttl, grace, rand.New(rand.NewPCG(seed, uint64(n))), harms[n%len(harms)].do)
				mu.Lock()
				margins[n%len(harms)] = append(margins[n%len(harms)], m)
				mu.Unlock()
			}
		})
	}
	for n := range *rounds * len(harms) {
		next <- n
	}
	close(next)
	work.Wait()
	for i, m := range margins {
		slices.Sort(m)
		t.Logf("%s: %d rounds, lease %v, grace %s s: least %v, median %v, most %v", harms[i].what, len(m), ttl, grace,
			m[0].Round(time.Millisecond), m[len(m)/2].Round(time.Millisecond), m[len(m)-1].Round(time.Millisecond))
		if m[0] <= 0 {
			t.Errorf("%s: processes outlived the lease by %v (seed %d)", harms[i].what, -m[0], seed)
		}
	}
}

// margin measures one round.
func margin(t *testing.T, ttl time.Duration, grace string, random *rand.Rand, fault func(*proc, *servertest.RedisServer)) time.Duration {
	server := servertest.Redis(t, servertest.RedisConfig{})
	defer server.Close()
	for {
		p, treeScript := startTree(t, server.URL(), "--ttl", ttl.String(), "--grace", grace)
		// Choose a random point between two renewals. This delay is not for synchronization.
		<-time.After(random.N(ttl / 4))
		asked := time.Now()
		left, err := leaseLeft(server)
		if err != nil {
			t.Error(err)
			return 0
		}
		fault(p, server)
		expiry := asked.Add(left)
		// The lease is renewed after a third of its TTL. If a loaded machine may have renewed it
		// before the fault, its expiry is unknown.
		known := left-time.Since(asked) > ttl*7/10
		for len(treeScript.alive()) > 0 {
			if time.Since(expiry) > waitTimeout {
				t.Errorf("%v did not exit", treeScript.alive())
				return -waitTimeout
			}
			time.Sleep(5 * time.Millisecond)
		}
		gone := time.Now()
		_ = p.cmd.Process.Signal(syscall.SIGCONT) // no effect if it is dead
		if known {
			return expiry.Sub(gone)
		}
		t.Log("repeating an inconclusive round")
		p.code()
		server.Kill()
		server.Restart()
	}
}
