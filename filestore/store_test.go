//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/precheck"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func newStore(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := New(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, s)
	return s
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func claim(ttl time.Duration) lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: ttl} }

// testContext returns a context that times out only if the test hangs.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func join(t *testing.T, s *Store, name string, c lease.Claim) lease.Standing {
	t.Helper()
	st, err := s.Join(testContext(t), name, c)
	if err != nil {
		t.Fatalf("join %q: %v", name, err)
	}
	return st
}

func leave(t *testing.T, s *Store, name, id string, seal lease.Seal) lease.Standing {
	t.Helper()
	st, err := s.Leave(testContext(t), name, id, 0, seal)
	if err != nil {
		t.Fatalf("leave %q: %v", name, err)
	}
	return st
}

func wait(t *testing.T, s *Store, name string, id string, st lease.Standing) lease.Standing {
	t.Helper()
	st, err := s.Wait(testContext(t), name, id, st.Rev)
	if err != nil {
		t.Fatalf("wait %q: %v", name, err)
	}
	return st
}

func TestTwoStoresOfOneProcessExcludeEachOther(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	first, second := claim(time.Minute), claim(time.Minute)
	held := join(t, a, "n", first)
	if held.State != lease.Held {
		t.Fatalf("first: %v", held.State)
	}
	queued := join(t, b, "n", second)
	if queued.State != lease.Waiting || queued.Holder == nil || queued.Holder.ID != first.ID {
		t.Fatalf("second: %+v", queued)
	}
	leave(t, a, "n", first.ID, lease.Seal{})
	got := wait(t, b, "n", second.ID, queued)
	if got.State != lease.Held || got.Ticket <= held.Ticket {
		t.Fatalf("second after the release: %+v, first had ticket %d", got, held.Ticket)
	}
}

func TestClaimsOfDeadStoreAreRemoved(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	dead, live := claim(time.Hour), claim(time.Hour)
	join(t, a, "n", dead)
	queued := join(t, b, "n", live)
	for _, f := range a.self.open {
		f.Close() // as the kernel does when a process exits
	}
	if got := wait(t, b, "n", live.ID, queued); got.State != lease.Held {
		t.Fatalf("got %+v", got)
	}
}

// joinBehindShortLease queues a claim behind a short lease that hold acquires. If a machine stall
// outlasts that lease, it uses a longer one.
func joinBehindShortLease(t *testing.T, s *Store, hold func(ttl time.Duration)) (lease.Claim, lease.Standing) {
	t.Helper()
	for ttl := 100 * time.Millisecond; ; ttl *= 2 {
		began := time.Now()
		hold(ttl)
		c := claim(time.Hour)
		st := join(t, s, "n", c)
		mayHaveExpired := time.Since(began) >= ttl/2 // allows for a coarse clock
		if st.State == lease.Waiting || !mayHaveExpired {
			return c, st
		}
		leave(t, s, "n", c.ID, lease.Seal{})
	}
}

func TestClosedStoreKeepsItsClaims(t *testing.T) {
	dir := t.TempDir()
	var a *Store
	b := newStore(t, dir)
	mine, queued := joinBehindShortLease(t, b, func(ttl time.Duration) {
		a = newStore(t, dir)
		join(t, a, "n", claim(ttl))
		a.Close()
	})
	if queued.State != lease.Waiting {
		t.Fatalf("Join after the holder's Store was closed = %v, want waiting", queued.State)
	}
	if got := wait(t, b, "n", mine.ID, queued); got.State != lease.Held {
		t.Fatalf("after the lease: %+v", got)
	}
	if _, err := a.Join(t.Context(), "n", claim(time.Minute)); !errors.Is(err, precheck.ErrClosed) {
		t.Errorf("join on a closed Store: %v", err)
	}
}

// A Join in flight during Close must either fail or keep its lock. This must not happen:
//
//	A's join waits for the lock file
//	A is closed: nothing is held
//	A's join acquires the lock
//	A unregisters, and B acquires the lock too
func TestCloseDuringAJoin(t *testing.T) {
	dir := t.TempDir()
	s, other := newStore(t, dir), newStore(t, dir)
	sh := other.shardOf("n")
	must(t, other.lockShard(t.Context(), sh))
	joined := make(chan lease.Standing, 1)
	go func() {
		st, _ := s.Join(t.Context(), "n", claim(time.Minute)) // only Close can end it
		joined <- st
	}()
	eventually(t, "the join to begin", func() bool { return len(s.shardOf("n").turn) > 0 })
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		s.Close()
	}()
	select {
	case <-closed:
	case <-time.After(time.Minute):
		t.Error("Close waits for a lock file that another Store holds")
	}
	sh.release()
	<-closed
	if st := <-joined; st.State == lease.Held && join(t, other, "n", claim(time.Minute)).State == lease.Held {
		t.Error("two holders")
	}
}

func TestCloseWithoutClaimsRemovesStoreFiles(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	c := claim(time.Minute)
	join(t, s, "n", c)
	leave(t, s, "n", c.ID, lease.Seal{})
	s.Close()
	for _, sub := range []string{aliveDir, wakeDir} {
		if files, err := os.ReadDir(filepath.Join(dir, sub)); err != nil || len(files) > 0 {
			t.Errorf("%s: %v, %v", sub, files, err)
		}
	}
}

func TestCorruptFileBlocksLock(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	tests := []struct {
		what, text string
		is         error
	}{
		{"empty", "", errNotLockFile},
		{"truncated", "redlatch-queue 1 5\n{\"name\":", stored.ErrBroken},
		{"something else", "hello\n", errNotLockFile},
		{"newer format", "redlatch-queue 2 5 6\nwhatever\n", lease.ErrNewer},
		{"no checksum", "redlatch-queue 1 5\n{\"name\":\"n\"}\n", stored.ErrBroken},
		{"wrong checksum", "redlatch-queue 1 5 00000000\n{\"name\":\"n\"}\n", stored.ErrBroken},
		{"another name's", summed(5, "{\"name\":\"other\"}\n"), nil},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			path := filepath.Join(dir, namesDir, stored.FileName("n"))
			if err := os.WriteFile(path, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := s.Join(t.Context(), "n", claim(time.Minute))
			var fault *driver.Fault
			if !errors.As(err, &fault) || fault.Kind != driver.Misplaced || !strings.Contains(err.Error(), path) {
				t.Fatalf("got %v", err)
			}
			if test.is != nil && !errors.Is(err, test.is) {
				t.Errorf("got %v, want %v", err, test.is)
			}
			if text, _ := os.ReadFile(path); string(text) != test.text {
				t.Errorf("the file was changed to %q", text)
			}
		})
	}
}

func TestCallsTimeOutWhileShardIsLocked(t *testing.T) {
	dir := t.TempDir()
	s, other := newStore(t, dir), newStore(t, dir)
	sh := other.shardOf("n")
	if err := other.lockShard(t.Context(), sh); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	var err error
	for limit := 30 * time.Millisecond; ctx.Err() == nil; limit *= 2 {
		brief, end := context.WithTimeout(ctx, limit)
		_, err = s.Join(brief, "n", claim(time.Minute))
		end()
		if err == nil || strings.Contains(err.Error(), sh.file) {
			break // otherwise it timed out before reaching the lock file
		}
	}
	var fault *driver.Fault
	if !errors.Is(err, context.DeadlineExceeded) || !errors.As(err, &fault) || fault.Kind != driver.Unavailable ||
		!strings.Contains(err.Error(), filepath.Join(dir, sh.file)) {
		t.Fatalf("got %v", err)
	}
	sh.release()
	join(t, s, "n", claim(time.Minute))
}

// A process that is stopped during an update blocks renewals only in that shard.
func TestRenewalsDoNotWaitForOtherShards(t *testing.T) {
	const firstTTL = 10 * time.Minute
	dir := t.TempDir()
	s, stopped := newStore(t, dir), newStore(t, dir)
	sh := stopped.shardOf("0")
	var refs []driver.Ref
	for i := range 20 {
		name, c := strconv.Itoa(i), claim(firstTTL)
		st := join(t, s, name, c)
		refs = append(refs, driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Hour})
	}
	must(t, stopped.lockShard(t.Context(), sh))
	defer sh.release()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	outcomes := make(chan []driver.Outcome, 1)
	go func() { outcomes <- s.Renew(ctx, refs) }()

	blocked := func(ref driver.Ref) bool { return stopped.shardOf(ref.Name) == sh }
	for _, ref := range refs {
		if blocked(ref) {
			continue
		}
		servertest.Eventually(t, servertest.Patience, "the renewal of "+ref.Name, func() bool {
			q, err := s.Inspect(ctx, ref.Name)
			must(t, err)
			return len(q.Claims) == 1 && q.Claims[0].Expires.Sub(q.Now) > 2*firstTTL
		})
	}
	cancel()
	for i, out := range <-outcomes {
		switch ref := refs[i]; {
		case blocked(ref) && !errors.Is(out.Err, context.Canceled):
			t.Errorf("%s, in the locked shard: got %v, %v; want a cancellation", ref.Name, out.State, out.Err)
		case !blocked(ref) && (out.Err != nil || out.State != lease.Held):
			t.Errorf("%s: got %v, %v; want held", ref.Name, out.State, out.Err)
		}
	}
}

// boot returns a host that booted at the given wall time.
func boot(id string, wall time.Time) host {
	h := thisHost()
	up := h.uptime()
	return host{
		boot:   id,
		uptime: func() time.Duration { return h.uptime() - up },
		wall:   func() time.Time { return wall.Add(h.uptime() - up) },
	}
}

func openOn(t *testing.T, dir string, h host) *Store {
	t.Helper()
	s, err := open(dir, Options{}, h)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, s)
	return s
}

// crash makes a Store appear dead without any cleanup.
func crash(s *Store) {
	for _, f := range s.self.open {
		f.Close()
	}
}

func TestRebootEndsClaimsAndKeepsFencesAndSeals(t *testing.T) {
	dir := t.TempDir()
	start := time.Now()
	one := openOn(t, dir, boot("one", start))
	c := claim(time.Hour)
	held := join(t, one, "held", c)
	sealer := claim(time.Hour)
	join(t, one, "sealed", sealer)
	leave(t, one, "sealed", sealer.ID, lease.Seal{For: time.Hour, Value: "done"})
	idle := claim(time.Hour)
	free := join(t, one, "free", idle)
	leave(t, one, "free", idle.ID, lease.Seal{})
	before, err := one.Node(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	crash(one)

	// The wall clock is wrong after the reboot, as with a dead RTC battery.
	two := openOn(t, dir, boot("two", start.Add(-24*365*time.Hour)))
	after, err := two.Node(t.Context())
	if err != nil || after.ID == before.ID {
		t.Errorf("the node is %q after %q, %v", after.ID, before.ID, err)
	}
	if st := join(t, two, "held", claim(time.Hour)); st.State != lease.Held || st.Ticket <= held.Ticket {
		t.Errorf("lock held in the previous boot: %+v after %d", st, held.Ticket)
	}
	if st := join(t, two, "free", claim(time.Hour)); st.Ticket <= free.Ticket {
		t.Errorf("fence %d after %d", st.Ticket, free.Ticket)
	}
	st := join(t, two, "sealed", claim(time.Hour))
	if st.State != lease.Waiting || st.Seal.Value != "done" || st.Seal.For > time.Hour || st.Seal.For < 59*time.Minute {
		t.Errorf("seal from the previous boot: %+v", st)
	}
}

func TestSealEndsByTheWallClockAcrossBoots(t *testing.T) {
	dir := t.TempDir()
	start := time.Now()
	one := openOn(t, dir, boot("one", start))
	c := claim(time.Hour)
	join(t, one, "n", c)
	leave(t, one, "n", c.ID, lease.Seal{For: time.Hour})
	crash(one)
	two := openOn(t, dir, boot("two", start.Add(2*time.Hour)))
	if st := join(t, two, "n", claim(time.Hour)); st.State != lease.Held {
		t.Errorf("two hours later: %+v", st)
	}
}

// A power failure can leave unsynced files empty or with holes. They are removed only by the first
// Store after a reboot.
func TestTornFilesAreRemovedAfterReboot(t *testing.T) {
	dir := t.TempDir()
	one := openOn(t, dir, boot("one", time.Now()))
	torn := map[string]string{"empty": "", "zeros": "redlatch-queue\x00\x00\x00\n", "short": "redlatch-queue 1 5\n{\"name\""}
	for name, text := range torn {
		if err := os.WriteFile(filepath.Join(dir, namesDir, stored.FileName(name)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	damaged := filepath.Join(dir, namesDir, "damaged")
	if err := os.WriteFile(damaged, []byte("no file of ours\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	same := openOn(t, dir, boot("one", time.Now()))
	for name := range torn {
		if st, err := same.Join(t.Context(), name, claim(time.Hour)); err == nil {
			t.Errorf("%s, in the same boot: %+v", name, st)
		}
	}
	crash(one)
	crash(same)
	two := openOn(t, dir, boot("two", time.Now()))
	for name := range torn {
		if st := join(t, two, name, claim(time.Hour)); st.State != lease.Held {
			t.Errorf("%s, in the next boot: %+v", name, st)
		}
	}
	if st, err := two.Join(t.Context(), "damaged", claim(time.Hour)); err == nil {
		t.Errorf("damaged, in the next boot: %+v", st)
	}
}

func TestDetachedClaimOutlivesItsStore(t *testing.T) {
	dir := t.TempDir()
	a, b := detached(t, dir, thisHost()), newStore(t, dir)
	c := claim(time.Hour)
	st := join(t, a, "n", c)
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, aliveDir, a.self.id)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the liveness file remains after Close, with no bound claims: %v", err)
	}
	crash(a)
	if st := join(t, b, "n", claim(time.Hour)); st.State != lease.Waiting {
		t.Errorf("Join while held: %+v", st)
	}
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Hour}
	if out := b.Renew(t.Context(), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Held {
		t.Errorf("renewed by another process: %+v", out[0])
	}
	crash(b)
	d := newStore(t, dir)
	if q, err := d.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 {
		t.Errorf("after both are dead: %+v, %v", q.Claims, err)
	}
	if st := leave(t, d, "n", c.ID, lease.Seal{}); st.State != lease.Held {
		t.Errorf("released by another process: %+v", st)
	}
}

func TestDetachedClaimEndsWithItsLease(t *testing.T) {
	dir := t.TempDir()
	a, b := detached(t, dir, thisHost()), newStore(t, dir)
	var first lease.Standing
	c, st := joinBehindShortLease(t, b, func(ttl time.Duration) { first = join(t, a, "n", claim(ttl)) })
	if st.State != lease.Waiting {
		t.Fatalf("Join while held: %+v", st)
	}
	if st = wait(t, b, "n", c.ID, st); st.State != lease.Held || st.Ticket <= first.Ticket {
		t.Errorf("after its lease: %+v after %d", st, first.Ticket)
	}
}

// After a detached renewal, the lease must survive the process that acquired it.
func TestDetachedRenewalUnbindsClaim(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), detached(t, dir, thisHost())
	c := claim(time.Hour)
	st := join(t, a, "n", c)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Hour}
	for _, s := range []*Store{b, a} {
		if out := s.Renew(t.Context(), []driver.Ref{ref}); out[0].Err != nil || out[0].State != lease.Held {
			t.Fatalf("renewed: %+v", out[0])
		}
	}
	crash(a)
	if q, err := b.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 {
		t.Errorf("its first process is dead: %+v, %v", q.Claims, err)
	}
}

// A waiting claim is useless without its process.
func TestDetachedClaimIsBoundUntilGranted(t *testing.T) {
	dir := t.TempDir()
	first := newStore(t, dir)
	c := claim(time.Hour)
	join(t, first, "n", c)
	dies, stays := detached(t, dir, thisHost()), detached(t, dir, thisHost())
	gone, mine := claim(time.Hour), claim(time.Hour)
	join(t, dies, "n", gone)
	st := join(t, stays, "n", mine)
	crash(dies)
	leave(t, first, "n", c.ID, lease.Seal{})
	if st = wait(t, stays, "n", mine.ID, st); st.State != lease.Held {
		t.Fatalf("behind a dead waiter: %+v", st)
	}
	crash(stays)
	if q, err := first.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 {
		t.Errorf("the holder is detached: %+v, %v", q.Claims, err)
	}
}

func detached(t *testing.T, dir string, h host) *Store {
	t.Helper()
	s, err := open(dir, Options{Detached: true}, h)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, s)
	return s
}

func TestFileReturnsRecordPath(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	join(t, s, "../A b", claim(time.Hour))
	if _, err := os.Stat(File(dir, "../A b")); err != nil {
		t.Error(err)
	}
}

// Every Store that has renewed a claim relies on it.
func TestClaimSurvivesWhileAnyRenewerIsAlive(t *testing.T) {
	dir := t.TempDir()
	a, b, c := newStore(t, dir), newStore(t, dir), newStore(t, dir)
	mine := claim(time.Hour)
	st := join(t, a, "n", mine)
	out := b.Renew(t.Context(), []driver.Ref{{Name: "n", Token: lease.Token{ID: mine.ID, Ticket: st.Ticket}, TTL: time.Hour}})
	if out[0].Err != nil || out[0].State != lease.Held {
		t.Fatalf("renewed by another Store: %+v", out[0])
	}
	crash(a)
	other := claim(time.Hour)
	other.NoWait = true
	if st := join(t, c, "n", other); st.State != lease.Busy {
		t.Errorf("only the renewing Store is alive: %+v", st)
	}
	crash(b)
	if st := join(t, c, "n", other); st.State != lease.Held {
		t.Errorf("both are dead: %+v", st)
	}
}

// A notification is lost if the releasing process is killed before sending it.
func TestPollRecoversLostNotification(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	first, second := claim(time.Hour), claim(time.Hour)
	join(t, a, "n", first)
	queued := join(t, b, "n", second)
	removePipe(t, b)
	result := waitInBackground(t, b, "n", second.ID, queued)
	leave(t, a, "n", first.ID, lease.Seal{})
	if st := <-result; st.State != lease.Held {
		t.Errorf("got %+v", st)
	}
}

// One waiter polls for all of the Store's waiters on that name.
func TestPollWakesOtherWaiters(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	first, second, third := claim(time.Hour), claim(time.Hour), claim(time.Hour)
	join(t, a, "n", first)
	next, last := join(t, b, "n", second), join(t, b, "n", third)
	removePipe(t, b)
	poller := waitInBackground(t, b, "n", third.ID, last)
	result := waitInBackground(t, b, "n", second.ID, next)
	leave(t, a, "n", first.ID, lease.Seal{})
	if st := <-result; st.State != lease.Held {
		t.Errorf("got %+v", st)
	}
	leave(t, b, "n", second.ID, lease.Seal{})
	if st := <-poller; st.State != lease.Held {
		t.Errorf("the polling waiter: %+v", st)
	}
}

func TestSweepRemovesFilesOfDeadStores(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	join(t, a, "n", claim(time.Hour))
	leave(t, a, "late", lease.NewID(), lease.Seal{}) // a tombstone
	b.Close()
	b = newStore(t, dir)
	join(t, b, "kept", claim(time.Hour))
	crash(a)
	if a.pipe == nil {
		must(t, os.WriteFile(filepath.Join(dir, wakeDir, a.self.id), nil, 0o600), os.WriteFile(filepath.Join(dir, wakeDir, b.self.id), nil, 0o600))
	}
	old := time.Now().Add(-time.Hour)
	for _, path := range []string{filepath.Join(aliveDir, a.self.id), filepath.Join(wakeDir, a.self.id), filepath.Join(aliveDir, b.self.id)} {
		must(t, os.Chtimes(filepath.Join(dir, path), old, old))
	}
	exists := func(path ...string) bool {
		_, err := os.Lstat(filepath.Join(dir, filepath.Join(path...)))
		return err == nil
	}
	// b skips its sweep if a background sweep has just started.
	for ctx := testContext(t); exists(aliveDir, a.self.id) || exists(wakeDir, a.self.id) || exists(namesDir, "n"); elapsed.Pause(ctx, time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatal("the dead Store's files remain")
		}
		if err := os.Chtimes(filepath.Join(dir, sweptFile), old, old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		b.sweep()
	}
	for _, path := range []string{filepath.Join(namesDir, "kept"), filepath.Join(namesDir, "late"), filepath.Join(aliveDir, b.self.id), filepath.Join(wakeDir, b.self.id)} {
		if !exists(path) {
			t.Errorf("%s is gone", path)
		}
	}
}

// A cleaner of temporary files has deleted the liveness file.
func TestDeletedLivenessFileIsRecreated(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	if err := a.alive.Remove(a.self.id); err != nil {
		t.Fatal(err)
	}
	if err := a.touch(); err != nil {
		t.Fatal(err)
	}
	if b.dead(a.self.id) {
		t.Error("a live Store appears dead")
	}
	crash(a) // closes the deleted file
}

// A claim does not inherit the detached state of an expired claim with the same ID.
func TestRejoinedClaimIsBound(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	c := claim(20 * time.Millisecond)
	join(t, a, "n", c)
	err := a.update(t.Context(), "n", func(r *record, _ time.Time, _ func(string) bool) error {
		r.Bound[c.ID] = nil
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for { // Inspect does not write, so the expired claim stays in the file until the next Join
		if q, err := b.Inspect(testContext(t), "n"); err != nil {
			t.Fatal(err)
		} else if len(q.Claims) == 0 {
			break
		}
	}
	c.TTL = time.Hour
	if st := join(t, a, "n", c); st.State != lease.Held {
		t.Fatalf("again: %+v", st)
	}
	crash(a)
	if st := join(t, b, "n", claim(time.Hour)); st.State != lease.Held {
		t.Errorf("after the crash: %+v", st)
	}
}

// Otherwise, an unset variable would put each program's locks in its own working directory.
func TestEmptyDirectoryNameIsRejected(t *testing.T) {
	if s, err := New("", Options{}); err == nil {
		s.Close()
		t.Error("New accepted an empty directory")
	}
}

// within fails the test if f hangs.
func within(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Fatalf("%s: timed out", what)
	}
}

func denied(t *testing.T, what string, err error, words ...string) {
	t.Helper()
	var fault *driver.Fault
	if !errors.As(err, &fault) || fault.Kind != driver.Denied {
		t.Errorf("%s: %v, want a fault of kind Denied", what, err)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%s: error %q does not contain %q", what, err, word)
		}
	}
}

func rejected(t *testing.T, err error, words ...string) {
	t.Helper()
	var fault *driver.Fault
	if !errors.As(err, &fault) || fault.Kind != driver.Refused {
		t.Errorf("%v, want a fault of kind Refused", err)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("error %q does not contain %q", err, word)
		}
	}
}

// sealName acquires and seals a name, and returns the fence. unseal can remove the seal.
func sealName(t *testing.T, s *Store, name string, d time.Duration) uint64 {
	t.Helper()
	c := claim(d)
	st := join(t, s, name, c)
	if left := leave(t, s, name, c.ID, lease.Seal{For: d, Value: "done", Victim: c.ID}); left.State != lease.Held {
		t.Fatalf("%s was not held: %+v", name, left)
	}
	return st.Ticket
}

// closeAtEnd closes the Store's files when the test ends, even if it has claims, because an open file
// can prevent the removal of its directory.
func closeAtEnd(t *testing.T, s *Store) {
	t.Cleanup(func() {
		s.Close()
		s.current.Load().closeFiles()
	})
}

// quiet ends the background work of the Stores, which briefly opens their files.
func quiet(stores ...*Store) {
	for _, s := range stores {
		s.beginClose()
		<-s.housekeepingDone
	}
}

// eventually waits until condition is true.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for ctx := testContext(t); !condition(); {
		if !elapsed.Pause(ctx, time.Millisecond) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// removePipe makes s miss its notifications.
func removePipe(t *testing.T, s *Store) {
	t.Helper()
	if s.pipe != nil {
		must(t, os.Remove(filepath.Join(s.dir, wakeDir, s.self.id)))
	}
}
