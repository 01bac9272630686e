package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// plan is the scenario derived from a seed. Each run enables only some faults, because many
// invariants can be checked only in the absence of others.
type plan struct {
	processes, workers, names, foreign int

	delay, jitter time.Duration // message latency
	lost          float64       // probability of losing a request or response
	late          float64       // probability that a lost request is delivered late
	polls         float64       // probability that a process has no pub/sub
	ttls          []time.Duration
	maxTTL        time.Duration
	gaps          bool // Options.Foreign
	shares        bool // read-write locks and semaphores on a lease.Queue
	crowds        bool // read-write locks and semaphores on Redis
	strict        bool // see strict.go
	ages          bool // some claims are backdated
	finals        bool // some waits are short, and end with a final call
	restores      bool // see restart.go
	onlyRestarts  bool // likewise

	lossy     bool // the server may lose data, fail over, or step its clock forward
	faults    int
	faultsEnd time.Duration
	end       time.Duration // no acquisition starts after this time
}

func newPlan(r *rand.Rand) plan {
	p := plan{
		processes: 2 + r.IntN(3), workers: 1 + r.IntN(3), names: 1 + r.IntN(2),
		delay:  time.Duration(100+r.IntN(3000)) * time.Microsecond,
		lossy:  r.IntN(3) == 0,
		faults: r.IntN(14),
	}
	p.jitter = p.delay / 2
	if r.IntN(3) == 0 {
		p.jitter = 20 * time.Millisecond
	}
	switch r.IntN(4) {
	case 0:
		p.lost, p.late = .01, .5
	case 1:
		p.lost, p.late = .08, .3
	}
	if r.IntN(5) == 0 {
		p.polls = .5
	}
	if r.IntN(4) == 0 {
		p.foreign = 1 + r.IntN(2)
		p.gaps = r.IntN(4) > 0
	}
	all := []time.Duration{600 * time.Millisecond, 2 * time.Second, 10 * time.Second, 30 * time.Second}
	first := r.IntN(len(all))
	p.ttls = all[first : first+1+r.IntN(len(all)-first)]
	p.maxTTL = slices.Max(p.ttls)
	if r.IntN(6) == 0 {
		p.shares, p.foreign, p.gaps, p.polls = true, 0, false, 0
	}
	p.faultsEnd = 40*time.Second + 2*p.maxTTL
	p.end = p.faultsEnd + 20*time.Second + 2*p.maxTTL
	return p
}

// fault is a scheduled failure.
type fault struct {
	at     time.Duration
	what   string
	lasts  time.Duration
	proc   int
	silent bool
	inject func(w *world)
}

func (f fault) String() string {
	return fmt.Sprintf("at %.3f s: %s, process %d, %v, silently %v", f.at.Seconds(), f.what, f.proc, f.lasts.Round(time.Millisecond), f.silent)
}

func newFaults(r *rand.Rand, p plan) []fault {
	var all []fault
	for range p.faults {
		f := fault{
			at: r.N(p.faultsEnd - 20*time.Second), proc: r.IntN(p.processes), silent: r.IntN(2) == 0,
			lasts: r.N([]time.Duration{time.Second, 6 * time.Second, 20 * time.Second}[r.IntN(3)]),
		}
		// Fences cannot survive both a backward clock step and a lost counter, so no run has both.
		kinds := []string{"pause", "pause", "pause", "suspend", "cut", "cut", "subscription dies", "crash", "slow", "restart", "hang at a call", "hang at a renewal"}
		switch {
		case p.onlyRestarts:
			kinds = []string{"data loss"}
		case p.strict:
			kinds = append(kinds, "failover", "failover", "failover", "failover", "replicas cut", "replicas cut")
		case !p.lossy:
			kinds = append(kinds, "clock back")
		default:
			kinds = append(kinds, "data loss", "clock forward")
			if !p.shares {
				kinds = append(kinds, "failover", "queue evicted", "failover", "counter evicted")
			}
		}
		f.what = kinds[r.IntN(len(kinds))]
		f.inject = f.action()
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b fault) int { return int(a.at - b.at) })
	return all
}

func (f fault) action() func(w *world) {
	return func(w *world) {
		w.tracef("FAULT %v", f)
		p, s := w.procs[f.proc], w.server
		switch f.what {
		case "pause":
			p.pause(f.lasts)
		case "suspend":
			p.suspend(f.lasts)
		case "cut":
			p.cut(f.lasts)
		case "subscription dies":
			p.killSubscription(f.silent)
		case "crash":
			p.crash(f.silent)
		case "hang at a call":
			p.stall = w.between(0, w.plan.maxTTL)
		case "hang at a renewal":
			p.stallRenewal = w.between(0, w.plan.maxTTL)
		case "slow":
			p.slow(f.lasts)
		case "clock back":
			s.step(-f.lasts / 4)
		case "restart":
			s.restart(false, f.lasts/20)
		case "data loss":
			s.restart(true, f.lasts/20)
		case "failover":
			s.failOver(f.lasts/10, f.silent)
		case "replicas cut":
			s.replicas.cut(f.lasts / 5)
		case "clock forward":
			s.step(f.lasts)
		case "queue evicted":
			s.evict(true)
		case "counter evicted":
			s.evict(false)
		}
	}
}
