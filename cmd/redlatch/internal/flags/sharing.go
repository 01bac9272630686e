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

// Sharing holds the flags that select a lock mode. The zero value is exclusive.
type Sharing struct {
	Shared        bool
	Slots, weight int
}

// SharingHelp describes those flags.
const SharingHelp = `
--shared allows any number of shared holders and excludes exclusive ones.
--slots N allows N holders at a time. All users of a name must specify the
same N; a mismatch is a usage error (exit code 64) while the name is in use.
For both kinds of lock, the fence gives only the order of arrival and cannot
protect a resource.

For a limit that changes, such as 8, use --slots 1000000 --weight
$((1000000 / 8)). This is exact for limits up to 1000. While users disagree,
the higher limit is never exceeded.`

// AddFlags defines --shared, --slots and --weight.
func (s *Sharing) AddFlags(f *pflag.FlagSet) {
	f.BoolVarP(&s.Shared, "shared", "s", false, "acquire a shared (reader) lock")
	f.Var(countValue{&s.Slots}, "slots", "use the lock as a semaphore with `N` slots")
	f.Var(countValue{&s.weight}, "weight", "with --slots, occupy `K` slots (default 1)")
	help.Group(f, "Lease", "shared", "slots", "weight")
}

// Apply sets the mode in o.
func (s Sharing) Apply(o *redlatch.Options) {
	o.Shared, o.Slots, o.Weight = s.Shared, s.Slots, s.weight
}

// Claim returns a claim with the selected mode.
func (s Sharing) Claim() lease.Claim {
	switch {
	case s.Slots > 0:
		return lease.Claim{Mode: lease.Permit, Slots: s.Slots, Need: s.weight}
	case s.Shared:
		return lease.Claim{Mode: lease.Shared}
	}
	return lease.Claim{}
}

// Check rejects conflicting flags and modes that the store does not support.
func (s Sharing) Check(features driver.Features, store string) error {
	switch {
	case s.Shared && s.Slots > 0:
		return exit.Usagef("--shared and --slots are mutually exclusive")
	case s.weight > 0 && s.Slots == 0:
		return exit.Usagef("--weight requires --slots")
	case s.weight > s.Slots:
		return exit.Usagef("--weight %d exceeds --slots %d", s.weight, s.Slots)
	}
	mode := s.Claim().Mode
	if slices.Contains(features.Modes, mode) {
		return nil
	}
	what := map[lease.Mode]string{lease.Exclusive: "exclusive locks", lease.Shared: "shared locks (--shared)", lease.Permit: "semaphores (--slots)"}
	f := exit.Usagef("%s does not support %s", store, what[mode])
	f.Hint = "redlatch help store lists other stores"
	return f
}

// FitsWith reports whether the lock could be granted alongside holders, ignoring waiters.
func (s Sharing) FitsWith(holders []lease.Entry) bool {
	c := s.Claim()
	return inventory.SlotsUsed(holders)+c.Weight() <= c.Capacity()
}
