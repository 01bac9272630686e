//go:build unix

package history

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Verdict is what a history shows.
type Verdict struct {
	Faults []Fault

	Calls     int           // for a lock
	Holds     int           // those that were stamped at least once
	Processes int           // that were started
	Longest   time.Duration // that a running call waited for a name that nobody held

	Writes    int // to resources that check fences
	Late      int // refused, because a later holder had written before
	Forgotten int // overlaps of a hold with one that was given after the service had lost its data
}

// Fault is something that must not be.
type Fault struct {
	Kind FaultKind
	Name string
	What string
}

// FaultKind is which rule was broken.
type FaultKind string

const (
	Overlap FaultKind = "overlap"
	Fence   FaultKind = "fence"
	Stuck   FaultKind = "stuck"
	Late    FaultKind = "late write"
	Again   FaultKind = "done again"
)

func (f Fault) String() string { return fmt.Sprintf("%s on %q: %s", f.Kind, f.Name, f.What) }

// Count is how many faults of that kind there are.
func (v Verdict) Count(kind FaultKind) int {
	n := 0
	for _, f := range v.Faults {
		if f.Kind == kind {
			n++
		}
	}
	return n
}

// Check judges a whole history. A name with a running waiter may be without a holder
// for limit. The error says that the history cannot be one.
func Check(records []Record, limit time.Duration) (Verdict, error) {
	h, err := arrange(records)
	if err != nil {
		return Verdict{}, err
	}
	v := Verdict{Calls: len(h.calls), Processes: len(h.processes)}
	for _, name := range slices.Sorted(maps.Keys(h.names)) {
		n := h.names[name]
		v.Holds += len(n.holds)
		overlapping, forgotten := overlaps(name, n.holds, h.forgot)
		v.Faults = append(v.Faults, overlapping...)
		v.Forgotten += forgotten
		v.Faults = append(v.Faults, n.lateWrites(name)...)
		v.Writes += len(n.writes)
		v.Late += n.refused
		v.Faults = append(v.Faults, fences(name, n.holds)...)
		v.Faults = append(v.Faults, again(name, n.holds, h.forgot)...)
		longest, stuck := h.stuck(name, n, limit)
		v.Longest = max(v.Longest, longest)
		v.Faults = append(v.Faults, stuck...)
	}
	return v, nil
}

// past is a history by what it is about.
type past struct {
	calls     map[place]*call
	processes map[string]*process
	names     map[string]*name
	broken    []span    // when nothing could be expected of the service; the last one may be open
	forgot    []Instant // when it lost its data
	over      Instant
}

type place struct {
	process string
	call    uint64
}

// call is one call for a lock and the hold that came of it.
type call struct {
	place

	name  string
	share share
	began Instant
	ended Instant // the waiting
	done  bool    // with waiting

	fence       uint64
	stamped     bool
	first, last Instant // stamps
	how         string  // how it ended
	did         bool    // what is to be done once under that name
}

func (c *call) String() string {
	return fmt.Sprintf("%s/%d with fence %d, trusted from %d to %d (%s)",
		c.process, c.call, c.fence, c.first, c.last, cmp.Or(c.how, "end unknown"))
}

type name struct {
	calls   []*call
	holds   []*call // in the order of their first stamps
	given   []Record
	writes  []*call // whose writes were taken, in their order
	refused int
	broken  []span // as of past, for this name alone
}

func arrange(records []Record) (*past, error) {
	h := &past{calls: make(map[place]*call), processes: make(map[string]*process), names: make(map[string]*name)}
	// Each process has written its own in order; the others' order is the clock's.
	records = slices.Clone(records)
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Compare(a.At, b.At) })
	for _, r := range records {
		if err := h.add(r); err != nil {
			return nil, err
		}
	}
	if h.over == 0 {
		return nil, errors.New("the history has no end")
	}
	return h, nil
}

func (h *past) add(r Record) error {
	switch r.Kind {
	case Over:
		h.over = r.At
		return nil
	case Cut, Batch:
		return nil
	case Broke, Healed:
		spans := &h.broken
		if r.Name != "" {
			spans = &h.name(r.Name).broken
		}
		return breaks(spans, r)
	case Forgot:
		h.forgot = append(h.forgot, r.At)
		return nil
	case Started, Stopped, Resumed, Killed:
		return h.processAt(r)
	case Seen:
		h.name(r.Name).given = append(h.name(r.Name).given, r)
		return nil
	case Want:
		c := &call{place: place{r.Process, r.Call}, name: r.Name, began: r.At}
		if err := c.share.read(r.Note); err != nil {
			return fmt.Errorf("%w: %+v", err, r)
		}
		if h.calls[c.place] != nil {
			return fmt.Errorf("two calls with one number: %+v", r)
		}
		h.calls[c.place] = c
		h.name(r.Name).calls = append(h.name(r.Name).calls, c)
		return nil
	}
	c := h.calls[place{r.Process, r.Call}]
	switch {
	case c == nil:
		return fmt.Errorf("no call that this could be about: %+v", r)
	case c.name != r.Name:
		return fmt.Errorf("a call for %q: %+v", c.name, r)
	}
	return c.add(h, r)
}

// breaks takes in that a service, or all that it has of one name, was broken or healed.
func breaks(spans *[]span, r Record) error {
	open := len(*spans) > 0 && (*spans)[len(*spans)-1].to == 0
	switch {
	case (r.Kind == Broke) == open:
		return fmt.Errorf("broken twice, or healed and not broken: %+v", r)
	case open:
		(*spans)[len(*spans)-1].to = r.At
	default:
		*spans = append(*spans, span{from: r.At})
	}
	return nil
}

func (c *call) add(h *past, r Record) error {
	if !c.done {
		c.done, c.ended = true, r.At
	}
	switch r.Kind {
	case Gave, Ended:
		c.how = r.Note
	case Did:
		c.did = true
	case Wrote:
		h.name(c.name).writes = append(h.name(c.name).writes, c)
	case Refused:
		h.name(c.name).refused++
	case Hold:
		if !c.stamped {
			c.stamped, c.first, c.fence = true, r.At, r.Fence
			h.name(c.name).holds = append(h.name(c.name).holds, c)
		}
		if r.Fence != c.fence {
			return fmt.Errorf("a hold whose fence changes from %d: %+v", c.fence, r)
		}
		c.last = r.At
	default:
		return fmt.Errorf("unknown kind: %+v", r)
	}
	return nil
}

func (h *past) name(text string) *name {
	n := h.names[text]
	if n == nil {
		n = &name{}
		h.names[text] = n
	}
	return n
}

// overlaps finds holds that were trusted at one time. Each is compared to all that began
// before it and are not over, so that a long hold which covers many others is found with
// each of them. Those that a service has made by losing its data are counted and no fault of
// the product: the earlier holder was known when that was lost, the later one came after it.
func overlaps(name string, holds []*call, forgot []Instant) (faults []Fault, forgotten int) {
	var open []*call
	for _, b := range holds {
		open = slices.DeleteFunc(open, func(a *call) bool { return a.last <= b.first })
		together := b.share.weight
		for _, a := range open {
			if slices.ContainsFunc(forgot, func(at Instant) bool { return a.began < at && at < b.first }) {
				forgotten++
				continue
			}
			if a.share.fits(b.share) {
				together += a.share.weight
				continue
			}
			shared := time.Duration(min(a.last, b.last) - b.first)
			faults = append(faults, Fault{Overlap, name, fmt.Sprintf("for %v at least: %v; %v", shared, a, b)})
		}
		if b.share.capacity > 0 && together > b.share.capacity {
			faults = append(faults, Fault{Overlap, name, fmt.Sprintf("%d of %d are held with %v", together, b.share.capacity, b)})
		}
		open = append(open, b)
	}
	return faults, forgotten
}

// again finds holds that began after what is to be done once was done.
func again(name string, holds []*call, forgot []Instant) (faults []Fault) {
	for _, a := range holds {
		if !a.did {
			continue
		}
		for _, b := range holds {
			lost := slices.ContainsFunc(forgot, func(at Instant) bool { return a.began < at && at < b.first })
			if a.last < b.first && !lost {
				faults = append(faults, Fault{Again, name, fmt.Sprintf("%v after %v had done it", b, a)})
			}
		}
	}
	return faults
}

// lateWrites finds writes that were taken from a holder after those of one whose hold had
// begun later.
func (n *name) lateWrites(name string) []Fault {
	var faults []Fault
	var newest *call
	for _, c := range n.writes {
		switch {
		case newest == nil, newest.first <= c.first:
			newest = c
		default:
			faults = append(faults, Fault{Late, name, fmt.Sprintf("%v wrote after %v had", c, newest)})
		}
	}
	return faults
}

// fences finds holds whose fence is not above those of all that began before. Those that share
// a name are looked at in no order.
func fences(name string, holds []*call) []Fault {
	var faults []Fault
	var highest *call
	for _, b := range holds {
		if b.share.capacity > 0 {
			continue
		}
		if highest != nil && b.fence <= highest.fence && highest.first < b.first {
			faults = append(faults, Fault{Fence, name, fmt.Sprintf("%v after %v", b, highest)})
		}
		if highest == nil || b.fence > highest.fence {
			highest = b
		}
	}
	return faults
}

// Summary is the verdict in one line.
func (v Verdict) Summary() string {
	parts := []string{
		fmt.Sprintf("%d processes", v.Processes), fmt.Sprintf("%d calls", v.Calls), fmt.Sprintf("%d holds", v.Holds),
		fmt.Sprintf("%d overlaps", v.Count(Overlap)), fmt.Sprintf("%d fences out of order", v.Count(Fence)),
		fmt.Sprintf("%d late writes taken (%d refused)", v.Count(Late), v.Late), fmt.Sprintf("%d stuck", v.Count(Stuck)), fmt.Sprintf("longest wait for a name without a holder %v", v.Longest.Round(time.Millisecond)),
	}
	return strings.Join(parts, ", ")
}
