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
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/verify/history"
)

// ordersVariable tells a process that it is a worker, and what to do.
const ordersVariable = "REDLATCH_TORTURE_ORDERS"

// Orders are what a worker is told.
type Orders struct {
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
	Peer       string // another library; "": redlatch
}

// Worker makes this process a worker if a run has started it as one, and then does not
// return. Programs and tests that call [Run] call it first of all.
func Worker() {
	text, ok := os.LookupEnv(ordersVariable)
	if !ok {
		return
	}
	var orders Orders
	err := json.Unmarshal([]byte(text), &orders)
	if err == nil {
		err = orders.carryOut()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// worker is one process that wants locks.
type worker struct {
	Orders

	log      *history.Log
	locks    *redlatch.Locker
	register *registered // nil: nobody writes to it
	calls    atomic.Uint64
}

func (o Orders) carryOut() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	w := &worker{Orders: o}
	if o.Peer != "" {
		return w.asPeer(ctx)
	}
	if o.Bursts {
		o.Place.hook = batchRecorder{w}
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

// asPeer is the life of a worker that uses another library. What it leaves behind when the
// library does not end is ended with the process.
func (w *worker) asPeer(ctx context.Context) (err error) {
	p, failed := peers[w.Peer](w.Place.At, w.TTL)
	for failed != nil { // one that must reach the server at once
		if !pause(ctx, 100*time.Millisecond) {
			return nil // the run was over before it could: it never worked, so it has nothing to tell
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
				w.carryOutPeer(ctx, p, random)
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

// stream is another one for each goroutine of each process of a run.
func stream(process string, goroutine int) uint64 {
	var number, starts uint64
	if _, err := fmt.Sscanf(process, "%d.%d", &number, &starts); err != nil {
		panic(err) // the run has made it up
	}
	return number<<40 | starts<<20 | uint64(goroutine)
}

type turn struct {
	w      *worker
	name   string
	call   uint64
	random *rand.Rand
	held   bool
	writes bool   // to the register
	early  string // the server had given a trusted lock away
}

func (t *turn) write(r history.Record) {
	r.Process, r.Name, r.Call = t.w.Process, t.name, t.call
	t.w.log.Add(r)
}

// hold keeps the lock for 0.1 to 3 times the pace, short ones more often than long ones, as long as
// it is trusted and the process shall not end, and writes stamps.
func (t *turn) hold(ctx context.Context, held *redlatch.Held) {
	t.held = true
	most := math.Log(30)
	end := time.NewTimer(time.Duration(0.1 * math.Exp(t.random.Float64()*most) * float64(t.w.Pace)))
	defer end.Stop()
	again := time.NewTicker(t.w.Pace / 40)
	defer again.Stop()
	lost := held.Context().Done()
	if t.w.Place.Broken == Trusting {
		lost = nil
	}
	for t.stamp(held) {
		t.use(held)
		select {
		case <-again.C:
			continue
		case <-lost:
			t.lost(context.Cause(held.Context()))
			t.use(held) // it may have been in the middle of a write as the lock was lost
			return
		case <-end.C:
		case <-ctx.Done():
		}
		t.stamp(held) // the last moment before the release
		return
	}
}

// use writes to what the lock protects.
func (t *turn) use(held *redlatch.Held) {
	if !t.writes {
		return
	}
	if err := t.w.register.write(write{t.w.Process, t.name, t.call, t.fence(held)}); err != nil {
		panic(err) // the run is over, or proves nothing
	}
}

func (t *turn) fence(held *redlatch.Held) uint64 {
	if t.w.Place.Broken == Unordered {
		return t.call
	}
	return held.Fence()
}

// lost looks at why. Trust ends by the clock before the server can give the lock away; so
// whoever hears from the server that it is gone, while it is trusted, has been wronged.
func (t *turn) lost(err error) {
	loss, ok := errors.AsType[*redlatch.LostError](err)
	if ok && (loss.Loss.Why == lease.Taken || loss.Loss.Why == lease.Vanished) {
		t.early = lostEarly + ": " + err.Error()
	}
}

// stamp writes that the hold is trusted, if it is. The time is read first: see package
// history for why.
func (t *turn) stamp(held *redlatch.Held) bool {
	now := history.Now()
	if !held.Valid() && t.w.Place.Broken != Trusting {
		return false
	}
	t.write(history.Record{Kind: history.Hold, Fence: t.fence(held), At: now})
	return true
}

// How calls end that must not.
const (
	lostEarly = "lost while trusted"
	unheardOf = "failed otherwise" // nobody has asked for that
)

var lossKinds = map[lease.Why]string{
	lease.Expired: "lost, expired", lease.Unreachable: "lost, unreachable", lease.Taken: "lost, taken",
	lease.Vanished: "lost, vanished", lease.Broken: "lost, broken", lease.HeldTooLong: "lost, held too long",
	lease.Unsealed: "released too late to close",
}

// ending sorts how a call ended, with the details behind a colon.
func ending(err error) string {
	loss, lost := errors.AsType[*redlatch.LostError](err)
	for _, kind := range []struct {
		err  error
		name string
	}{
		{redlatch.ErrHeld, "held by others"},
		{redlatch.ErrNotReleased, "done, and not released yet"},
		{redlatch.ErrUnavailable, "unavailable"},
		{redlatch.ErrClosed, "closed"},
		{context.Canceled, "cancelled"},
		{context.DeadlineExceeded, "waited long enough"},
		{once.ErrDone, "done before"},
		{redlatch.ErrSealed, "closed by an operator"},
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
	return unheardOf + ": " + err.Error()
}
