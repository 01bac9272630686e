//go:build unix

// Package torture lets many processes fight for a few names on real servers while those,
// the network and the processes are broken in every way there is a [Nemesis] for, and judges
// what was written about it with package history. The processes are this program, started
// again (see [Worker]).
//
// The choice of faults comes from a seed, but what meets what does not: a seed makes a
// failure likely again, not certain.
package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/verify/history"
)

// Config is the size of a run. Every field must be set, but for those that say what else.
type Config struct {
	Duration   time.Duration
	TTL        time.Duration // of every lock; at least the shortest that the store takes
	Pace       time.Duration // the measure for holds, pauses and faults; default: the TTL
	Processes  int
	Goroutines int // in each
	Names      int
	Seed       uint64

	Topology  string     // default: redis
	Nemeses   []string   // default: all that lose no data
	Workloads []Workload // default: all
	Peer      string     // another library in our place, on redis, with the mutex workload; default: redlatch
	Naive     bool       // the resource checks no fences
	Bursts    bool       // add bursts of short holds on many names, which make the Redis store batch requests

	// The next three fields build workers with package variant, which needs the repository.

	Release string        // commit to build the workers from, 4f52051 or later; default: the working tree
	Mixed   bool          // build only half of the workers from Release
	Skew    time.Duration // a third of the workers' wall clocks are this far behind, and a third ahead

	Limit  time.Duration // a name with a running waiter may be without a holder for so long; default: TTL + 2 s
	Broken Broken        // how the product is broken on purpose; default: not
	Dir    string        // of the record, which is then left there; default: a temporary one

	Until history.FaultKind // end as soon as the record shows such a fault; default: do not look

	// Least makes a slow machine prove as much as another one: the run goes on after Duration until so many holds have written to the
	// register, and each kind of fault has hit a process. Between two such faults there is one of these holds at least. It gives up
	// after servertest.Patience more.
	Least int
}

// run is one run on its way.
type run struct {
	cfg      Config
	dir      string
	names    []string
	service  topology
	register *register
	log      *history.Log
	group    *servertest.Group
	programs []program
	slots    []*slot
	linear   linear
	work     sync.WaitGroup
	cancel   context.CancelCauseFunc

	breaking sync.Mutex // held while somebody breaks the service, or mends what nobody broke

	mu   sync.Mutex
	done map[string]int
}

var errFound = errors.New("a fault was found")

// validate rejects a configuration that cannot run.
func (cfg Config) validate() error {
	switch {
	case !slices.Contains(Topologies(), cfg.Topology):
		return fmt.Errorf("unknown topology %q: use one of %s", cfg.Topology, strings.Join(Topologies(), ", "))
	case cfg.Processes < 1 || cfg.Goroutines < 1 || cfg.Names < 1:
		return errors.New("the numbers of processes, goroutines and names must be positive")
	case cfg.Mixed && (cfg.Release == "" || cfg.Processes < 2):
		return errors.New("a mixed run needs a release and at least two processes")
	case cfg.Skew != 0 && cfg.Topology == "files":
		return errors.New("clock skew does not apply to files: the processes of a host share one clock")
	}
	return nil
}

// Run performs a torture run. Violations are in the result; an error means that the run itself
// failed. With [ErrInconclusive], the result is valid too.
func Run(ctx context.Context, cfg Config) (Result, error) {
	cfg.Topology = cmp.Or(cfg.Topology, "redis")
	if err := cfg.validate(); err != nil {
		return Result{}, err
	}
	t := topologies[cfg.Topology]
	cfg.TTL = max(cfg.TTL, t.shortest)
	cfg.Pace = cmp.Or(cfg.Pace, cfg.TTL)
	cfg.Limit = cmp.Or(cfg.Limit, cfg.TTL+2*time.Second)
	temp, err := os.MkdirTemp("", "redlatch-torture")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(temp)
	r := &run{cfg: cfg, dir: cmp.Or(cfg.Dir, temp), done: make(map[string]int), names: namesOf(cfg.Names)}
	if r.programs, err = buildPrograms(ctx, cfg, temp); err != nil {
		return Result{}, err
	}
	began := time.Now()
	ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	if r.service, err = t.start(ctx, r); err != nil {
		return Result{}, err
	}
	defer r.service.close()
	if err := r.choose(); err != nil {
		return Result{}, err
	}
	if r.group, err = servertest.NewGroup(""); err != nil {
		return Result{}, err
	}
	defer r.group.End()
	if r.log, err = history.OpenLog(r.dir, "director"); err != nil {
		return Result{}, err
	}
	if r.register, err = openRegister(r.dir, cfg.Naive); err != nil {
		return Result{}, err
	}
	if err = errors.Join(r.fight(ctx), r.register.close()); err != nil {
		return Result{}, err
	}
	res, err := r.judge()
	res.Config, res.Took = cfg, time.Since(began)
	if err == nil && !res.Bad() {
		err = r.checkCoverage(res.Coverage)
	}
	return res, err
}

// choose settles what the clients do.
func (r *run) choose() error {
	if r.cfg.Peer != "" {
		if peers[r.cfg.Peer] == nil || r.cfg.Topology != "redis" {
			return fmt.Errorf("the peer %q on %s: there are %q, on redis", r.cfg.Peer, r.cfg.Topology, Peers)
		}
		r.cfg.Workloads = []Workload{Mutex}
	}
	features, err := r.service.place(0).features()
	if err != nil {
		return err
	}
	can := possible(features)
	if len(r.cfg.Workloads) == 0 {
		r.cfg.Workloads = can
	}
	for _, w := range r.cfg.Workloads {
		if !slices.Contains(can, w) {
			return fmt.Errorf("there is no workload %q on %s; there are %q", w, r.cfg.Topology, can)
		}
	}
	return nil
}

func namesOf(n int) []string {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("orders/%d", i))
	}
	return names
}

// allNames are those of all workloads.
func (r *run) allNames() []string {
	all := slices.Clone(r.names)
	for _, name := range r.names {
		all = append(all, setOf(name), readersOf(name), permitsOf(name))
	}
	if r.cfg.Bursts {
		for i := range burstNames {
			all = append(all, burstName(i))
		}
	}
	return all
}

func (r *run) fight(parent context.Context) error {
	ctx, stop := context.WithCancel(parent)
	defer stop()

	processes, service, err := r.chosen()
	if err != nil {
		return err
	}
	for i := range r.cfg.Processes {
		s := &slot{run: r, number: i + 1}
		r.slots = append(r.slots, s)
		if err := s.start(); err != nil {
			return err
		}
	}
	r.work.Go(func() { r.watch(ctx) })
	r.work.Go(func() { r.service.watch(ctx) })
	if r.cfg.Until != "" {
		r.work.Go(func() { r.fails(r.look(ctx)) })
	}
	r.work.Go(func() { r.fails(r.disturbProcesses(ctx, rand.New(rand.NewPCG(r.cfg.Seed, 0)), processes)) })
	// The linearizability clients run the current code, and no valid order exists after data loss.
	current := r.cfg.Peer == "" && (r.cfg.Release == "" || r.cfg.Mixed)
	r.linear.enabled = current && !slices.ContainsFunc(service, func(n Nemesis) bool { return n.Forgets })
	if r.linear.enabled {
		r.work.Go(func() { r.fails(r.linear.play(ctx, r)) })
	}
	r.work.Go(func() { r.fails(r.disturbService(ctx, rand.New(rand.NewPCG(r.cfg.Seed, 1)), service)) })
	r.lasts(ctx, processes)
	stop()
	r.work.Wait()

	// Liveness is checked only up to this point.
	over := history.Now()
	r.log.Add(history.Record{Kind: history.Over, At: over})
	r.fails(r.awaitCoverage(parent))
	for _, s := range r.slots {
		r.work.Go(func() { r.fails(s.end()) })
	}
	r.work.Wait()
	if err := context.Cause(parent); err != nil && !errors.Is(err, errFound) && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil // an interrupted run is judged by what there is
}

// lasts returns when the run has taken long enough and done enough, or ctx has ended.
func (r *run) lasts(ctx context.Context, processes []string) {
	pause(ctx, r.cfg.Duration)
	for end := time.Now().Add(servertest.Patience); !r.enough(processes) && time.Now().Before(end); {
		if !pause(ctx, 20*time.Millisecond) {
			return
		}
	}
}

func (r *run) enough(processes []string) bool {
	if r.cfg.Least == 0 {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	for what, done := range map[string]history.Kind{killing: history.Killed, stopping: history.Stopped} {
		if slices.Contains(processes, what) && r.done[string(done)] == 0 {
			return false
		}
	}
	return r.register.written() >= r.cfg.Least && (!r.linear.enabled || r.linear.calls() >= r.cfg.Least)
}

// fails ends the run with an error of the run itself.
func (r *run) fails(err error) {
	if err != nil {
		r.cancel(err)
	}
}

// look ends the run once the record shows what is looked for.
func (r *run) look(ctx context.Context) error {
	for pause(ctx, time.Second) {
		at := history.Now() - history.Instant(settled+longestStop*r.cfg.Pace)
		records, err := history.Read(r.dir)
		if err != nil {
			return err
		}
		v, err := history.Check(soFar(records, at), r.cfg.Limit)
		if err != nil {
			return err
		}
		if v.Count(r.cfg.Until) > 0 {
			return errFound
		}
	}
	return nil
}

// settled is how old a record is that must be in its file by now, and so must be all before it; unless the process was stopped between
// the event and the writing.
const settled = 500 * time.Millisecond

// soFar is the history up to then, of records that are still being written. The files are
// read one after the other, so a later one may tell of what is not in an earlier one yet: a
// write whose hold is not known looks as if it came from before all others.
func soFar(records []history.Record, at history.Instant) []history.Record {
	records = slices.DeleteFunc(records, func(rec history.Record) bool { return rec.At > at })
	return append(records, history.Record{Kind: history.Over, At: at})
}

func (r *run) judge() (Result, error) {
	left, err := r.left()
	if err != nil {
		return Result{}, err
	}
	if err := r.log.Close(); err != nil {
		return Result{}, err
	}
	records, err := history.Read(r.dir)
	if err != nil {
		return Result{}, err
	}
	v, err := history.Check(records, r.cfg.Limit)
	if err != nil {
		return Result{}, err
	}
	res := Result{Verdict: v, Coverage: r.coverage(records), Done: r.done, Ends: make(map[string]int), Left: left, Linear: r.linear.judge()}
	forgets := slices.ContainsFunc(records, func(rec history.Record) bool { return rec.Kind == history.Forgot })
	for _, rec := range records {
		if rec.Kind == history.Gave || rec.Kind == history.Ended {
			what, _, _ := strings.Cut(rec.Note, ":")
			res.Ends[what]++
			// A service that forgets takes locks away that are trusted.
			if r.cfg.Peer == "" && (what == lostEarly && !forgets || what == unheardOf) {
				res.Odd = append(res.Odd, rec.Note)
			}
		}
	}
	return res, nil
}

// left returns the names that are locked still when every lease must be over.
func (r *run) left() ([]string, error) {
	for deadline := time.Now().Add(r.cfg.Limit); ; {
		var left []string
		names := r.allNames()
		owners, err := r.service.owners(names)
		for i, owner := range owners {
			if owner != "" {
				left = append(left, names[i])
			}
		}
		if err == nil && len(left) == 0 || time.Now().After(deadline) {
			return left, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// pause reports whether that time passed before ctx ended.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
