//go:build unix && proof

package ledgers

import (
	"fmt"
	"io"
	"strconv"
	"time"
)

// A scheduledRun is one night of the billing job. Each is a job of its own, whose schedule is due
// when it is prepared, so that no round waits for the clock.
type scheduledRun struct {
	work

	schedule  string
	customers int
	hosts     []cronHost
}

// A cronHost is a process that has loaded its modules, and starts the job when its input is closed.
// A slow start therefore cannot make it miss a short event.
type cronHost struct {
	*process

	input io.Closer
}

const cronHosts = 3

func (r *round) prepareRun(name string, duration time.Duration) *scheduledRun {
	s := &scheduledRun{
		work:      work{kind: run, key: r.prefix + name},
		schedule:  time.Now().UTC().Format("4 15 * * *"),
		customers: int(duration / chargeTime),
	}
	r.promise(s.work)
	for i := range s.customers {
		r.promise(work{kind: charge, key: s.customer(i)})
	}
	for range cronHosts {
		s.hosts = append(s.hosts, r.startCronHost(s))
	}
	return s
}

func (s *scheduledRun) customer(i int) string { return fmt.Sprintf("%s-%d", s.key, i) }

func (f *fleet) startCronHost(s *scheduledRun) cronHost {
	cmd := f.command(f.python, "-m", "billing", s.key, s.schedule, strconv.Itoa(s.customers))
	input, err := cmd.StdinPipe()
	must(f.t, err)
	return cronHost{process: f.start(cmd, "waiting for the scheduled time"), input: input}
}

func (s *scheduledRun) start() {
	for _, h := range s.hosts {
		h.requireRunning()
		h.input.Close()
	}
}

func (r *round) startSecondRun() { r.secondRun.start() }

func (s *scheduledRun) wait() {
	for _, h := range s.hosts {
		h.wait()
	}
}

// makeUp counts a run that no host has finished, and starts it by hand, as an operator would the
// next morning. That shows whether the unfinished run has left its data right.
func (r *round) makeUp(s *scheduledRun) {
	hasFinished := func() bool {
		return r.database.Query(fmt.Sprintf("SELECT count(*) FROM entries WHERE key = '%s'", s.key)) != "0"
	}
	if hasFinished() {
		return
	}
	r.evidence.missedRuns++
	// An abandoned lock can block the job for one TTL. If it still fails then, the run is missing.
	for deadline := time.Now().Add(2 * defaultTTL); !hasFinished() && time.Now().Before(deadline); {
		h := r.startCronHost(s)
		h.input.Close()
		h.wait()
	}
}
