//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package filestore

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

const maxCopies = 3

// openWithArchive opens dir as a directory that is cleared at boot, with its seals under disk. If disk
// is "", the Store behaves like an earlier release. It sweeps only on request.
func openWithArchive(t *testing.T, dir, disk string, m *machine) *Store {
	t.Helper()
	h := m.host()
	if disk != "" {
		hasRoom := func() bool {
			markers, _ := fs.Glob(os.DirFS(dir), copiesDir+"/*/*")
			return len(markers) < maxCopies
		}
		h.archive = func(string) archive { return archive{filepath.Join(disk, "seals"), hasRoom} }
	}
	s := openOn(t, dir, h)
	s.OnWarning(func(message string) { t.Log(message) })
	s.stopHousekeeping()
	<-s.housekeepingDone
	return s
}

func unseal(t *testing.T, s *Store, name string) {
	t.Helper()
	q, err := s.Inspect(t.Context(), name)
	must(t, err)
	leave(t, s, name, q.Seal().Victim, lease.Seal{})
}

// wantSealed checks each name with Inspect, Names and Join.
func wantSealed(t *testing.T, s *Store, want map[string]bool) {
	t.Helper()
	listed := make(map[string]int)
	for name, err := range s.Names(t.Context(), "") {
		must(t, err)
		listed[name]++
	}
	for name, sealed := range want {
		q, err := s.Inspect(t.Context(), name)
		must(t, err)
		c := claim(time.Hour)
		c.NoWait = true
		st := join(t, s, name, c)
		if (q.Seal().Value == "done") != sealed || (listed[name] == 1) != sealed || (st.State == lease.Busy) != sealed {
			t.Errorf("%s has seal %+v, is listed %d times and joins as %v; want sealed = %v", name, q.Seal(), listed[name], st.State, sealed)
		}
		if st.State == lease.Held {
			leave(t, s, name, c.ID, lease.Seal{})
		}
	}
}

func countFiles(t *testing.T, path ...string) int {
	t.Helper()
	files, err := os.ReadDir(filepath.Join(path...))
	must(t, err)
	return len(files)
}

func TestSealsSurviveClearedDirectory(t *testing.T) {
	dir, disk, m := t.TempDir(), t.TempDir(), newMachine("one")
	s := openWithArchive(t, dir, disk, m)
	join(t, s, "held", claim(2*time.Hour))
	if n := countFiles(t, disk); n != 0 {
		t.Errorf("a lock without a seal created %d files on the disk", n)
	}
	fence := sealName(t, s, "n", time.Hour)
	sealName(t, s, "short", time.Minute)
	sealName(t, s, "removed", time.Hour)
	unseal(t, s, "removed")

	dir, m.boot = t.TempDir(), "two"
	m.advance(30 * time.Minute)
	s = openWithArchive(t, dir, disk, m)
	wantSealed(t, s, map[string]bool{"n": true, "short": false, "removed": false, "held": false})
	c := claim(time.Hour)
	st := join(t, s, "n", c)
	if st.State != lease.Waiting || st.Seal.For != 30*time.Minute || st.Ticket <= fence {
		t.Errorf("after the reboot: %+v, want 30m left and a ticket above %d", st, fence)
	}
	m.advance(30 * time.Minute)
	if st := join(t, s, "n", c); st.State != lease.Held {
		t.Errorf("after the seal: %+v", st)
	}
	leave(t, s, "n", c.ID, lease.Seal{})
	s.sweepNames("")
	if n := countFiles(t, disk, "seals", namesDir); n != 0 {
		t.Errorf("%d expired seals remain on the disk", n)
	}
}

func TestArchivedSealsAreSharedWithEarlierReleases(t *testing.T) {
	dir, disk, m := t.TempDir(), t.TempDir(), newMachine("one")
	old := openWithArchive(t, dir, "", m)
	sealName(t, old, "old", time.Hour)
	s := openWithArchive(t, dir, disk, m)
	sealName(t, s, "new", time.Hour)
	sealName(t, s, "removed", time.Hour)
	join(t, s, "held", claim(time.Hour))
	if st := join(t, old, "held", claim(time.Hour)); st.State != lease.Waiting {
		t.Errorf("the earlier release joins a held lock as %v", st.State)
	}
	unseal(t, old, "removed")
	m.advance(2 * lease.Tombstone)
	old.sweepNames("")
	want := map[string]bool{"old": true, "new": true, "removed": false}
	wantSealed(t, old, want)
	if q, err := s.Inspect(t.Context(), "removed"); err != nil || q.Seal().Closed() {
		t.Errorf("the removed seal is %+v (%v)", q.Seal(), err)
	}
	s.sweepNames("")

	dir, m.boot = t.TempDir(), "two"
	old = openWithArchive(t, dir, "", m)
	leave(t, old, "new", lease.NewID(), lease.Seal{}) // creates a file without the seal
	s = openWithArchive(t, dir, disk, m)
	if q, err := s.Inspect(t.Context(), "new"); err != nil || !q.Seal().Closed() {
		t.Errorf("the earlier release's file hides the seal (%v)", err)
	}
	s.sweepNames("")
	wantSealed(t, old, want)
	wantSealed(t, s, want)
}

func TestSealsDoNotFillTheLockDirectory(t *testing.T) {
	dir, disk, m := t.TempDir(), t.TempDir(), newMachine("one")
	s, want := openWithArchive(t, dir, disk, m), make(map[string]bool)
	for i := range 6 {
		want[strconv.Itoa(i)] = true
		sealName(t, s, strconv.Itoa(i), time.Hour)
	}
	waiter := claim(time.Hour)
	join(t, s, "5", waiter)
	leave(t, s, "5", waiter.ID, lease.Seal{})
	unseal(t, s, "4")
	want["4"] = false
	leave(t, s, "3", lease.NewID(), lease.Seal{}) // a tombstone
	m.advance(2 * lease.Tombstone)
	s.sweepNames("")
	if n := countFiles(t, dir, namesDir); n != maxCopies {
		t.Errorf("the lock directory has %d records, want %d", n, maxCopies)
	}
	wantSealed(t, s, want)
}

// A seal that cannot be read must not look like a job that has not run.
func TestUnreadableArchiveBlocksTheLock(t *testing.T) {
	for what, damage := range map[string]func(archive string) error{
		"corrupt":        func(archive string) error { return os.WriteFile(File(archive, "n"), []byte("other\n"), 0o600) },
		"world-writable": func(archive string) error { return os.Chmod(archive, 0o777) },
	} {
		disk, m := t.TempDir(), newMachine("one")
		sealName(t, openWithArchive(t, t.TempDir(), disk, m), "n", time.Hour)
		must(t, damage(filepath.Join(disk, "seals")))
		if st, err := openWithArchive(t, t.TempDir(), disk, m).Join(t.Context(), "n", claim(time.Hour)); err == nil {
			t.Errorf("%s: Join = %v, want an error", what, st.State)
		}
	}
}

// Containers can share the lock directory while each has its own archive, or none that it can use.
func TestResetIsNotUndoneByAnotherArchive(t *testing.T) {
	for what, disk := range map[string]string{"its own": t.TempDir(), "none": os.DevNull} {
		dir, m := t.TempDir(), newMachine("one")
		host, container := openWithArchive(t, dir, t.TempDir(), m), openWithArchive(t, dir, disk, m)
		sealName(t, host, what, time.Hour)
		container.sweepNames("")
		unseal(t, container, what)
		m.advance(2 * lease.Tombstone)
		container.sweepNames("")
		wantSealed(t, host, map[string]bool{what: false})
	}
}
