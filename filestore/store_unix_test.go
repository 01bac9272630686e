//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package filestore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// conformanceName is the store's row in the feature table.
const conformanceName = "filestore"

func TestDirectoryAndFilesArePrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	s := newStore(t, dir)
	join(t, s, "n", claim(time.Minute))
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// That also applies to a moved directory, because other processes use the original path.
func TestRemovedDirectoryLosesItsClaims(t *testing.T) {
	for _, test := range []struct {
		what string
		do   func(dir string) error
		same bool // recreate the directory
	}{
		{"removed", os.RemoveAll, false},
		{"removed and recreated", os.RemoveAll, true},
		{"removed in part", func(dir string) error { return os.RemoveAll(filepath.Join(dir, namesDir)) }, true},
		{"moved", func(dir string) error { return os.Rename(dir, dir+"-old") }, false},
		{"moved and recreated", func(dir string) error { return os.Rename(dir, dir+"-old") }, true},
	} {
		t.Run(test.what, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "d")
			s := newStore(t, dir)
			mine, queued := claim(time.Minute), claim(time.Minute)
			st := join(t, s, "n", mine)
			waits := join(t, s, "n", queued)
			var waited lease.Standing
			result := make(chan error, 1)
			ctx := newWaitContext(testContext(t))
			go func() {
				var err error
				waited, err = s.Wait(ctx, "n", queued.ID, waits.Rev)
				result <- err
			}()
			ctx.awaitWaiter()
			for test.do(dir) != nil { // housekeeping may be creating a file
				if ctx.Err() != nil {
					t.Fatal("cannot remove or move the directory")
				}
			}
			if test.same {
				join(t, newStore(t, dir), "n", claim(time.Minute))
			}
			ref := driver.Ref{Name: "n", Token: lease.Token{ID: mine.ID, Ticket: st.Ticket}, TTL: time.Minute}
			if out := s.Renew(ctx, []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Gone {
				t.Errorf("Renew = %v, %v; want Gone", out.State, out.Err)
			}
			if err := <-result; err != nil || waited.State != lease.Gone {
				t.Errorf("Wait = %v, %v; want Gone", waited.State, err)
			}
			if st, err := s.Leave(ctx, "n", mine.ID, 0, lease.Seal{}); err != nil || st.State != lease.Gone {
				t.Errorf("Leave = %v, %v; want Gone", st.State, err)
			}
		})
	}
}

func TestStoreContinuesInANewDirectory(t *testing.T) {
	dir, ctx := filepath.Join(t.TempDir(), "d"), testContext(t)
	s := newStore(t, dir)
	move := func() {
		if err := os.Rename(dir, filepath.Join(t.TempDir(), "old")); err != nil {
			t.Fatal(err)
		}
	}
	move()
	if _, err := s.Inspect(ctx, "n"); err != nil {
		t.Error(err)
	}
	move()
	for name, err := range s.Names(ctx, "") {
		t.Errorf("Names = %q, %v", name, err)
	}
	move()
	mine := claim(time.Minute)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: mine.ID, Ticket: join(t, s, "n", mine).Ticket}, TTL: time.Minute}
	if out := s.Renew(ctx, []driver.Ref{ref})[0]; out.State != lease.Held {
		t.Errorf("Renew = %v, %v; want Held", out.State, out.Err)
	}
	if st := join(t, newStore(t, dir), "n", claim(time.Minute)); st.State != lease.Waiting {
		t.Errorf("another Store's claim is %v, want Waiting", st.State)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	move()
	if _, err := s.Join(ctx, "n", mine); err == nil {
		t.Error("a closed Store opened a new directory")
	}
}

// The process that has a lifeline relies on claims that outlast a crash of this one.
func TestOldLifelineKeepsClaimsInANewDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	s := newStore(t, dir)
	lifeline, err := s.Lifeline()
	if err != nil {
		t.Fatal(err)
	}
	defer lifeline.Close()
	if err := os.Rename(dir, dir+"-old"); err != nil {
		t.Fatal(err)
	}
	join(t, s, "n", claim(time.Minute))
	if err := os.RemoveAll(filepath.Join(dir, aliveDir)); err != nil { // makes the Store appear dead
		t.Fatal(err)
	}
	if st := join(t, newStore(t, dir), "n", claim(time.Minute)); st.State != lease.Waiting {
		t.Errorf("another Store's claim is %v, want Waiting", st.State)
	}
}

func TestSymbolicLinksAreNotFollowed(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	target := filepath.Join(dir, namesDir, "target")
	if err := os.WriteFile(target, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	sh := s.shardOf("n").file
	for _, test := range []struct {
		link, to string
		rejected bool // otherwise the link is removed
	}{
		{filepath.Join(namesDir, "n"), "target", true},
		{sh, filepath.Join(namesDir, "target"), true},
		{filepath.Join(namesDir, string(stored.Mark)+sh), "target", false},
	} {
		link := filepath.Join(dir, test.link)
		os.Remove(link)
		if err := os.Symlink(test.to, link); err != nil {
			t.Fatal(err)
		}
		// Reading the link's target would cause a different error.
		if st, err := s.Join(testContext(t), "n", claim(time.Minute)); errors.Is(err, syscall.ELOOP) != test.rejected || (err != nil) != test.rejected {
			t.Errorf("%s: %v, %v", test.link, st.State, err)
		}
		os.Remove(link)
	}
	if text, _ := os.ReadFile(target); string(text) != "precious" {
		t.Errorf("the target was changed to %q", text)
	}
}

// Locking a deleted file would not exclude other processes.
func TestDeletedLockFileIsNoticed(t *testing.T) {
	dir := t.TempDir()
	s, other := newStore(t, dir), newStore(t, dir)
	sh := s.shardOf("n")
	join(t, s, "n", claim(time.Minute))
	if err := os.Remove(filepath.Join(dir, sh.file)); err != nil {
		t.Fatal(err)
	}
	join(t, other, "n", claim(time.Minute))
	if err := s.lockShard(testContext(t), sh); err != nil {
		t.Fatal(err)
	}
	defer sh.release()
	if now, err := os.Lstat(filepath.Join(dir, sh.file)); err != nil || !os.SameFile(now, sh.info) {
		t.Errorf("locked a deleted file: %v", err)
	}
}
