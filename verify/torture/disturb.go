//go:build unix

package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/verify/history"
)

// Worker faults, which every topology supports.
const (
	killing  = "kill"
	stopping = "stop"
)

// killingAgent is the worker fault that only a run with Python workers has.
const killingAgent = "kill agent"

// longestStop is the maximum pause of a worker, as a multiple of the pace.
const longestStop = 3

// processNemeses describes the worker faults.
var processNemeses = []Nemesis{
	{Name: killing, About: "a worker is killed (SIGKILL) and later replaced"},
	{Name: stopping, About: "a worker is paused for 1.1 to 3 TTLs (SIGSTOP)"},
}

// agentNemesis describes killingAgent.
var agentNemesis = Nemesis{Name: killingAgent, About: "with Python workers, an agent is killed (SIGKILL) while it holds a lock"}

// selectNemeses returns the run's worker and service faults.
func (r *run) selectNemeses() (processes []string, service []Nemesis, err error) {
	all := slices.Concat(processNemeses, r.service.nemeses())
	if r.cfg.Python {
		all = slices.Insert(all, 0, agentNemesis)
	}
	var names []string
	for _, n := range all {
		names = append(names, n.Name)
	}
	for _, name := range r.cfg.Nemeses {
		if !slices.Contains(names, name) {
			return nil, nil, fmt.Errorf("the topology %s has no nemesis %q; it has %q", r.cfg.Topology, name, names)
		}
	}
	for _, n := range all {
		selected := slices.Contains(r.cfg.Nemeses, n.Name)
		optional := n.Forgets || (n.long && !r.cfg.Python && !r.cfg.Defaults)
		switch {
		case !selected && (len(r.cfg.Nemeses) > 0 || optional):
		case n.begin == nil && n.trigger == nil:
			processes = append(processes, n.Name)
		default:
			service = append(service, n)
		}
	}
	return processes, service, nil
}

// randomDuration returns a duration between two multiples of the pace.
func (r *run) randomDuration(random *rand.Rand, least, most float64) time.Duration {
	return time.Duration((least + random.Float64()*(most-least)) * float64(r.cfg.Pace))
}

// disturbProcesses kills and stops workers until ctx ends.
func (r *run) disturbProcesses(ctx context.Context, random *rand.Rand, how []string) error {
	if len(how) == 0 {
		return nil
	}
	for written := 0; elapsed.Pause(ctx, r.randomDuration(random, 0.1, 1)); {
		if r.cfg.Least > 0 {
			if r.register.written() == written {
				continue
			}
			written = r.register.written()
		}
		s := r.slots[random.IntN(len(r.slots))]
		// If both faults are enabled, a third of them are kills.
		what := how[min(random.IntN(3), len(how)-1)]
		if err := r.disturb(ctx, random, s, what); err != nil {
			return err
		}
	}
	return nil
}

// disturbPython injects the worker faults in turn until ctx ends. They are rarer than in other runs,
// because an interpreter takes longer to start. It calls usedAll whenever it has used each.
func (r *run) disturbPython(ctx context.Context, random *rand.Rand, how []string, usedAll func()) error {
	if len(how) == 0 {
		usedAll()
		return nil
	}
	withAgent := slices.DeleteFunc(slices.Clone(r.slots), func(s *slot) bool { return !r.programOf(s.number).python.hasAgent() })
	for turn := 0; elapsed.Pause(ctx, r.randomDuration(random, 1, 3)); {
		if r.longFault.Load() {
			continue
		}
		what, slots := how[turn%len(how)], r.slots
		if what == killingAgent {
			slots = withAgent
		}
		if err := r.disturb(ctx, random, slots[random.IntN(len(slots))], what); err != nil {
			return err
		}
		turn++
		if turn%len(how) == 0 {
			usedAll()
		}
	}
	return nil
}

// disturb injects a worker fault.
func (r *run) disturb(ctx context.Context, random *rand.Rand, s *slot, what string) error {
	switch {
	case what == killingAgent:
		return s.killAgent()
	case what == killing:
		return s.kill(ctx, r.randomDuration(random, 0, 1))
	case r.stopped() < len(r.slots)/2: // keep half of the workers running, so that overlaps are possible
		return s.stop(ctx, r.randomDuration(random, 1.1, longestStop))
	}
	return nil
}

// disturbService injects service faults one at a time until ctx ends, using each before it repeats
// any. It calls usedAll whenever it has used each. It leaves the service healthy.
func (r *run) disturbService(ctx context.Context, random *rand.Rand, how []Nemesis, usedAll func()) error {
	if len(how) == 0 {
		usedAll()
		return nil
	}
	var order []int
	for elapsed.Pause(ctx, r.randomDuration(random, 0.3, 3)) {
		if len(order) == 0 {
			order = random.Perm(len(how))
		}
		n := how[order[0]]
		order = order[1:]
		r.count(n.Name)
		r.longFault.Store(n.long)
		if err := r.inject(ctx, n, random); err != nil {
			return fmt.Errorf("nemesis %s: %w", n.Name, err)
		}
		if n.long {
			elapsed.Pause(ctx, recoveryTime)
		}
		r.longFault.Store(false)
		if len(order) == 0 {
			usedAll()
		}
	}
	return nil
}

// inject injects a fault and heals it. The recorded interval covers the whole fault.
func (r *run) inject(ctx context.Context, n Nemesis, random *rand.Rand) error {
	r.faultMu.Lock()
	defer r.faultMu.Unlock()

	before := history.Now()
	if n.trigger != nil {
		r.log.Add(history.Record{Kind: history.Cut, At: before, Note: n.Name})
		return n.trigger(random)
	}
	r.log.Add(history.Record{Kind: history.Broke, At: before, Note: n.Name})
	if n.spares {
		r.log.Add(history.Record{Kind: history.Spared, At: before, Note: n.Name})
	}
	if n.splits {
		r.log.Add(history.Record{Kind: history.Split, At: before, Note: n.Name})
	}
	heal, err := n.begin(random)
	if err != nil {
		return err
	}
	if n.Forgets {
		r.log.Add(history.Record{Kind: history.Forgot, At: history.Now(), Note: n.Name})
	}
	if !n.Forgets { // after data loss, restart immediately, while holders still trust their locks
		lasts := r.randomDuration(random, 0.2, 2.5)
		if n.lasts != nil {
			least, most := n.lasts(r.cfg.TTL)
			lasts = least + random.N(most-least)
		}
		elapsed.Pause(ctx, lasts)
	}
	if err := heal(); err != nil {
		return err
	}
	r.log.Add(history.Record{Kind: history.Healed, At: history.Now(), Note: n.Name})
	return nil
}

func (r *run) count(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.done[what]++
}

func (r *run) stopped() int {
	n := 0
	for _, s := range r.slots {
		if s.isStopped() {
			n++
		}
	}
	return n
}
