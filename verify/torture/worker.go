//go:build unix

package torture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/verify/history"
)

// workerConfigEnv holds a worker's configuration as JSON.
const workerConfigEnv = "REDLATCH_TORTURE_ORDERS"

// WorkerConfig configures a worker process.
type WorkerConfig struct {
	Place      Place
	Dir        string
	Process    string
	Names      []string
	Goroutines int
	TTL        time.Duration
	Pace       time.Duration
	Seed       uint64
	Workloads  []Workload
	Bursts     bool
	Peer       string // another library to test, if any
	Python     pythonConfig
}

// Worker runs the worker and exits if this process was started as one. Otherwise it returns.
// Programs and tests that use [Run] must call it first.
func Worker() {
	text, ok := os.LookupEnv(workerConfigEnv)
	if !ok {
		return
	}
	var config WorkerConfig
	err := json.Unmarshal([]byte(text), &config)
	if err == nil {
		err = config.run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// A worker is a process that contends for locks.
type worker struct {
	WorkerConfig

	log      *history.Log
	locks    *redlatch.Locker
	register *registerClient // nil without the Fenced workload
	calls    atomic.Uint64
}

func (o WorkerConfig) run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	w := &worker{WorkerConfig: o}
	if o.Peer != "" {
		return w.asPeer(ctx)
	}
	if o.Bursts {
		o.Place.hook = &batchRecorder{w}
	}
	store, end, err := o.Place.open()
	if err != nil {
		return err
	}
	w.locks, err = redlatch.New(store, redlatch.Config{Owner: redlatch.Owner{Name: o.Process}, OnUnavailable: redlatch.Wait})
	if err != nil {
		return err
	}
	if slices.Contains(o.Workloads, Fenced) {
		if w.register, err = dialRegister(o.Dir); err != nil {
			return err
		}
	}
	if w.log, err = history.OpenLog(o.Dir, o.Process); err != nil {
		return err
	}
	var work sync.WaitGroup
	for i := range o.Goroutines {
		random := rand.New(rand.NewPCG(o.Seed, stream(o.Process, i)))
		work.Go(func() {
			for ctx.Err() == nil {
				workloads[o.Workloads[random.IntN(len(o.Workloads))]].turn(w, ctx, random)
			}
		})
	}
	if o.Bursts {
		work.Go(func() { w.bursts(ctx, rand.New(rand.NewPCG(o.Seed, stream(o.Process, o.Goroutines)))) })
	}
	work.Wait()
	limit, cancel := context.WithTimeout(context.Background(), servertest.Patience)
	defer cancel()
	// The log stays open until the process exits: the hook may still see an abandoned call complete.
	return errors.Join(w.locks.Close(limit), end())
}

// asPeer runs a worker with another library. It abandons goroutines that the library does not stop.
func (w *worker) asPeer(ctx context.Context) (err error) {
	p, failed := peers[w.Peer](w.Place.At, w.TTL)
	for failed != nil { // some libraries connect eagerly
		if !elapsed.Pause(ctx, 100*time.Millisecond) {
			return nil // the run ended before the worker connected
		}
		p, failed = peers[w.Peer](w.Place.At, w.TTL)
	}
	if w.log, err = history.OpenLog(w.Dir, w.Process); err != nil {
		return err
	}
	var work sync.WaitGroup
	for i := range w.Goroutines {
		random := rand.New(rand.NewPCG(w.Seed, stream(w.Process, i)))
		work.Go(func() {
			for ctx.Err() == nil {
				w.peerTurn(ctx, p, random)
			}
		})
	}
	over := make(chan struct{})
	go func() { work.Wait(); p.close(); close(over) }()
	<-ctx.Done()
	select {
	case <-over:
	case <-time.After(10 * time.Second):
	}
	return nil
}

// stream returns a distinct random stream number for each goroutine of a run.
func stream(process string, goroutine int) uint64 {
	var number, starts uint64
	if _, err := fmt.Sscanf(process, "%d.%d", &number, &starts); err != nil {
		panic(err) // the harness generates process names
	}
	return number<<40 | starts<<20 | uint64(goroutine)
}

type turn struct {
	w       *worker
	name    string
	call    uint64
	random  *rand.Rand
	held    bool
	noRenew bool   // the hold is meant to expire
	writes  bool   // write to the register
	early   string // set if the server dropped the lock while it was trusted
}

func (t *turn) write(r history.Record) {
	r.Process, r.Name, r.Call = t.w.Process, t.name, t.call
	t.w.log.Add(r)
}

// hold keeps the lock for 0.1 to 3 times the pace, favoring short holds, and writes stamps. It
// returns early if the lock is lost or ctx ends.
func (t *turn) hold(ctx context.Context, held *redlatch.Held) {
	t.held = true
	most := math.Log(30)
	end := time.NewTimer(time.Duration(0.1 * math.Exp(t.random.Float64()*most) * float64(t.w.Pace)))
	defer end.Stop()
	ticker := time.NewTicker(t.w.Pace / 40)
	defer ticker.Stop()
	lost := held.Context().Done()
	if t.w.Place.Broken == Trusting {
		lost = nil
	}
	for t.stamp(held) {
		t.use(held)
		select {
		case <-ticker.C:
			continue
		case <-lost:
			t.lost(context.Cause(held.Context()))
			t.use(held) // simulate a write in flight when the lock was lost
			return
		case <-end.C:
		case <-ctx.Done():
		}
		t.stamp(held) // the last moment before the release
		return
	}
}

// use writes to the protected resource.
func (t *turn) use(held *redlatch.Held) {
	if !t.writes {
		return
	}
	if err := t.w.register.write(write{t.w.Process, t.name, t.call, t.fence(held)}); err != nil {
		panic(err) // the run cannot continue without the register
	}
}

func (t *turn) fence(held *redlatch.Held) uint64 {
	if t.w.Place.Broken == Unordered {
		return t.call
	}
	return held.Fence()
}

// lost checks the cause of a loss. A holder's own deadline precedes expiry on the server, so a lock
// that is taken or vanishes first is a violation.
func (t *turn) lost(err error) {
	loss, ok := errors.AsType[*redlatch.LostError](err)
	if ok && (loss.Loss.Why == lease.Taken || loss.Loss.Why == lease.Vanished) {
		t.early = lostEarly + ": " + err.Error()
	}
}

// noteLoss records a hold that ended with err, if a renewal could have kept it.
func (t *turn) noteLoss(err error) {
	if !t.noRenew && lackedRenewal(err) {
		t.write(history.Record{Kind: history.Lost, At: history.Now()})
	}
}

// lackedRenewal reports whether err is the loss of a hold that was not renewed in time. It excludes
// a hold that was on a bare majority of a quorum, which the failure of one of those servers ends.
func lackedRenewal(err error) bool {
	loss, ok := errors.AsType[*redlatch.LostError](err)
	if !ok || loss.Loss.Why != lease.Expired && loss.Loss.Why != lease.Unreachable {
		return false
	}
	failed, ok := errors.AsType[*quorum.NoQuorumError](err)
	if !ok {
		return true
	}
	// Only a server that responded has an error without a fault.
	return !slices.ContainsFunc(failed.Nodes, func(n quorum.NodeError) bool {
		_, faulty := errors.AsType[*driver.Fault](n.Err)
		return !faulty
	})
}

// stamp records the hold if it is valid. It must read the clock first; see package history.
func (t *turn) stamp(held *redlatch.Held) bool {
	now := history.Now()
	if !held.Valid() && t.w.Place.Broken != Trusting {
		return false
	}
	t.write(history.Record{Kind: history.Hold, Fence: t.fence(held), At: now})
	return true
}

// Outcomes that are violations.
const (
	lostEarly       = "lost while trusted"
	unexpectedError = "unexpected error"
	fellBack        = "fallback" // a converted lock was redis-py's own
)

var lossKinds = map[lease.Why]string{
	lease.Expired: "lost, expired", lease.Unreachable: "lost, unreachable", lease.Taken: "lost, taken",
	lease.Vanished: "lost, vanished", lease.Broken: "lost, broken", lease.HeldTooLong: "lost, held too long",
	lease.Unsealed: "released too late to seal",
}

// classify returns the category of a call's result, followed by a colon and any details.
func classify(err error) string {
	loss, lost := errors.AsType[*redlatch.LostError](err)
	for _, kind := range []struct {
		err  error
		name string
	}{
		{redlatch.ErrHeld, "held by others"},
		{redlatch.ErrNotReleased, "release pending"},
		{redlatch.ErrUnavailable, "unavailable"},
		{redlatch.ErrClosed, "closed"},
		{context.Canceled, "cancelled"},
		{context.DeadlineExceeded, "timed out"},
		{once.ErrDone, "already done"},
		{redlatch.ErrSealed, "sealed by an operator"},
		{errJob, "job failed"},
	} {
		if errors.Is(err, kind.err) && !lost {
			return kind.name + ": " + err.Error()
		}
	}
	switch {
	case err == nil:
		return "released"
	case lost:
		return lossKinds[loss.Loss.Why] + ": " + err.Error()
	}
	return unexpectedError + ": " + err.Error()
}
