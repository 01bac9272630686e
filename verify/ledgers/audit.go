package ledgers

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A kind is a type of work. The applications use the same words.
type kind string

const (
	debit    kind = "debit"
	shipment kind = "shipment"
	run      kind = "run"    // of the scheduled job
	charge   kind = "charge" // of one customer, in a run
	task     kind = "task"
	webhook  kind = "webhook"
	alert    kind = "alert"
)

// usesOnce reports whether the work is the whole block of a once job.
func (k kind) usesOnce() bool { return k == run || k == task || k == webhook }

// A work is something that must be done once.
type work struct {
	kind kind
	key  string
}

// A period is a span of time. The zero value contains no time.
type period struct{ start, end time.Time }

// recordingTime is how long after its entry a job may still be unrecorded, on a busy machine.
const recordingTime = 5 * time.Second

// evidence is what the applications, their clients and the provider did during one event.
type evidence struct {
	promised map[work]bool        // confirmed to a client, queued or scheduled
	calls    map[work]int         // received by the provider
	entries  map[work][]time.Time // in the database, oldest first

	debited    int // by how much the wallet's balance has fallen
	missedRuns int // scheduled runs that had to be made up by hand
	refusals   int // requests that failed although the store was healthy
	longestGap time.Duration

	longOutage period // an outage that outlasted the leases, if any
	brokenRun  work   // the run that an operator stopped, if any
}

// A result is the judgment of one event's evidence.
type result struct {
	wrong      map[string]int // by description, such as "repeated charge"
	excused    int
	stopped    int
	longestGap time.Duration

	details []string // one for each work that was counted
}

func audit(e evidence) result {
	r := result{wrong: make(map[string]int), stopped: e.refusals, longestGap: e.longestGap}
	all := maps.Clone(e.promised)
	for w := range e.calls { // every work with an entry has called the provider
		all[w] = true
	}
	debits := 0
	for w := range all {
		r.auditWork(e, w)
		if w.kind == debit {
			debits += len(e.entries[w])
		}
	}
	r.addWrong("lost debit", debits-e.debited)
	r.addWrong("debit without an entry", e.debited-debits)
	r.addWrong("missed run", e.missedRuns)
	slices.Sort(r.details)
	return r
}

func (r *result) auditWork(e evidence, w work) {
	entries := len(e.entries[w])
	unfinished := e.calls[w] - entries
	if w == e.brokenRun {
		unfinished--
	}
	if unfinished > 0 && w.kind != charge { // its run counts instead
		r.stopped += unfinished
		r.note("stopped", w)
	}

	if entries == 0 && e.promised[w] {
		r.addWrong("missing "+string(w.kind), 1)
		r.note("missing", w)
	}
	// The provider's call is the effect of the work. Only a run may begin again, to finish its charges.
	repeats := e.calls[w] - 1
	if w.kind == run {
		repeats = entries - 1
	}
	if repeats > 0 && e.wasUnrecordable(w) {
		repeats--
		r.excused++
		r.note("excused", w)
	}
	if repeats > 0 {
		r.addWrong("repeated "+string(w.kind), repeats)
		r.note("repeated", w)
	}
}

// wasUnrecordable reports whether a long outage separates a repeated once job from its first success.
func (e evidence) wasUnrecordable(w work) bool {
	if !w.kind.usesOnce() || len(e.entries[w]) < 2 {
		return false
	}
	first, second := e.entries[w][0], e.entries[w][1]
	finishedInOutage := first.After(e.longOutage.start.Add(-recordingTime)) && first.Before(e.longOutage.end)
	return finishedInOutage && second.After(e.longOutage.end)
}

func (r *result) addWrong(description string, count int) {
	if count > 0 {
		r.wrong[description] += count
	}
}

func (r *result) note(what string, w work) {
	r.details = append(r.details, fmt.Sprintf("%s %s %s", what, w.kind, w.key))
}

func (r result) wrongEntries() (total int) {
	for _, count := range r.wrong {
		total += count
	}
	return total
}

func (r result) String() string {
	return fmt.Sprintf("%d / %d / %d / %.0f s", r.wrongEntries(), r.excused, r.stopped, r.longestGap.Seconds())
}

// faults describes why the working tree's result fails its cell. It is empty if the cell passes.
func faults(current, released result) string {
	var all []string
	for _, description := range slices.Sorted(maps.Keys(current.wrong)) {
		all = append(all, fmt.Sprintf("%s: %d", description, current.wrong[description]))
	}
	if current.stopped > released.stopped {
		all = append(all, "more stopped work")
	}
	return strings.Join(all, ", ")
}
