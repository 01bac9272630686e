package admincmd

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// newLockTable returns a table without rows. A wide table shows every cell in full on any terminal.
func newLockTable(wide bool) *view.Table {
	if wide {
		return &view.Table{
			Heading: []string{"NAME", "STATE", "HOLDER", "PID", "AGE", "TTL LEFT", "FENCE", "WAIT", "HOST", "COMMAND", "LABELS", "NOTE"},
			Name:    "NAME",
			Movable: []string{"NOTE", "LABELS", "COMMAND", "HOST", "FENCE", "PID", "HOLDER"},
			States:  []string{"STATE"},
		}
	}
	return &view.Table{
		Heading:     []string{"NAME", "STATE", "HOLDER", "PID", "AGE", "TTL LEFT", "FENCE", "WAIT", "NOTE"},
		Name:        "NAME",
		Shortenable: []string{"HOLDER", "NOTE"},
		Optional:    []string{"FENCE", "PID", "NOTE", "WAIT", "AGE"},
		States:      []string{"STATE"},
	}
}

func printTable(a *app.App, found []inventory.Lock, effects map[string]jobstate.Effect, wide bool, locks *redlatch.Locker) {
	screen := a.Screen()
	table := newLockTable(wide)
	for _, l := range found {
		cells := append(row(l), "-")
		if n, known := queued(locks, l); known {
			cells[len(cells)-1] = strconv.Itoa(n)
		}
		if effects[jobName(l)].Pause != nil {
			cells[stateColumn] += ",paused"
		}
		if !wide && !screen.Terminal {
			cells[0] = shorten(cells[0])
		}
		if wide {
			cells = append(cells, wideCells(&l.Queue)...)
		}
		table.Rows = append(table.Rows, append(cells, note(&l.Queue)))
	}
	fmt.Fprint(a.Stdout, table.Format(screen))
}

// printPauses lists rules, and the jobs that they do not stop.
func printPauses(a *app.App, separator string, rules jobstate.Pauses, effects map[string]jobstate.Effect) {
	if len(rules) == 0 {
		return
	}
	fmt.Fprint(a.Stdout, separator+view.PauseTable(a.Screen(), rules))
	ignoring := slices.DeleteFunc(slices.Sorted(maps.Keys(effects)), func(job string) bool { return effects[job].Ignored == nil })
	if len(ignoring) > 0 {
		a.Infof("these pauses do NOT stop %s; for the reason, run %s", namesText(ignoring), a.Command("who", ignoring[0]))
	}
}

// shorten elides the middle of a long name in a pipe or a file, where the width is unknown.
func shorten(name string) string {
	const limit, end = 60, 20
	runes := []rune(name)
	if len(runes) <= limit {
		return name
	}
	return string(runes[:limit-end-len("...")]) + "..." + string(runes[len(runes)-end:])
}

// wideCells returns the columns that -o wide adds: host, command and labels.
func wideCells(q *lease.Queue) []string {
	holders := inventory.Holders(q)
	if len(holders) != 1 || holders[0].Foreign != "" {
		return []string{"-", "-", "-"}
	}
	o := holders[0].Owner
	return []string{view.OrDash(lease.Printable(o.Host)), view.OrDash(lease.Printable(o.Command)), view.OrDash(view.LabelsText(o.Labels))}
}

// These are the positions of the cells that row returns.
const (
	stateColumn = iota + 1 // after the name
	ownerColumn
	pidColumn
	ageColumn
	expiryColumn
	fenceColumn
)

// row returns the first seven columns.
func row(l inventory.Lock) []string {
	holders, now := inventory.Holders(&l.Queue), l.Queue.Now
	cells := []string{lease.Printable(l.Name), inventory.State(&l.Queue), "-", "-", "-", "-", "-"}
	if inventory.State(&l.Queue) == inventory.Sealed {
		cells[expiryColumn] = duration.Format(inventory.SealedFor(&l.Queue))
	}
	if len(holders) == 0 {
		return cells
	}
	e := holders[0]
	if e.Mode == lease.Permit {
		cells[stateColumn] = fmt.Sprintf("%d/%d", inventory.SlotsUsed(holders), e.Slots)
	}
	if !e.Expires.IsZero() {
		cells[expiryColumn] = duration.Format(e.Expires.Sub(now))
		if inventory.IsExpiring(e, now) {
			cells[expiryColumn] += " !"
		}
	}
	switch {
	case e.Foreign != "":
		cells[ownerColumn] = "(not redlatch)"
		return cells
	case len(holders) > 1:
		cells[ownerColumn] = view.Count(len(holders), "holder")
	default:
		cells[ownerColumn], cells[fenceColumn] = lease.Printable(e.Owner.Name), strconv.FormatUint(e.Ticket, 10)
		if e.Owner.PID != 0 {
			cells[pidColumn] = strconv.Itoa(e.Owner.PID)
		}
	}
	cells[ageColumn] = duration.Format(now.Sub(e.Granted))
	return cells
}

func note(q *lease.Queue) string {
	holders := q.Holders()
	switch {
	case inventory.State(q) == inventory.Sealed:
		return view.BusyText(q)
	case len(holders) == 0:
		return ""
	case inventory.State(q) == inventory.Expiring:
		return "no renewal for " + duration.Format(q.Now.Sub(inventory.RenewedAt(holders[0], q.Now)))
	}
	return lease.Printable(holders[0].Owner.Note)
}

// queued returns the number of waiters. Zero is unknown on a store that keeps no queue.
func queued(locks *redlatch.Locker, some ...inventory.Lock) (n int, known bool) {
	for _, l := range some {
		n += len(l.Queue.Waiters())
	}
	return n, n > 0 || locks.Features().FIFO
}

// totals summarizes a table. Records of past once runs are not counted as locks.
func totals(found []inventory.Lock, locks *redlatch.Locker) string {
	records := 0
	for _, l := range found {
		if l.IsOnceRecord() {
			records++
		}
	}
	text := view.Count(len(found)-records, "lock")
	if records > 0 {
		text += ", " + view.Count(records, "once record")
	}
	if n, known := queued(locks, found...); known {
		text += ", " + view.Count(n, "waiter")
	}
	return text
}
