package redlatch_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var (
	firstSeed = flag.Uint64("seed", 0, "start TestLockersKeepTheirPromises with seed `N`")
	seedCount = flag.Uint64("seeds", 80, "run TestLockersKeepTheirPromises with `N` seeds")
)

// Several processes with many goroutines want one lock. The seed selects the store, the network and
// what the callers do; property_check_test.go has the promises. The scheduler still orders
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
