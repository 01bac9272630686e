// Package drivertest is the specification of [driver.Store] in code. Every store runs
// it, on a real service:
//
//	func TestConformance(t *testing.T) {
//		drivertest.Run(t, "redisstore", func(t *testing.T) func() driver.Store {
//			server := servertest.Redis(t)
//			return func() driver.Store { return redisstore.New(client(t, server), redisstore.Options{}) }
//		})
//	}
//
// A store in memory uses [RunInBubble], where leases end in no time.
//
// A store has no say in what is asked of it but through its Features, which stand in a
// table here: what a store cannot do it refuses, and that is tested instead.
//
// No subject judges the speed of the machine or of the service. A hold that must live has a
// lease of minutes. Where a lease is to end, its subject knows when it was sent: if the machine
// stood still for longer than that, the subject is played again with a longer one. So is one that
// finds something wrong while the machine or the service stood still for seconds, up to three times.
//
// A store that wraps another one also runs [CheckWrapper].
//
// For tests of what lies above stores there is [Faulty].
package drivertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// Run holds a store against the specification.
//
// name is the store's line in the table of features. service is called once, with the
// outer test; it starts the service and returns a function that opens one more client
// process's view of it, which is called often and from several goroutines. Run closes
// the Stores, service cleans up the rest with t.Cleanup. The service may have other
// users: every test uses names of its own.
//
// The environment variable DRIVERTEST_SEED repeats the random parts of a run.
func Run(t *testing.T, name string, service func(t *testing.T) func() driver.Store) {
	open := service(t)
	run(t, name, open, func(t *testing.T, play func(T, func() driver.Store)) {
		playAwake(t, func(t T) { play(t, open) })
	})
}

// RunInBubble is Run for a store that needs no process and no network: each subject plays in a
// bubble of testing/synctest, where waiting takes no time and a busy machine changes nothing.
// service is called in each bubble, and once outside; what it starts must end when the Stores
// are closed.
func RunInBubble(t *testing.T, name string, service func(t *testing.T) func() driver.Store) {
	run(t, name, service(t), func(t *testing.T, play func(T, func() driver.Store)) {
		synctest.Test(t, func(t *testing.T) { play(t, service(t)) })
	})
}

// run plays each subject as within does, which is given the function that plays it.
func run(t *testing.T, name string, open func() driver.Store, within func(t *testing.T, play func(T, func() driver.Store))) {
	store := open()
	features := store.Features()
	if err := store.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	t.Run("features/are those of the table", func(t *testing.T) { checkTable(t, name, features) })
	seed := newSeed(t)
	for _, s := range subjects(features) {
		t.Run(s.file+"/"+s.says, func(t *testing.T) {
			t.Parallel()
			within(t, func(t T, open func() driver.Store) { s.play(newWorld(t, open, features, seed)) })
		})
	}
}

func newSeed(t *testing.T) uint64 {
	text := os.Getenv("DRIVERTEST_SEED")
	if text == "" {
		return rand.Uint64()
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("DRIVERTEST_SEED: %v", err)
	}
	return seed
}

// T is what a subject needs of a *testing.T. It is that narrow so that this package's
// own tests can stand in for it and see that a broken store fails.
type T interface {
	Helper()
	Cleanup(f func())
	Context() context.Context
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// subject is one thing that is said about stores.
type subject struct {
	file  string
	says  string // a sentence
	play  func(w *world)
	needs func(f driver.Features) bool // nil: every store
}

// subjects returns those that apply.
func subjects(f driver.Features) []subject {
	all := slices.Concat(queueSubjects, waitSubjects, expirySubjects, fenceSubjects, sealSubjects,
		cancelSubjects, shareSubjects, inspectSubjects, faultSubjects, modelSubjects)
	return slices.DeleteFunc(all, func(s subject) bool { return s.needs != nil && !s.needs(f) })
}

func has(modes ...lease.Mode) func(driver.Features) bool {
	return func(f driver.Features) bool {
		return !slices.ContainsFunc(modes, func(m lease.Mode) bool { return !slices.Contains(f.Modes, m) })
	}
}

func lacks(mode lease.Mode) func(driver.Features) bool {
	return func(f driver.Features) bool { return !slices.Contains(f.Modes, mode) }
}

func seals(f driver.Features) bool  { return f.Seal }
func queues(f driver.Features) bool { return f.FIFO }

const (
	// long outlasts every test, also on a machine that stands still for minutes.
	long = 10 * time.Minute

	// short is a lease that a test sees end, where the store grants one that short: see [world.short].
	short = 400 * time.Millisecond

	// patience is how long a test waits for what should happen at once. Only a hang reaches it.
	patience = time.Minute
)

// world is one subject's own: its names, its processes, its dice.
type world struct {
	T
	features driver.Features
	seed     uint64
	rand     *rand.Rand
	open     func() driver.Store
	tag      string // in every name of this world

	// short is a lease that a test sees end. No test needs it alive: see [world.outlast].
	short time.Duration

	took func(time.Duration) // is told how long a call has taken
}

func newWorld(t T, open func() driver.Store, f driver.Features, seed uint64) *world {
	w := &world{
		T: t, features: f, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), open: open,
		tag: lease.NewID()[:8], short: max(short, f.MinTTL), took: func(time.Duration) {},
	}
	if s, ok := t.(*stage); ok {
		w.took = s.took
	}
	return w
}

func (w *world) Errorf(format string, args ...any) {
	w.Helper()
	w.T.Errorf("%s (seed %d)", fmt.Sprintf(format, args...), w.seed)
}

func (w *world) Fatalf(format string, args ...any) {
	w.Helper()
	w.T.Fatalf("%s (seed %d)", fmt.Sprintf(format, args...), w.seed)
}

// name is the lock's that most subjects are about.
func (w *world) name() string { return "test/" + w.tag }

// claim is a new claim. The IDs are no part of what a seed repeats: a service may
// remember those of the run before.
func (w *world) claim(changes ...func(c *lease.Claim)) lease.Claim {
	c := lease.Claim{ID: lease.NewID(), TTL: long, Owner: lease.Owner{Name: "drivertest", PID: 42}}
	for _, change := range changes {
		change(&c)
	}
	return c
}

func ttl(d time.Duration) func(*lease.Claim) { return func(c *lease.Claim) { c.TTL = d } }
func noWait(c *lease.Claim)                  { c.NoWait = true }
func sealFail(c *lease.Claim)                { c.OnSeal = lease.SealFail }
func shared(c *lease.Claim)                  { c.Mode = lease.Shared }
func permits(need, slots int) func(*lease.Claim) {
	return func(c *lease.Claim) { c.Mode, c.Need, c.Slots = lease.Permit, need, slots }
}

// outlast plays f, which sees a lease of that length end. f reports false if the machine stood
// still for the whole lease, so that nothing was seen: then it is played again with twice the
// length, on other names.
func (w *world) outlast(lasting time.Duration, f func(lasting time.Duration) (seen bool)) {
	for !f(lasting) {
		lasting *= 2
		w.tag = lease.NewID()[:8]
	}
}

// eventually looks until f is content, and fails with what f last found wrong.
func (w *world) eventually(f func() error) {
	w.Helper()
	deadline := time.Now().Add(patience)
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			w.Fatalf("after %v still: %v", patience, err)
		}
		pause(w.Context(), 5*time.Millisecond)
	}
}

// pause is the time between two looks.
func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// all runs the functions at once and returns when they have.
func all(fs ...func()) {
	done := make(chan struct{}, len(fs))
	for _, f := range fs {
		go func() {
			defer func() { done <- struct{}{} }() // also after a Fatalf in it
			f()
		}()
	}
	for range fs {
		<-done
	}
}
