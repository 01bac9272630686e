package redlatch_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var (
	firstSeed = flag.Uint64("seed", 0, "start TestLockersKeepTheirPromises with seed `N`")
	seedCount = flag.Uint64("seeds", 80, "run TestLockersKeepTheirPromises with `N` seeds")
)

// Several processes with many goroutines want one lock. The seed selects the store, the network and
// what the callers do. The checks at the end of this file are the promises. The scheduler still orders
// simultaneous calls, and so decides which of them meets a fault. A failure may need -count to recur.
func TestLockersKeepTheirPromises(t *testing.T) { playSeeds(t, *firstSeed, *seedCount) }

func playSeeds(t *testing.T, first, count uint64) {
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newWorld(t, seed).play() })
		})
	}
}

// A world is one run of the test.
type world struct {
	t      *testing.T
	random *rand.Rand // for the goroutine of play only

	store     driver.Store
	operator  *redlatch.Locker // its calls bypass the networks
	processes []*process

	roundTrip         time.Duration
	faulty            bool // calls fail, and holds are broken or abandoned
	slots             int  // 0 unless the lock is a semaphore
	hold, pause       time.Duration
	traitFrequency    []float64 // by index in traits
	callers, requests int       // in all processes; for each caller

	mu      sync.Mutex
	calls   []*call // in the order of their starts
	holders map[*call]*redlatch.Held
	holds   []*call // in the order of their grants
}

type process struct {
	locks   *redlatch.Locker
	network *network
	callers int
	retries bool // Config.OnUnavailable is Wait

	waiting, holding atomic.Int64 // gauges that an Observer keeps
}

// A call is one request for the lock, and its hold if it gets one.
type call struct {
	process *process
	random  *rand.Rand

	// What the caller does.
	o                redlatch.Options
	try              bool
	timeout, cancel  time.Duration // end its context, unless they are 0
	hold, seal       time.Duration
	leaksToken       bool // it reads the token, which reaches the store after the release
	lendsToken       bool // it calls WithToken, which fails if it also leaks the token
	readsTokenLate   bool // it reads the token after the release, and uses it
	renews           bool
	broken, abandons bool

	// What happened.
	start, end  time.Time // of the acquisition
	err         error
	fence       uint64
	released    time.Time
	sealedUntil time.Time
}

const (
	ms       = time.Millisecond
	shortTTL = 3 * time.Second
)

// traits are the ways in which a call can differ from the default one. A world uses only a few, because
// calls that all differ would share no claim.
var traits = []func(w *world, c *call){
	func(_ *world, c *call) { c.o.TTL = shortTTL },
	func(_ *world, c *call) { c.o.StopMargin = time.Second },
	func(_ *world, c *call) { c.o.RetryFor = time.Hour },
	func(_ *world, c *call) { c.o.MaxWait = ms + upTo(c.random, 98*ms) },
	func(_ *world, c *call) { c.o.MaxWait = 100*ms + upTo(c.random, 1200*ms) },
	func(_ *world, c *call) { c.o.MaxAttempts, c.o.AttemptWait = 1+c.random.IntN(3), 60*ms },
	func(_ *world, c *call) { c.o.MaxHold = 50 * ms },
	func(_ *world, c *call) { c.o.NoRenew = true },
	func(_ *world, c *call) { c.o.Confirm = true },
	func(_ *world, c *call) { c.o.OnSeal = lease.SealFail },
	func(_ *world, c *call) { c.o.Note = strconv.Itoa(c.random.IntN(3)) },
	func(w *world, c *call) { c.o.Shared = w.slots == 0 },
	func(w *world, c *call) { c.o.Weight = min(2, w.slots) },
	func(_ *world, c *call) { c.o.HoldAtLeast = 40 * ms },
	func(_ *world, c *call) { c.try = true },
	func(_ *world, c *call) { c.timeout = ms + upTo(c.random, 300*ms) },
	func(_ *world, c *call) { c.cancel = ms + upTo(c.random, 100*ms) },
	func(_ *world, c *call) { c.seal = 200 * ms },
	func(_ *world, c *call) { c.leaksToken = true },
	func(_ *world, c *call) { c.lendsToken, c.leaksToken = true, c.random.IntN(2) == 0 },
	func(_ *world, c *call) { c.readsTokenLate = true },
	func(_ *world, c *call) { c.renews = true },
	func(_ *world, c *call) { c.hold = pick(c.random, c.hold, c.hold, 80*ms, shortTTL+time.Second) },
	func(w *world, c *call) { c.broken = w.faulty && c.random.IntN(4) == 0 },
	func(w *world, c *call) { c.abandons = w.faulty && c.random.IntN(20) == 0 },
}

// shortWaitTrait is the index of the trait with the shortest MaxWait.
const shortWaitTrait = 3

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func newWorld(t *testing.T, seed uint64) *world {
	random, memory := rand.New(rand.NewPCG(seed, 0)), memstore.New()
	w := &world{
		t: t, random: random, holders: make(map[*call]*redlatch.Held),
		store:     pick[driver.Store](random, memory, remote{memory}, remote{memory}, finalStore{Store: memory}, unqueued{memory}),
		operator:  locker(t, memory, redlatch.Config{}),
		roundTrip: pick(random, 0, ms, 4*ms, 20*ms),
		faulty:    random.IntN(3) == 0,
		slots:     pick(random, 0, 0, 0, 0, 3),
		hold:      pick(random, 0, 2*ms, 2*ms, 30*ms),
		pause:     pick(random, 0, 5*ms, 100*ms),
	}
	for range traits {
		frequency := 0.0
		if random.IntN(5) == 0 {
			frequency = pick(random, 0.05, 0.05, 0.4, 0.4, 1)
		}
		w.traitFrequency = append(w.traitFrequency, frequency)
	}
	processes, callers := 2+random.IntN(3), []int{1, 1, 3, 8, 40}
	if isCrowd := random.IntN(4) == 0; isCrowd {
		processes, callers, w.traitFrequency[shortWaitTrait] = 12, []int{1, 1, 1, 2}, 0.8
	}
	for range processes {
		w.addProcess(pick(random, callers...))
	}
	w.requests = 1 + 100/w.callers
	if w.hold == 0 {
		w.requests *= 3 // enough to exhaust the fences of a turn
	}
	t.Logf("%T, round trip %v, faulty %t, %d slots, hold %v, pause %v, %d callers, traits %v",
		w.store, w.roundTrip, w.faulty, w.slots, w.hold, w.pause, w.callers, w.traitFrequency)
	return w
}

func (w *world) addProcess(callers int) {
	p := &process{callers: callers, retries: w.random.IntN(2) == 0}
	p.network = &network{Store: w.store, roundTrip: w.roundTrip, random: w.newRandom(), lossy: w.faulty, left: make(map[string]bool)}
	config := redlatch.Config{Owner: redlatch.Owner{Name: fmt.Sprint("process ", len(w.processes))}}
	if p.retries {
		config.OnUnavailable = redlatch.Wait
	}
	add := func(gauge *atomic.Int64, n int64) func(redlatch.Event) { return func(redlatch.Event) { gauge.Add(n) } }
	config.Observer = redlatch.Observer{
		Waiting: add(&p.waiting, 1), Waited: add(&p.waiting, -1),
		Acquired: add(&p.holding, 1), Released: add(&p.holding, -1), Lost: add(&p.holding, -1),
	}
	p.locks = locker(w.t, p.network, config)
	w.processes, w.callers = append(w.processes, p), w.callers+p.callers
}

func (w *world) newRandom() *rand.Rand { return rand.New(rand.NewPCG(w.random.Uint64(), 0)) }

func (w *world) play() {
	var callers sync.WaitGroup
	for _, p := range w.processes {
		for range p.callers {
			random := w.newRandom()
			callers.Go(func() {
				for range w.requests {
					time.Sleep(upTo(random, w.pause))
					w.run(w.newCall(p, random))
				}
			})
		}
	}
	if w.faulty {
		w.causeOutages()
	}
	returned, stop := context.WithCancel(context.Background())
	go func() { callers.Wait(); stop() }()
	mustEnd(w.t, returned)

	w.checkNothingRemains()
	w.checkSeals()
	if !w.faulty {
		w.checkNoIdleWait()
		w.checkOrder()
		w.checkAbandonedJoins()
	}
}

func (w *world) causeOutages() {
	for range 3 {
		time.Sleep(upTo(w.random, 300*ms))
		n := pick(w.random, w.processes...).network
		n.set(true, true)
		time.Sleep(upTo(w.random, pick(w.random, 100*ms, 2*shortTTL)))
		n.set(true, false)
	}
}

func (w *world) newCall(p *process, random *rand.Rand) *call {
	c := &call{process: p, random: random, o: redlatch.Options{Slots: w.slots}, hold: upTo(random, w.hold)}
	for i, apply := range traits {
		if random.Float64() < w.traitFrequency[i] {
			apply(w, c)
		}
	}
	if !c.exclusive() {
		c.o.HoldAtLeast = 0
	}
	return c
}

func (c *call) exclusive() bool { return !c.o.Shared && c.o.Slots == 0 }

// callKey is the context key of a call.
type callKey struct{}

func (w *world) run(c *call) {
	w.mu.Lock()
	c.start, w.calls = time.Now(), append(w.calls, c)
	w.mu.Unlock()

	held, err := c.acquire()
	c.end, c.err = time.Now(), err
	w.checkResult(c)
	if err != nil {
		return
	}
	w.checkGrant(c, held)
	token := w.work(c, held)
	w.checkLease(c, held)
	w.release(c, held)

	if c.readsTokenLate {
		token = held.Token()
	}
	if token != "" && !c.abandons {
		_ = w.operator.Release(w.t.Context(), "x", token) // the next holder's checks show any effect
	}
}

func (c *call) acquire() (*redlatch.Held, error) {
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), callKey{}, c))
	defer cancel()
	if c.cancel > 0 {
		defer time.AfterFunc(c.cancel, cancel).Stop()
	}
	if c.timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.process.network.recordWait(max(c.o.MaxWait, c.timeout))
	if c.try {
		return c.process.locks.TryLock(ctx, "x", c.o)
	}
	return c.process.locks.Lock(ctx, "x", c.o)
}

// work uses the hold, and returns its token if a copy remains.
func (w *world) work(c *call, held *redlatch.Held) (leaked string) {
	switch {
	case c.lendsToken:
		_ = held.WithToken(func(token string) error {
			if !c.leaksToken {
				return nil
			}
			leaked = token
			return errors.New("the request timed out")
		})
	case c.leaksToken:
		leaked = held.Token()
	}
	if c.renews && !c.o.NoRenew {
		if err := held.Renew(w.t.Context(), 0); err != nil && !w.faulty {
			w.t.Errorf("%v: renew: %v", c, err)
		}
	}
	if c.broken {
		_, _ = w.operator.Break(w.t.Context(), "x", redlatch.BreakOptions{}) // fails if the hold is already lost
	}
	time.Sleep(c.hold)
	return leaked
}

func (w *world) release(c *call, held *redlatch.Held) {
	valid := held.Valid()
	c.released = time.Now()
	var err error
	switch {
	case c.abandons:
		held.Abandon()
	case c.seal > 0:
		err = held.Seal(c.seal, "done")
	default:
		err = held.Unlock()
	}
	if err == nil && !c.abandons {
		c.sealedUntil = c.released.Add(c.seal)
		if minimum := c.end.Add(c.o.HoldAtLeast); minimum.After(c.sealedUntil) {
			c.sealedUntil = minimum
		}
	}
	// A repeated release cannot tell a seal that is about to expire from one that a break prevented.
	if w.faulty && time.Until(c.sealedUntil) <= 100*ms {
		c.sealedUntil = time.Time{}
	}
	w.checkRelease(c, held, valid, err)
}

func (c *call) String() string {
	return fmt.Sprintf("the call of %s at %s with %+v", c.process.locks.Owner().Name, c.start.Format("04:05.000000"), c.o)
}

// longestDelay is how long a network can delay a request or a notification.
const longestDelay = 300 * time.Millisecond

// A network connects one process to a store, and can lose or delay its calls. A request that has been
// sent takes effect even if its caller gives up.
type network struct {
	driver.Store

	roundTrip time.Duration

	mu     sync.Mutex
	random *rand.Rand
	lossy  bool            // some calls fail
	down   bool            // all calls are refused
	left   map[string]bool // the claims whose Leave has arrived
	polls  []time.Time     // when a claim that polls was refused

	abandoned   []time.Time   // when a join returned after its caller had given up
	longestWait time.Duration // the longest limit of the process's calls so far
}

// A callFault is what a network does to one call.
type callFault struct {
	losesRequest, losesResponse bool
	hangs                       bool // a loss is not reported
	delay                       time.Duration
}

func (n *network) set(lossy, down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lossy, n.down = lossy, down
}

func (n *network) nextFault() (f callFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down || !n.lossy {
		return callFault{losesRequest: n.down}
	}
	switch n.random.IntN(30) {
	case 0:
		f.losesRequest = true
	case 1:
		f.losesResponse = true
	case 2:
		f.delay = upTo(n.random, longestDelay)
	}
	f.hangs = n.random.IntN(4) == 0
	return f
}

// errNotSent is the error of a lost request whose loss is reported.
var errNotSent = fmt.Errorf("not sent: %w", errDown)

// send runs request at the other end of the network.
func send[T any](ctx context.Context, n *network, request func(context.Context) (T, error)) (none T, _ error) {
	type response struct {
		value T
		err   error
	}
	fault, responded := n.nextFault(), make(chan response, 1)
	go func() {
		time.Sleep(n.roundTrip/2 + fault.delay)
		var r response
		if !fault.losesRequest {
			r.value, r.err = request(context.WithoutCancel(ctx))
		}
		if fault.losesRequest || fault.losesResponse {
			if fault.hangs {
				return
			}
			r = response{err: errDown}
			if fault.losesRequest {
				r.err = errNotSent
			}
		}
		time.Sleep(n.roundTrip / 2)
		responded <- r
	}()
	select {
	case r := <-responded:
		return r.value, r.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// Join rejects a copy that its claim's Leave has overtaken. A store may accept one, and the claim
// then stays for its TTL, which no Locker can prevent.
func (n *network) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	sent := elapsed.Now()
	st, err := send(ctx, n, func(ctx context.Context) (lease.Standing, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.left[c.ID] {
			return lease.Standing{State: lease.Left}, nil
		}
		st, err := n.Store.Join(ctx, name, c)
		n.left[c.ID] = c.Final && st.State == lease.Busy
		if c.Patience != nil && st.State == lease.Busy {
			n.polls = append(n.polls, time.Now())
		}
		return st, err
	})
	if c.Abandoned != nil && c.Abandoned() {
		n.recordAbandonedJoin()
	}
	st.Asked, st.NoEffect = sent, errors.Is(err, errNotSent)
	return st, err
}

func (n *network) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return send(ctx, n, func(ctx context.Context) (lease.Standing, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.left[id] = true
		return n.Store.Leave(ctx, name, id, ticket, seal)
	})
}

func (n *network) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes, err := send(ctx, n, func(ctx context.Context) ([]driver.Outcome, error) { return n.Store.Renew(ctx, refs), nil })
	for err != nil && len(outcomes) < len(refs) {
		outcomes = append(outcomes, driver.Outcome{Err: err})
	}
	return outcomes
}

func (n *network) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	st, err := n.Store.Wait(ctx, name, id, rev)
	fault := n.nextFault()
	if !elapsed.Pause(ctx, n.roundTrip/2+fault.delay) {
		return lease.Standing{}, ctx.Err()
	}
	if fault.losesRequest || fault.losesResponse {
		return lease.Standing{}, errDown
	}
	return st, err
}

// pollPause returns the longest time between two calls of a claim that polls.
func (n *network) pollPause() time.Duration { return 2 * max(10*ms+8*n.roundTrip, n.longestWait/10) }

func (n *network) recordWait(limit time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.longestWait = max(n.longestWait, limit)
}

// polledBetween reports whether a claim was between two polls at some time in the interval.
func (n *network) polledBetween(from, to time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.polls, func(at time.Time) bool { return !at.After(to) && !at.Add(n.pollPause()+n.roundTrip).Before(from) })
}

func (n *network) recordAbandonedJoin() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.abandoned = append(n.abandoned, time.Now())
}

// abandonedBetween reports whether a join returned to no caller at some time in the interval.
func (n *network) abandonedBetween(from, to time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.abandoned, func(at time.Time) bool { return !at.Before(from) && !at.After(to) })
}

// upTo returns a random duration from 0 to limit.
func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return random.N(limit + 1)
}

// These are the times that the documentation promises.
const (
	firstResponseTime = 100 * ms // a shorter MaxWait can last this long
	withdrawalTime    = 25 * ms  // a failed call waits this long for its claim to leave
	turnLength        = 10 * ms
)

// clockError allows for the Locker's clock, which adds an estimate of the time spent in suspend.
const clockError = ms / 10

// limits returns how long the call must wait for a busy lock, and how long it may take.
func (w *world) limits(c *call) (shortest, longest time.Duration) {
	shortest, longest = math.MaxInt64, math.MaxInt64
	limit := func(from, to time.Duration) { shortest, longest = min(shortest, from), min(longest, to) }
	lateness := withdrawalTime
	if w.store.Features().FinalJoin {
		lateness = firstResponseTime
	}
	for _, contextEnd := range []time.Duration{c.timeout, c.cancel} {
		if contextEnd > 0 {
			limit(contextEnd, contextEnd+withdrawalTime)
		}
	}
	if c.o.MaxWait > 0 {
		limit(c.o.MaxWait, max(c.o.MaxWait, firstResponseTime)+lateness)
	}
	// An attempt ends with a response, which a faulty network can delay.
	untilResponse := w.roundTrip
	if w.faulty {
		untilResponse = 24 * time.Hour
	}
	if _, joinsInBackground := w.store.(remote); joinsInBackground {
		untilResponse += 2 * w.roundTrip // an abandoned join and its withdrawal come first
	}
	if c.o.MaxAttempts > 0 {
		attempts := time.Duration(c.o.MaxAttempts-1) * c.o.AttemptWait
		limit(attempts, untilResponse+attempts+lateness+w.roundTrip)
	}
	if c.try {
		limit(0, untilResponse+withdrawalTime)
	}
	return shortest, longest
}

// checkResult checks that the call has returned on time, and has failed only for a reason of its own.
func (w *world) checkResult(c *call) {
	took := c.end.Sub(c.start)
	shortest, longest := w.limits(c)
	if took > longest {
		w.t.Errorf("%v returned after %v, want at most %v: %v", c, took, longest, c.err)
	}
	if c.err == nil {
		return
	}
	sealed, unavailable := errors.Is(c.err, redlatch.ErrSealed), errors.Is(c.err, redlatch.ErrUnavailable)
	busy := sealed || errors.Is(c.err, redlatch.ErrHeld)
	canceled := c.cancel > 0 && errors.Is(c.err, context.Canceled)
	tooShortForResponse := c.timeout > 0 && c.timeout <= 3*w.roundTrip
	confirms := c.o.Confirm || (c.o.NoRenew && c.o.MaxHold > 0)
	mayEndDuringConfirmation := confirms && took >= shortest-clockError
	mayBeUnavailable := w.faulty || tooShortForResponse || mayEndDuringConfirmation || c.blamesAbandonedJoin()
	if !busy && !canceled && !(unavailable && mayBeUnavailable) {
		w.t.Errorf("%v failed after %v: %v", c, took, c.err)
	}
	retries := (c.process.retries || c.o.RetryFor > 0) && c.o.MaxAttempts == 0
	failsOnOutage := unavailable && !retries && !c.blamesAbandonedJoin()
	failsOnSeal := busy && c.o.OnSeal == lease.SealFail
	if took < shortest-clockError && !failsOnOutage && !failsOnSeal {
		w.t.Errorf("%v gave up after %v, want at least %v: %v", c, took, shortest, c.err)
	}
}

// blamesAbandonedJoin reports whether the call's error says that its own process's claim blocked it.
func (c *call) blamesAbandonedJoin() bool {
	return c.err != nil && strings.Contains(c.err.Error(), "to an earlier call")
}

// checkAbandonedJoins checks that a call blames an abandoned join only shortly after one, and that it
// does not report an outage.
func (w *world) checkAbandonedJoins() {
	for _, c := range w.calls {
		if !c.blamesAbandonedJoin() {
			continue
		}
		remembered := abandonedJoinMemory + w.roundTrip // the memory starts after the withdrawal
		if driver.Outage(c.err) || !c.process.network.abandonedBetween(c.end.Add(-remembered), c.end.Add(w.roundTrip)) {
			w.t.Errorf("%v failed without a reason: %v", c, c.err)
		}
	}
}

// checkGrant checks a new hold against the other holds, and against the store.
func (w *world) checkGrant(c *call, held *redlatch.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.fence = held.Fence()
	if held.Context().Value(callKey{}) != c {
		w.t.Errorf("%v received the context of another call", c)
	}
	w.checkExclusion(c)
	for _, earlier := range w.holds {
		if (c.exclusive() || earlier.exclusive()) && c.fence <= earlier.fence {
			w.t.Errorf("%v has the fence %d after %d", c, c.fence, earlier.fence)
			break
		}
	}
	w.checkClaim(c, held)
	w.holders[c], w.holds = held, append(w.holds, c)
}

// checkExclusion relies on contexts, because they are what stops a holder's work.
func (w *world) checkExclusion(c *call) {
	weight := func(c *call) int { return w.claimOf(c).Weight() }
	used := weight(c)
	for other, held := range w.holders {
		if held.Context().Err() == nil {
			used += weight(other)
		}
	}
	if used > w.claimOf(c).Capacity() {
		w.t.Errorf("%v holds the lock beside conflicting holders", c)
	}
}

// claimOf returns the terms that the store must have for the call.
func (w *world) claimOf(c *call) lease.Claim {
	claim := lease.Claim{Slots: c.o.Slots, Need: c.o.Weight, TTL: cmp.Or(c.o.TTL, redlatch.DefaultTTL)}
	if c.o.Shared {
		claim.Mode = lease.Shared
	} else if c.o.Slots > 0 {
		claim.Mode = lease.Permit
	}
	return claim
}

// checkClaim checks that the store has the hold with the terms that its caller asked for.
func (w *world) checkClaim(c *call, held *redlatch.Held) {
	q := must(w.store.Inspect(w.t.Context(), "x"))
	i := slices.IndexFunc(q.Claims, func(e lease.Entry) bool { return e.Held() && e.HasFence(c.fence) })
	if i < 0 {
		if wasBroken := w.faulty && q.Seal().By != ""; !wasBroken {
			w.t.Errorf("%v has the fence %d, which no holder in the store has", c, c.fence)
		}
		return
	}
	got, want := q.Claims[i], w.claimOf(c)
	shortenedByMaxHold := c.o.MaxHold > 0 && got.TTL < want.TTL
	if got.Mode != want.Mode || got.Weight() != want.Weight() || (got.TTL != want.TTL && !shortenedByMaxHold) {
		w.t.Errorf("%v has a %v claim with the weight %d and the TTL %v", c, got.Mode, got.Weight(), got.TTL)
	}
	if held.Until().After(got.Expires) {
		w.t.Errorf("%v trusts its lease for %v longer than the store keeps it", c, held.Until().Sub(got.Expires))
	}
	hasFullLease := time.Until(held.Until()) >= trustOf(got.TTL)-3*w.roundTrip-clockError
	if c.o.NoRenew && !hasFullLease && !w.faulty {
		w.t.Errorf("%v has only %v of its lease", c, time.Until(held.Until()))
	}
	if mayHandOff := c.exclusive() && !c.o.Confirm; got.Room > 0 && !mayHandOff {
		w.t.Errorf("%v has a claim that reserves fences for a turn", c)
	}
	mayOmitNote := got.Owner.Note == "" && c.exclusive() && !c.o.Confirm && w.store.Features().FIFO
	if (got.Owner.Note != c.o.Note && !mayOmitNote) || held.Owner().Note != got.Owner.Note {
		w.t.Errorf("%v has the note %q, and %q in the store", c, held.Owner().Note, got.Owner.Note)
	}
}

// checkLease checks that the hold has lasted as long as its options allow, and no longer.
func (w *world) checkLease(c *call, held *redlatch.Held) {
	age := time.Since(c.end)
	pastMaxHold := c.o.MaxHold > 0 && age >= c.o.MaxHold
	pastLease := c.o.NoRenew && age >= w.claimOf(c).TTL // no hold ends shortly before its lease
	if mustEnd := pastMaxHold || pastLease; held.Valid() == mustEnd && (mustEnd || !w.faulty) {
		w.t.Errorf("%v after a hold of %v: Valid() = %t, cause %v", c, age, held.Valid(), context.Cause(held.Context()))
	}
}

func (w *world) checkRelease(c *call, held *redlatch.Held, wasValid bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.holders, c)
	if held.Context().Err() == nil {
		w.t.Errorf("%v is still running after its release", c)
	}
	lost, unavailable := errors.Is(err, redlatch.ErrLost), errors.Is(err, redlatch.ErrUnavailable)
	switch {
	case !wasValid && !lost && !c.abandons:
		w.t.Errorf("%v was lost, but its release returned %v", c, err)
	case wasValid && err != nil && !(w.faulty && (lost || unavailable)):
		w.t.Errorf("%v: release: %v", c, err)
	}
	longest := max(2*w.roundTrip, withdrawalTime+w.roundTrip) // a renewal can be in flight
	if w.faulty {
		longest = 2*lease.CallTimeout + withdrawalTime
	}
	if took := time.Since(c.released); took > longest {
		w.t.Errorf("%v took %v to release", c, took)
	}
}

// checkSeals checks that no hold began during the seal or the minimum time of an exclusive one, and
// that a call which fails on a seal did not wait for it.
func (w *world) checkSeals() {
	for i, sealer := range w.holds {
		if !sealer.exclusive() || !sealer.sealedUntil.After(sealer.released) {
			continue
		}
		if i+1 < len(w.holds) && w.holds[i+1].end.Add(clockError).Before(sealer.sealedUntil) {
			w.t.Errorf("%v began %v before the end of a seal", w.holds[i+1], sealer.sealedUntil.Sub(w.holds[i+1].end))
		}
		for _, c := range w.calls {
			waited := earliest(c.end, sealer.sealedUntil).Sub(latest(c.start, sealer.released))
			late := waited - 3*w.roundTrip - withdrawalTime
			if c.o.OnSeal != lease.SealFail || w.faulty || late <= 0 {
				continue
			}
			if n := c.process.network; late > n.pollPause() || !n.polledBetween(c.start, c.end) {
				w.t.Errorf("%v waited for a seal for %v", c, waited)
			}
		}
	}
}

// checkNoIdleWait checks that the lock is not left unused while a call waits for it.
func (w *world) checkNoIdleWait() {
	var free time.Time // the end of all earlier holds and seals
	check := func(until time.Time) {
		var longestWait time.Duration
		gaveUp := 0 // each such call can waste a grant
		for _, c := range w.calls {
			from, to := latest(c.start, free), earliest(c.end, until)
			if n := c.process.network; to.After(from) && n.polledBetween(from, to) {
				from = from.Add(n.pollPause())
			}
			longestWait = max(longestWait, to.Sub(from))
			if c.err != nil && c.start.Before(until) && c.end.After(free.Add(-w.roundTrip)) {
				gaveUp++
			}
		}
		if longestWait > time.Duration(4+gaveUp)*w.roundTrip {
			w.t.Errorf("a call waited for %v while the lock was free, until %v", longestWait, until)
		}
	}
	for _, h := range w.holds {
		if h.end.After(free) {
			check(h.end)
		}
		free = latest(free, h.released, h.sealedUntil)
	}
	check(time.Now())
}

// checkOrder checks that no process is passed over without limit. A call that is alone in its process
// follows at most one turn of later calls for each call that preceded it, unless it polls.
func (w *world) checkOrder() {
	for _, c := range w.calls {
		preceded, isAlone := 0, true
		for _, other := range w.calls {
			arrivedBefore := !other.start.After(c.start.Add(w.roundTrip))
			if other != c && arrivedBefore && !latest(other.end, other.released).Before(c.start.Add(-turnLength-w.roundTrip)) {
				preceded++
				isAlone = isAlone && (other.process != c.process || c.process.callers == 1)
			}
		}
		if !isAlone || c.process.network.polledBetween(c.start, c.end) {
			continue
		}
		if turns := w.turnsThatPassed(c); turns > preceded {
			w.t.Errorf("%v was passed over for %d turns, although only %d calls preceded it", c, turns, preceded)
		}
	}
}

func (w *world) turnsThatPassed(c *call) (turns int) {
	var turnEnd time.Time
	for _, h := range w.holds {
		passed := h.start.After(c.start.Add(w.roundTrip)) && h.end.Before(c.end.Add(-2*w.roundTrip-withdrawalTime))
		if passed && h.end.After(turnEnd) {
			turns, turnEnd = turns+1, h.end.Add(turnLength)
		}
	}
	return turns
}

// checkNothingRemains checks the store and the Lockers after the last call has returned.
func (w *world) checkNothingRemains() {
	settled := 2 * w.roundTrip // a join or a renewal can precede the withdrawal
	if w.faulty {
		for _, p := range w.processes {
			p.network.set(false, false)
		}
		settled = redlatch.DefaultTTL/3 + lease.CallTimeout + longestDelay // a renewal can hang, and then the withdrawal
	}
	synctest.Sleep(settled)
	for _, e := range must(w.store.Inspect(w.t.Context(), "x")).Claims {
		if !slices.ContainsFunc(w.holds, func(c *call) bool { return c.abandons && e.HasFence(c.fence) }) {
			w.t.Errorf("a claim of %s from %v ago remains", e.Owner.Name, time.Since(e.Joined))
		}
	}
	time.Sleep(abandonedJoinMemory + ms)
	for _, p := range w.processes {
		if n := p.locks.Entries(); n > 0 {
			w.t.Errorf("%d local queues or other entries remain", n)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		if err := p.locks.Shutdown(ctx); err != nil {
			w.t.Error(err)
		}
		cancel()
		if waiting, holding := p.waiting.Load(), p.holding.Load(); waiting != 0 || holding != 0 {
			w.t.Errorf("the events leave %d calls waiting and %d holding", waiting, holding)
		}
	}
}

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }
