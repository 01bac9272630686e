//go:build unix && proof

package ledgers

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A round is the work that a fleet does around one event. It has its own keys and its own wallet.
type round struct {
	*fleet

	event  event
	prefix string // of its keys

	// The first run is in progress when the event begins. The second is due during the event.
	firstRun, secondRun *scheduledRun

	mu       sync.Mutex // guards evidence while the clients run
	evidence evidence
}

const (
	stepsBefore = 3  // that each client completes before the event
	stepsAfter  = 10 // and after it

	// jobMargin is how much longer than its event the first run lasts.
	jobMargin = 15 * time.Second
)

// meet causes an event under load, and returns when all of the round's work has ended.
func (f *fleet) meet(number int, e event) *round {
	r := &round{fleet: f, event: e, prefix: fmt.Sprintf("round%d-", number), evidence: evidence{promised: make(map[work]bool)}}
	f.database.Query(fmt.Sprintf("INSERT INTO wallets VALUES ('%s', 0)", r.wallet()))
	r.firstRun = r.prepareRun("first", e.duration+jobMargin)
	r.secondRun = r.prepareRun("second", 3*time.Second)

	load := r.startLoad()
	defer load.cancel()
	load.awaitSteps(stepsBefore)
	r.firstRun.start()
	await(f.t, "the first charge", func() bool { return len(f.provider.received(r.firstRun.customer(0))) > 0 })

	e.cause(r)

	load.awaitSteps(stepsAfter)
	r.firstRun.wait()
	r.secondRun.wait()
	load.finish()
	r.makeUp(r.firstRun)
	r.makeUp(r.secondRun)
	await(f.t, "the end of Celery's tasks", f.queueIsEmpty)
	return r
}

func (r *round) wallet() string { return r.prefix + "wallet" }

func (r *round) promise(w work) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.evidence.promised[w] = true
}

// queueIsEmpty reports whether no task is queued, running or waiting for a retry.
func (f *fleet) queueIsEmpty() bool {
	return servertest.MustDo(f.t, f.broker, "EXISTS", "celery", "unacked") == int64(0)
}

// collect completes the evidence. The fleet must have stopped.
func (r *round) collect() evidence {
	e := r.evidence
	e.calls = r.provider.received(r.prefix)
	e.entries = make(map[work][]time.Time)
	const query = "SELECT kind || ' ' || key || ' ' || (extract(epoch FROM at) * 1e6)::bigint FROM entries WHERE key LIKE '%s%%' ORDER BY at"
	for line := range strings.Lines(r.database.Query(fmt.Sprintf(query, r.prefix))) {
		var w work
		var microseconds int64
		_, err := fmt.Sscan(line, &w.kind, &w.key, &microseconds)
		must(r.t, err)
		e.entries[w] = append(e.entries[w], time.UnixMicro(microseconds))
	}
	var err error
	e.debited, err = strconv.Atoi(r.database.Query(fmt.Sprintf("SELECT -balance FROM wallets WHERE id = '%s'", r.wallet())))
	must(r.t, err)
	return e
}
