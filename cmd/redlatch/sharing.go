package main

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// sharing says with how many others a lock is held: none, as a rule.
type sharing struct {
	shared        bool
	slots, weight int
}

// sharingText is a part of the help of those who take a lock.
const sharingText = `
With --shared, all who give it hold the lock together, and nobody who does not. With
--slots N, N hold it together. All who use NAME must give the same N: another number, or
none, is refused with exit code 64 while it is in use, and not with 75, since one of the
command lines is wrong and waiting does not mend that. The fence of such a lock tells who
came first, and guards nothing.`

func (s *sharing) flags(f *pflag.FlagSet) {
	f.BoolVarP(&s.shared, "shared", "s", false, "hold it together with others who give --shared")
	f.Var(countValue{&s.slots}, "slots", "hold it together with others, `N` in all")
	f.Var(countValue{&s.weight}, "weight", "with --slots: count for `K` of them (1)")
	group(f, "Lease", "shared", "slots", "weight")
}

// options puts it into those of the library.
func (s sharing) options(o *redlatch.Options) {
	o.Shared, o.Slots, o.Weight = s.shared, s.slots, s.weight
}

// claim is what a lock like that is asked for with.
func (s sharing) claim() lease.Claim {
	switch {
	case s.slots > 0:
		return lease.Claim{Mode: lease.Permit, Slots: s.slots, Need: s.weight}
	case s.shared:
		return lease.Claim{Mode: lease.Shared}
	}
	return lease.Claim{}
}

// check refuses what cannot be, and what the store does not have.
func (s sharing) check(can driver.Features, store string) error {
	switch {
	case s.shared && s.slots > 0:
		return usage("--shared and --slots exclude each other")
	case s.weight > 0 && s.slots == 0:
		return usage("--weight is about --slots")
	case s.weight > s.slots:
		return usage("--weight %d of --slots %d can never be had", s.weight, s.slots)
	}
	mode := s.claim().Mode
	if slices.Contains(can.Modes, mode) {
		return nil
	}
	what := map[lease.Mode]string{lease.Exclusive: "exclusive locks", lease.Shared: "shared locks (--shared)", lease.Permit: "semaphores (--slots)"}
	f := usage("%s has no %s", store, what[mode])
	f.next = "redlatch help store lists others"
	return f
}

// besides reports whether it would be granted if nobody but these had asked.
func (s sharing) besides(holders []lease.Entry) bool {
	c := s.claim()
	return inventory.SlotsUsed(holders)+c.Weight() <= c.Capacity()
}

// sharedText says how a lock is held, if not by one alone.
func sharedText(holders []lease.Entry) string {
	switch holders[0].Mode {
	case lease.Shared:
		return " (shared)"
	case lease.Permit:
		return fmt.Sprintf(" (%d of %d slots)", inventory.SlotsUsed(holders), holders[0].Slots)
	}
	return ""
}

// countValue is a number of slots. 0 is refused: a script whose own number is missing would
// take another lock than it means.
type countValue struct{ n *int }

func (v countValue) Type() string { return "N" }

func (v countValue) String() string {
	if v.n == nil || *v.n == 0 {
		return ""
	}
	return strconv.Itoa(*v.n)
}

func (v countValue) Set(s string) error {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n >= lease.Whole {
		return fmt.Errorf("%q is no number of slots; they go from 1 to %d", s, lease.Whole-1)
	}
	*v.n = n
	return nil
}
