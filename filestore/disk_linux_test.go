package filestore

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestFullDisk(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	mount(t, dir, 0, "size=256k,mode=700")
	s := newStore(t, dir)
	mine, queued := claim(time.Hour), claim(time.Hour)
	held := join(t, s, "n", mine)
	empty := fill(t, dir)
	var fault *driver.Fault
	if _, err := s.Join(t.Context(), "n", queued); !errors.As(err, &fault) || fault.Kind != driver.Unavailable || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("join on a full disk: %v", err)
	}
	q, err := s.Inspect(t.Context(), "n")
	if err != nil || len(q.Claims) != 1 || q.Claims[0].ID != mine.ID {
		t.Errorf("after the failed join: %+v, %v", q.Claims, err)
	}
	if st := leave(t, s, "n", mine.ID, lease.Seal{}); st.State != lease.Held {
		t.Errorf("release on a full disk: %+v", st)
	}
	empty()
	if st := join(t, s, "n", queued); st.State != lease.Held || st.Ticket <= held.Ticket {
		t.Errorf("afterwards: %+v, fence before %d", st, held.Ticket)
	}
}

func TestReadOnlyDisk(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	mount(t, dir, syscall.MS_RDONLY, "")
	_, err := New(filepath.Join(dir, "locks"), Options{})
	var fault *driver.Fault
	if !errors.As(err, &fault) || fault.Kind != driver.Denied || !errors.Is(err, syscall.EROFS) {
		t.Errorf("got %v", err)
	}
}

const namespaceEnv = "REDLATCH_TEST_MOUNT_NAMESPACE"

// inMountNamespace reports whether the test may mount file systems. If not, it runs the test in a
// process with its own mount namespace. Without root, a user namespace provides the privilege.
func inMountNamespace(t *testing.T) bool {
	t.Helper()
	if os.Getenv(namespaceEnv) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), namespaceEnv+"=1", "GORACE=atexit_sleep_ms=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("in a mount namespace, which requires root or user namespaces: %v\n%s", err, out)
	}
	return false
}

// mount mounts a tmpfs at dir. It requires inMountNamespace.
func mount(t *testing.T, dir string, flags uintptr, options string) {
	t.Helper()
	mountKind(t, "tmpfs", dir, flags, options)
}

func mountKind(t *testing.T, kind, dir string, flags uintptr, options string) {
	t.Helper()
	must(t, syscall.Mount(kind, dir, kind, flags, options))
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
}

// fill fills dir's file system until empty is called.
func fill(t *testing.T, dir string) (empty func()) {
	t.Helper()
	path := filepath.Join(dir, "ballast")
	f, err := os.Create(path)
	for err == nil {
		_, err = f.Write(make([]byte, 512))
	}
	f.Close()
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	return func() { os.Remove(path) }
}

// On a full disk, holders can renew, release and hand off, also from another process. The reserve
// is restored afterward.
func TestFullDiskLetsHoldersRenewAndRelease(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	mount(t, dir, 0, "size=512k,mode=700")
	a, b := newStore(t, dir), newStore(t, dir)
	settled(t, a)
	for round := range 2 {
		var holders, waiters []lease.Claim
		var standing []lease.Standing
		names := []string{"one", "two", "three", "four", "five"}
		for _, name := range names {
			h, w := claim(time.Hour), claim(time.Hour)
			h.Owner.Name, w.Owner.Name = strings.Repeat("h", 60), strings.Repeat("w", 60)
			standing = append(standing, join(t, a, name, h))
			join(t, b, name, w)
			holders, waiters = append(holders, h), append(waiters, w)
		}
		empty := fill(t, dir)

		var fault *driver.Fault
		_, err := b.Join(testContext(t), "new", claim(time.Minute))
		if !errors.As(err, &fault) || fault.Kind != driver.Unavailable || !errors.Is(err, syscall.ENOSPC) ||
			!strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "free some space") {
			t.Errorf("round %d: join: %v", round, err)
		}
		other, err := New(dir, Options{}) // a new process that releases by token
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		over := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { // other processes try to reserve the freed space
			for {
				select {
				case <-over:
					return
				case <-time.After(time.Microsecond):
					_ = b.reserveSpace()
				}
			}
		})
		for i, name := range names {
			ref := driver.Ref{Name: name, Token: lease.Token{ID: holders[i].ID, Ticket: standing[i].Ticket}, TTL: 2 * time.Hour}
			if out := a.Renew(testContext(t), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Held {
				t.Errorf("round %d: renewal of %s: %+v", round, name, out[0])
			}
		}
		for i, name := range names {
			if st := leave(t, other, name, holders[i].ID, lease.Seal{}); st.State != lease.Held {
				t.Errorf("round %d: release of %s: %+v", round, name, st)
			}
			if q, err := b.Inspect(testContext(t), name); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != waiters[i].ID {
				t.Errorf("round %d: %s after the release: %+v, %v", round, name, q.Claims, err)
			}
		}
		close(over)
		wg.Wait()
		other.Close()
		empty()
		for i, name := range names {
			leave(t, b, name, waiters[i].ID, lease.Seal{})
		}
		_ = a.reserveSpace() // as its housekeeping does every minute
	}
	if files, err := os.ReadDir(filepath.Join(dir, namesDir)); err != nil || len(files) > 0 {
		t.Errorf("left in the directory: %v, %v", files, err)
	}
}

// Running out of inodes is handled like running out of space.
func TestDiskWithoutInodesLetsHoldersRenewAndRelease(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	mount(t, dir, 0, "size=1m,nr_inodes=90,mode=700")
	a, b := newStore(t, dir), newStore(t, dir)
	h, w := claim(time.Hour), claim(time.Hour)
	join(t, a, "n", h)
	join(t, b, "n", w)
	settled(t, a)
	var err error
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, "ballast"+strconv.Itoa(i)), nil, 0o600)
	}
	if st, err := b.Join(testContext(t), "n", claim(time.Minute)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("join: %+v, %v", st, err)
	}
	if st := leave(t, a, "n", h.ID, lease.Seal{}); st.State != lease.Held {
		t.Errorf("release: %+v", st)
	}
	if q, err := b.Inspect(testContext(t), "n"); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != w.ID {
		t.Errorf("after the release: %+v, %v", q.Claims, err)
	}
}

// Once a renewal has freed the reserve, new jobs must not take that space.
func TestNewClaimsDoNotUseTheReserve(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	dir := t.TempDir()
	mount(t, dir, 0, "size=1m,mode=700")
	s := newStore(t, dir)
	settled(t, s)
	mine := claim(time.Hour)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: mine.ID, Ticket: join(t, s, "n", mine).Ticket}, TTL: time.Hour}
	renew := func() {
		t.Helper()
		ref.TTL += time.Hour
		if out := s.Renew(testContext(t), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
			t.Fatalf("renewal: %v, %v", out.State, out.Err)
		}
	}
	empty := fill(t, dir)
	renew()
	for i := range 20 {
		other, c := newStore(t, dir), claim(time.Hour)
		other.stopHousekeeping()
		<-other.housekeepingDone // its attempt to restore the reserve takes the space briefly
		for _, name := range []string{"n", "other" + strconv.Itoa(i)} {
			renew() // frees the reserve again
			if st, err := other.Join(testContext(t), name, c); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("Join(%s) = %v, %v; want ENOSPC", name, st.State, err)
			}
			_, _ = other.Leave(testContext(t), name, c.ID, 0, lease.Seal{}) // the withdrawal, which may fail too
		}
		renew()
	}
	if st := leave(t, s, "n", mine.ID, lease.Seal{For: time.Hour}); st.State != lease.Held {
		t.Errorf("release: %+v", st)
	}
	empty()
	if st := join(t, s, "other", claim(time.Hour)); st.State != lease.Held {
		t.Errorf("with free space: %+v", st)
	}
}

// A full or read-only disk must not stop jobs whose lock directory is in memory.
func TestSealStaysInMemoryUntilTheDiskIsWritable(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	for _, readOnly := range []bool{false, true} {
		disk, dir, m := t.TempDir(), t.TempDir(), newMachine("one")
		mount(t, disk, 0, "size=256k,mode=700")
		s := openWithArchive(t, dir, disk, m)
		var warnings []string
		s.OnWarning(func(message string) { warnings = append(warnings, message) })
		sealName(t, s, "removed", time.Hour)
		if len(warnings) != 0 {
			t.Errorf("warnings with a writable disk: %q", warnings)
		}
		restore := func() { must(t, syscall.Mount("", disk, "", syscall.MS_REMOUNT, "")) }
		if readOnly {
			must(t, syscall.Mount("", disk, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
		} else {
			restore = fill(t, disk)
		}
		sealName(t, s, "n", time.Hour)
		unseal(t, s, "removed")
		m.advance(2 * lease.Tombstone)
		s.sweepNames("")
		wantSealed(t, s, map[string]bool{"n": true, "removed": false})
		if len(warnings) != 1 || !strings.Contains(warnings[0], "cannot write to "+s.SealDir()) {
			t.Errorf("warnings = %q, want one that names the directory", warnings)
		}
		restore()
		s.sweepNames("")
		wantSealed(t, openWithArchive(t, t.TempDir(), disk, m), map[string]bool{"n": true, "removed": false})
	}
}

// The mounts hide the host's own directories.
func TestRootsSealsSurviveReboot(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	mount(t, "/var/lib", 0, "mode=755")
	mount(t, "/run", 0, "mode=755")
	const dir = "/run/lock/redlatch"
	s, other := newStore(t, dir), newStore(t, dir+"2")
	sealName(t, s, "n", time.Hour)
	if s.SealDir() != "/var/lib/redlatch-seals" || other.SealDir() != dir+"2" {
		t.Errorf("the seals are in %s and %s", s.SealDir(), other.SealDir())
	}
	mount(t, "/run", 0, "mode=755")
	wantSealed(t, newStore(t, dir), map[string]bool{"n": true})
	wantSealed(t, newStore(t, dir+"/fallback"), map[string]bool{"n": false})
}

func TestCopiesOfRootsSealsUseHalfOfTheMemory(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}
	const dir, seals = "/run/lock/redlatch", 300
	for size, allCopied := range map[int]bool{600 * os.Getpagesize(): false, 2000 * os.Getpagesize(): true} {
		mount(t, "/var/lib", 0, "mode=755")
		mount(t, "/run", 0, "mode=755,size="+strconv.Itoa(size))
		s := newStore(t, dir)
		settled(t, s)
		for i := range seals {
			sealName(t, s, strconv.Itoa(i), time.Hour)
		}
		if n := countFiles(t, dir, namesDir); (n == seals) != allCopied {
			t.Errorf("%d of %d seals are copied to a file system of %d bytes", n, seals, size)
		}
	}
}
