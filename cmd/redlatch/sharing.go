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
--shared allows any number of shared holders and excludes exclusive ones. --slots N
allows N holders at a time. All users of a name must specify the same N; a mismatch is a
usage error (exit code 64) while the name is in use. For both kinds of lock, the fence
gives only the order of arrival and cannot protect a resource.`

func (s *sharing) flags(f *pflag.FlagSet) {
	f.BoolVarP(&s.shared, "shared", "s", false, "acquire a shared (reader) lock")
	f.Var(countValue{&s.slots}, "slots", "use the lock as a semaphore with `N` slots")
	f.Var(countValue{&s.weight}, "weight", "with --slots, occupy `K` slots (default 1)")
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
		return usage("--shared and --slots are mutually exclusive")
	case s.weight > 0 && s.slots == 0:
		return usage("--weight requires --slots")
	case s.weight > s.slots:
		return usage("--weight %d exceeds --slots %d", s.weight, s.slots)
	}
	mode := s.claim().Mode
	if slices.Contains(can.Modes, mode) {
		return nil
	}
	what := map[lease.Mode]string{lease.Exclusive: "exclusive locks", lease.Shared: "shared locks (--shared)", lease.Permit: "semaphores (--slots)"}
	f := usage("%s does not support %s", store, what[mode])
	f.next = "redlatch help store lists other stores"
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
		return fmt.Errorf("invalid number of slots %q: use a number from 1 to %d", s, lease.Whole-1)
	}
	*v.n = n
	return nil
}
