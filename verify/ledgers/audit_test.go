package ledgers

import (
	"testing"
	"time"
)

func TestAuditCountsEachFault(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1_800_000_000+int64(second), 0) }
	longOutage := period{start: at(100), end: at(140)}
	for _, tc := range []struct {
		name     string
		kind     kind
		promised bool
		calls    int
		entries  []int    // their times
		rest     evidence // without the maps

		faults  string
		excused int
		stopped int
	}{
		{name: "done once", kind: task, promised: true, calls: 1, entries: []int{1}},
		{name: "confirmed but never started", kind: webhook, promised: true, faults: "missing webhook: 1"},
		{name: "confirmed but rolled back", kind: debit, promised: true, calls: 1, faults: "missing debit: 1, more stopped work", stopped: 1},
		{name: "stopped and not confirmed", kind: debit, calls: 1, faults: "more stopped work", stopped: 1},
		{name: "repeated and not confirmed", kind: shipment, calls: 3, entries: []int{1, 2, 3}, faults: "repeated shipment: 2"},
		{name: "in the balance", kind: debit, promised: true, calls: 1, entries: []int{1}, rest: evidence{debited: 1}},
		{name: "not in the balance", kind: debit, promised: true, calls: 1, entries: []int{1}, faults: "lost debit: 1"},
		{name: "only in the balance", kind: debit, rest: evidence{debited: 1}, faults: "debit without an entry: 1"},
		{name: "charged twice and recorded once", kind: charge, promised: true, calls: 2, entries: []int{1}, faults: "repeated charge: 1"},
		{name: "shipped twice and recorded once", kind: shipment, calls: 2, entries: []int{1}, faults: "repeated shipment: 1, more stopped work", stopped: 1},
		{name: "made up by hand", kind: run, promised: true, calls: 1, entries: []int{1}, rest: evidence{missedRuns: 1}, faults: "missed run: 1"},
		{name: "broken once", kind: run, promised: true, calls: 2, entries: []int{1}, rest: evidence{brokenRun: work{kind: run}}},
		{name: "stopped again after a break", kind: run, calls: 2, rest: evidence{brokenRun: work{kind: run}}, faults: "more stopped work", stopped: 1},
		{name: "refused by a healthy store", kind: debit, rest: evidence{refusals: 2}, faults: "more stopped work", stopped: 2},

		{name: "finished in a long outage", kind: task, calls: 2, entries: []int{101, 150}, rest: evidence{longOutage: longOutage}, excused: 1},
		{name: "repeated twice after it", kind: task, calls: 3, entries: []int{101, 150, 151}, rest: evidence{longOutage: longOutage}, faults: "repeated task: 1", excused: 1},
		{name: "cut by it", kind: task, calls: 2, entries: []int{150}, rest: evidence{longOutage: longOutage}, faults: "repeated task: 1, more stopped work", stopped: 1},
		{name: "finished well before it", kind: task, calls: 2, entries: []int{90, 150}, rest: evidence{longOutage: longOutage}, faults: "repeated task: 1"},
		{name: "finished after it", kind: task, calls: 2, entries: []int{141, 150}, rest: evidence{longOutage: longOutage}, faults: "repeated task: 1"},
		{name: "repeated before its end", kind: task, calls: 2, entries: []int{99, 101}, rest: evidence{longOutage: longOutage}, faults: "repeated task: 1"},
		{name: "a mark in a long outage", kind: alert, calls: 2, entries: []int{101, 150}, rest: evidence{longOutage: longOutage}, faults: "repeated alert: 1"},
		{name: "no long outage", kind: task, calls: 2, entries: []int{101, 150}, faults: "repeated task: 1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := work{kind: tc.kind}
			e := tc.rest
			e.promised = make(map[work]bool)
			if tc.promised {
				e.promised[w] = true
			}
			e.calls = map[work]int{w: tc.calls}
			e.entries = make(map[work][]time.Time)
			for _, second := range tc.entries {
				e.entries[w] = append(e.entries[w], at(second))
			}

			r := audit(e)
			if got := faults(r, result{}); got != tc.faults {
				t.Errorf("faults = %q, want %q", got, tc.faults)
			}
			if r.excused != tc.excused || r.stopped != tc.stopped {
				t.Errorf("%d excused and %d stopped, want %d and %d", r.excused, r.stopped, tc.excused, tc.stopped)
			}
		})
	}
}

func TestOnlyStoppedWorkIsJudgedByTheLastRelease(t *testing.T) {
	r := result{wrong: map[string]int{"lost debit": 1}, stopped: 1}
	if got, want := faults(r, r), "lost debit: 1"; got != want {
		t.Errorf("faults = %q, want %q", got, want)
	}
}
