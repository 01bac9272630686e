//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// machine is a host whose clocks the test sets.
type machine struct {
	mu   sync.Mutex
	boot string
	up   time.Duration
	time time.Time
}

func (m *machine) host() host {
	return host{
		boot: m.boot,
		uptime: func() time.Duration {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.up
		},
		wall: func() time.Time {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.time
		},
	}
}

// advance advances both clocks.
func (m *machine) advance(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.up += d
	m.time = m.time.Add(d)
}

// set steps only the wall clock.
func (m *machine) set(by time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.time = m.time.Add(by)
}

func newMachine(boot string) *machine {
	return &machine{boot: boot, up: time.Hour, time: time.UnixMicro(1_764_551_336_000_000)}
}

// state returns the result of a new Store's attempt to acquire the lock.
func state(t *testing.T, dir string, h host) lease.State {
	t.Helper()
	s := openOn(t, dir, h)
	defer s.Close()
	c := claim(time.Hour)
	c.NoWait = true
	st := join(t, s, "n", c)
	if st.State == lease.Held {
		leave(t, s, "n", c.ID, lease.Seal{})
	}
	return st.State
}

func TestDetachedLeaseIgnoresWallClockSteps(t *testing.T) {
	for _, by := range []time.Duration{0, time.Minute, -time.Minute, 10 * 365 * 24 * time.Hour, -10 * 365 * 24 * time.Hour} {
		m := newMachine("one")
		dir := t.TempDir()
		s := detached(t, dir, m.host())
		join(t, s, "n", claim(time.Hour))
		s.Close()
		m.set(by)
		m.advance(time.Hour - time.Second)
		if got := state(t, dir, m.host()); got != lease.Busy {
			t.Errorf("clock stepped by %v, 1s before expiry: Join = %v", by, got)
		}
		m.set(-by)
		m.advance(2 * time.Second)
		if got := state(t, dir, m.host()); got != lease.Held {
			t.Errorf("clock stepped by %v and back, 1s after expiry: Join = %v", by, got)
		}
	}
}

// The boot clock keeps running during suspend.
func TestDetachedClaimEndsInSuspend(t *testing.T) {
	m := newMachine("one")
	dir := t.TempDir()
	s := detached(t, dir, m.host())
	c := claim(time.Hour)
	st := join(t, s, "n", c)
	m.advance(8 * time.Hour)
	if got := state(t, dir, m.host()); got != lease.Held {
		t.Errorf("Join after suspend = %v, want held", got)
	}
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Hour}
	if out := s.Renew(t.Context(), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Gone {
		t.Errorf("Renew = %+v, want gone", out[0])
	}
}

func TestHostClocks(t *testing.T) {
	h := thisHost()
	before := h.uptime()
	eventually(t, "the clock to advance", func() bool { return h.uptime() != before })
	if after := h.uptime(); after <= before || after > before+time.Minute {
		t.Errorf("uptime %v after %v", after, before)
	}
	if h.boot == "" && (runtime.GOOS == "linux" || runtime.GOOS == "windows") {
		t.Error("no boot ID")
	}
}

// Earlier releases discard all claims with another boot ID, so the two must not run together.
func TestDirectoryInUseByAnotherBootIsRejected(t *testing.T) {
	for _, other := range []string{"two", ""} {
		dir := t.TempDir()
		one := openOn(t, dir, boot("one", time.Now()))
		c := claim(time.Hour)
		join(t, one, "n", c)
		_, err := open(dir, Options{}, boot(other, time.Now()))
		rejected(t, err, dir, "another boot", "boot=one")
		if q, err := one.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 {
			t.Errorf("claims after the rejection: %+v, %v", q.Claims, err)
		}
		if st, err := openOn(t, dir, boot("one", time.Now())).Inspect(t.Context(), "n"); err != nil || len(st.Holders()) != 1 {
			t.Errorf("another Store in the same boot sees %+v, %v", st.Claims, err)
		}
	}
}

// Another boot ID does not prove that a holder is gone, because containers can have their own.
func TestDetachedClaimOutlastsAnotherBootID(t *testing.T) {
	for _, boots := range [][2]string{{"one", "two"}, {"", ""}, {"", "one"}, {"one", ""}} {
		dir := t.TempDir()
		m := newMachine(boots[0])
		s := detached(t, dir, m.host())
		join(t, s, "n", claim(time.Hour))
		s.Close()
		m.boot = boots[1]
		m.advance(time.Minute)
		if got := state(t, dir, m.host()); got != lease.Busy {
			t.Errorf("%q: Join = %v, want busy", boots, got)
		}
		m.advance(time.Hour)
		if got := state(t, dir, m.host()); got != lease.Held {
			t.Errorf("%q: Join after expiry = %v, want held", boots, got)
		}
	}
}

// Without a boot ID, as on systems other than Linux, a name's clock starts at the wall time. Fences
// then exceed any that were lost, and a free name leaves no file.
func TestUnknownBootCountsFromTheWallClock(t *testing.T) {
	m := newMachine("")
	dir := t.TempDir()
	s := openOn(t, dir, m.host())
	quiet(s) // on Windows, a removed file can be listed until its reader closes it
	c := claim(time.Hour)
	st := join(t, s, "n", c)
	if now := uint64(m.time.UnixMicro()); st.Ticket < now {
		t.Errorf("fence %d at %d", st.Ticket, now)
	}
	m.advance(time.Second)
	leave(t, s, "n", c.ID, lease.Seal{})
	if files, err := os.ReadDir(filepath.Join(dir, namesDir)); err != nil || len(files) > 0 {
		t.Errorf("left in the directory: %v, %v", files, err)
	}
	m.set(-time.Hour) // fences must still increase
	if again := join(t, s, "n", claim(time.Hour)); again.Ticket <= st.Ticket {
		t.Errorf("fence %d after %d", again.Ticket, st.Ticket)
	}
}

// A file in a newer format blocks its lock and is not modified, even after a reboot.
func TestNewerFormatIsRejectedAndPreserved(t *testing.T) {
	dir := t.TempDir()
	one := openOn(t, dir, boot("one", time.Now()))
	path := filepath.Join(dir, namesDir, stored.FileName("n"))
	const newer = "redlatch-queue 2 whatever\nthat means\n"
	must(t, os.WriteFile(path, []byte(newer), 0o600))
	crash(one)
	two := openOn(t, dir, boot("two", time.Now()))
	two.sweepNames("")
	if st, err := two.Join(t.Context(), "n", claim(time.Hour)); err == nil {
		t.Errorf("got %+v", st)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != newer {
		t.Errorf("the file is %q, %v", text, err)
	}
}

// An expired hold's token can neither renew nor release the next hold.
func TestExpiredDetachedTokenHasNoEffect(t *testing.T) {
	m := newMachine("one")
	dir := t.TempDir()
	s := detached(t, dir, m.host())
	old, next := claim(time.Minute), claim(time.Hour)
	st := join(t, s, "n", old)
	m.advance(2 * time.Minute)
	join(t, s, "n", next)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: old.ID, Ticket: st.Ticket}, TTL: time.Hour}
	if out := s.Renew(t.Context(), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Gone {
		t.Errorf("Renew = %+v, want gone", out[0])
	}
	if st := leave(t, s, "n", old.ID, lease.Seal{}); st.State != lease.Gone {
		t.Errorf("Leave = %+v, want gone", st)
	}
	if q, err := s.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != next.ID {
		t.Errorf("afterwards: %+v, %v", q.Claims, err)
	}
}

// A Store with another boot ID can get past New if the boot file is missing or an earlier release is
// starting.
func TestLiveClaimOutlastsAnotherBootID(t *testing.T) {
	dir := t.TempDir()
	join(t, openOn(t, dir, newMachine("one").host()), "n", claim(time.Hour))
	must(t, os.Remove(filepath.Join(dir, bootFile)))
	if got := state(t, dir, newMachine("two").host()); got != lease.Busy {
		t.Errorf("Join = %v, want busy", got)
	}
}

func TestOnlyOneOfTwoStartingBootsIsAccepted(t *testing.T) {
	for range 20 {
		dir := t.TempDir()
		var stores [2]*Store
		var wg sync.WaitGroup
		for i, id := range []string{"one", "two"} {
			wg.Go(func() { stores[i], _ = open(dir, Options{}, newMachine(id).host()) })
		}
		wg.Wait()
		if stores[0] != nil && stores[1] != nil {
			t.Error("both Stores opened the directory")
		}
		for _, s := range stores {
			if s != nil {
				s.Close()
			}
		}
	}
}

// A name's file can outlast a wrong wall clock. Its error must not affect later seals at a reboot.
func TestCorrectedClockDoesNotAffectLaterSeals(t *testing.T) {
	for _, wrong := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		dir, m := t.TempDir(), newMachine("one")
		m.set(wrong)
		s := openOn(t, dir, m.host())
		s.stopHousekeeping()
		<-s.housekeepingDone
		first := sealName(t, s, "n", time.Minute)
		m.set(-wrong)
		m.advance(2 * time.Minute)
		if second := sealName(t, s, "n", time.Hour); second <= first {
			t.Errorf("off by %v: fence %d after %d", wrong, second, first)
		}
		s.Close()
		m.boot = "two"
		m.advance(30 * time.Minute)
		if q, err := openOn(t, dir, m.host()).Inspect(t.Context(), "n"); err != nil || q.Seal().For != 30*time.Minute {
			t.Errorf("off by %v: the seal lasts for %v, want 30m (%v)", wrong, q.Seal().For, err)
		}
	}
}
