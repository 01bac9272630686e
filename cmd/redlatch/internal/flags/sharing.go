package flags

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// Sharing says with how many others a lock is held: none, as a rule.
type Sharing struct {
	Shared        bool
	Slots, weight int
}

// SharingHelp is a part of the help of those who take a lock.
const SharingHelp = `
--shared allows any number of shared holders and excludes exclusive ones. --slots N
allows N holders at a time. All users of a name must specify the same N; a mismatch is a
usage error (exit code 64) while the name is in use. For both kinds of lock, the fence
gives only the order of arrival and cannot protect a resource.`

func (s *Sharing) AddFlags(f *pflag.FlagSet) {
	f.BoolVarP(&s.Shared, "shared", "s", false, "acquire a shared (reader) lock")
	f.Var(countValue{&s.Slots}, "slots", "use the lock as a semaphore with `N` slots")
	f.Var(countValue{&s.weight}, "weight", "with --slots, occupy `K` slots (default 1)")
	help.Group(f, "Lease", "shared", "slots", "weight")
}

// Apply puts it into those of the library.
func (s Sharing) Apply(o *redlatch.Options) {
	o.Shared, o.Slots, o.Weight = s.Shared, s.Slots, s.weight
}

// Claim is what a lock like that is asked for with.
func (s Sharing) Claim() lease.Claim {
	switch {
	case s.Slots > 0:
		return lease.Claim{Mode: lease.Permit, Slots: s.Slots, Need: s.weight}
	case s.Shared:
		return lease.Claim{Mode: lease.Shared}
	}
	return lease.Claim{}
}

// Check refuses what cannot be, and what the store does not have.
func (s Sharing) Check(can driver.Features, store string) error {
	switch {
	case s.Shared && s.Slots > 0:
		return exit.Usagef("--shared and --slots are mutually exclusive")
	case s.weight > 0 && s.Slots == 0:
		return exit.Usagef("--weight requires --slots")
	case s.weight > s.Slots:
		return exit.Usagef("--weight %d exceeds --slots %d", s.weight, s.Slots)
	}
	mode := s.Claim().Mode
	if slices.Contains(can.Modes, mode) {
		return nil
	}
	what := map[lease.Mode]string{lease.Exclusive: "exclusive locks", lease.Shared: "shared locks (--shared)", lease.Permit: "semaphores (--slots)"}
	f := exit.Usagef("%s does not support %s", store, what[mode])
	f.Hint = "redlatch help store lists other stores"
	return f
}

// FitsWith reports whether it would be granted if nobody but these had asked.
func (s Sharing) FitsWith(holders []lease.Entry) bool {
	c := s.Claim()
	return inventory.SlotsUsed(holders)+c.Weight() <= c.Capacity()
}
