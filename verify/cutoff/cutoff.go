//go:build unix

// Package cutoff partitions a lock holder from its Redis server and measures how long before the
// next acquisition its context is canceled. A relay injects the fault; the server and the other
// client stay healthy.
//
// When the other client acquires the lock, the first holder's Valid must return false, regardless
// of scheduling. The margin is the time from when a goroutine observes the cancellation to that
// acquisition. It consists of the drift allowance (1% of the TTL plus 2 ms) and the time a waiter
// takes to notice the expiry.
//
// The package also tests Unlock and Close on a server that has stopped responding.
package cutoff

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/quantile"
)

// Config configures a run.
type Config struct {
	Rounds int
	Lanes  int           // concurrent rounds, each with its own relay and lock name
	TTL    time.Duration // minimum TTL; the maximum is 5/3 of it
	Seed   uint64

	wrap func(driver.Store) driver.Store // if set, injects a bug
}

// Result is the outcome of a run.
type Result struct {
	Margins quantile.Spread // from cancellation to the next acquisition; may be negative on a busy machine
	Faults  []string
}

// Run runs the rounds. An error means that a round could not be completed. Violations are reported
// in the Result.
func Run(ctx context.Context, cfg Config) (Result, error) {
	server, err := servertest.StartRedis(ctx, servertest.RedisConfig{})
	if err != nil {
		return Result{}, err
	}
	defer server.Close()
	client.Silence()

	var mu sync.Mutex
	var margins []time.Duration
	var result Result
	var errs []error
	var work sync.WaitGroup
	for i := range cfg.Lanes {
		work.Go(func() {
			err := runLane(ctx, server.Addr(), i, cfg, func(round int, margin time.Duration, faults []string) {
				mu.Lock()
				defer mu.Unlock()
				margins = append(margins, margin)
				for _, f := range faults {
					result.Faults = append(result.Faults, fmt.Sprintf("round %d: %s", round, f))
				}
			})
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
	}
	work.Wait()
	result.Margins = quantile.Of(margins)
	return result, errors.Join(errs...)
}

// runLane runs the rounds of one lane and reports each result.
func runLane(ctx context.Context, addr string, number int, cfg Config, report func(round int, margin time.Duration, faults []string)) error {
	l, err := newLane(addr, number, cfg)
	if err != nil {
		return err
	}
	defer l.close()
	for round := number; round < cfg.Rounds; round += cfg.Lanes {
		margin, faults, err := l.round(ctx)
		if err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		report(round, margin, faults)
	}
	return nil
}

// lane is a pair of clients, one of them behind a relay.
type lane struct {
	name    string
	ttl     time.Duration
	random  *rand.Rand
	relay   *relay.Relay
	cut     *client.Client // partitioned holder
	healthy *client.Client // competing client
}

func newLane(addr string, number int, cfg Config) (*lane, error) {
	l := &lane{
		name: fmt.Sprint("lane-", number), ttl: cfg.TTL, random: rand.New(rand.NewPCG(cfg.Seed, uint64(number))),
	}
	var err error
	// On a protocol error the relay closes the connection, which the round detects.
	if l.relay, err = relay.New(addr, func(error) {}); err != nil {
		return nil, err
	}
	if l.cut, err = client.New(l.relay.Addr(), "cut off", cfg.wrap); err != nil {
		return nil, err
	}
	l.healthy, err = client.New(addr, "well", nil)
	return l, err
}

func (l *lane) close() {
	l.relay.Close()
	l.cut.Close()
	l.healthy.Close()
}

// round partitions the holder in one or both directions, either at a random time or during a
// renewal. The other client starts waiting before or after the partition.
func (l *lane) round(ctx context.Context) (margin time.Duration, faults []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*servertest.Patience)
	defer cancel()
	o := redlatch.Options{TTL: l.ttl + l.random.N(l.ttl*2/3)}
	held, err := client.Lock(ctx, l.cut.Locks, l.name, o)
	if err != nil {
		return 0, nil, err
	}
	ended := make(chan time.Time, 1)
	go func() { // exits on Unlock at the latest
		<-held.Context().Done()
		ended <- time.Now()
	}()
	others := make(chan lockResult, 1)
	other := func() {
		held, err := client.Lock(ctx, l.healthy.Locks, l.name, redlatch.Options{TTL: time.Hour}) // long enough to need no renewal
		others <- lockResult{held, err, time.Now()}
	}
	waits := l.random.IntN(2) == 0
	if waits {
		go other()
	}
	way := []relay.Direction{relay.Requests, relay.Replies, relay.Both}[l.random.IntN(3)]
	if err := l.awaitCutTime(ctx, held, o.TTL); err != nil {
		return 0, nil, err
	}
	l.relay.Freeze(way)
	defer l.relay.Thaw()
	if !waits {
		go other()
	}
	g := <-others
	stillValid := held.Valid()
	if g.err != nil {
		l.relay.Thaw()
		return 0, nil, fmt.Errorf("the other client: %w", errors.Join(g.err, client.Unlock(held)))
	}
	if stillValid {
		faults = append(faults, fmt.Sprintf("hold is still valid after another client acquired the lock: TTL %v, frozen %v", o.TTL, way))
	} else {
		margin = g.at.Sub(<-ended) // an invalid hold has a canceled context
	}
	if g.held.Fence() <= held.Fence() {
		faults = append(faults, fmt.Sprintf("fence %d after %d", g.held.Fence(), held.Fence()))
	}
	return margin, append(faults, l.heal(held, g.held)...), nil
}

// lockResult is the result of the other client's Lock call.
type lockResult struct {
	held *redlatch.Held
	err  error
	at   time.Time
}

// awaitCutTime returns at a random point in the lease, or just after the next renewal is sent.
func (l *lane) awaitCutTime(ctx context.Context, held *redlatch.Held, ttl time.Duration) error {
	if l.random.IntN(2) == 0 {
		return client.Pause(ctx, l.random.N(ttl))
	}
	before := l.relay.Requests()["EVALSHA"]
	for l.relay.Requests()["EVALSHA"] == before && held.Valid() {
		if err := client.Pause(ctx, 100*time.Microsecond); err != nil {
			return err
		}
	}
	return nil
}

// heal ends the partition. The old holder's delayed requests must not affect the new holder, and
// its Unlock must report the loss.
func (l *lane) heal(lost, held *redlatch.Held) (faults []string) {
	l.relay.Thaw()
	if err := client.Unlock(lost); !errors.Is(err, redlatch.ErrLost) {
		faults = append(faults, fmt.Sprintf("Unlock of the lost hold = %v, want ErrLost", err))
	}
	if valid, cause := held.Valid(), context.Cause(held.Context()); !valid && !client.Outslept(cause) {
		faults = append(faults, fmt.Sprintf("new holder lost the lock when the partition healed: %v", cause))
	}
	if err := client.Unlock(held); err != nil && !client.Outslept(err) {
		faults = append(faults, fmt.Sprintf("new holder's Unlock: %v", err))
	}
	return faults
}
