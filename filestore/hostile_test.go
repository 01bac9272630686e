//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package filestore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// otherUID is a user ID that need not exist on this machine.
const otherUID = 54321

// owners maps paths to the user and group that chown has assigned to their files.
var owners sync.Map

type ownership struct {
	file     fs.FileInfo
	uid, gid uint32
}

func init() {
	actual := ownerOf
	ownerOf = func(info fs.FileInfo) (uid, gid uint32) {
		for _, value := range owners.Range {
			if o := value.(ownership); os.SameFile(o.file, info) {
				return o.uid, o.gid
			}
		}
		return actual(info)
	}
	ownGroup = os.Geteuid // as on a system with a group for each user
}

// chown makes this package see another owner for a file until the test ends. It needs no privileges.
func chown(t *testing.T, path string, uid, gid int) error {
	info, err := os.Lstat(path)
	if err == nil {
		owners.Store(path, ownership{info, uint32(uid), uint32(gid)})
		t.Cleanup(func() { owners.Delete(path) })
	}
	return err
}

// settled waits until housekeeping has created the spare and swept files.
func settled(t *testing.T, s *Store) {
	t.Helper()
	for ctx := testContext(t); ; elapsed.Pause(ctx, time.Millisecond) {
		info, err := s.top.Lstat(spareFile)
		_, swept := s.top.Lstat(sweptFile)
		if err == nil && info.Size() == spareSize && swept == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatal("no space was reserved")
		}
	}
}

func TestDirectoryWritableByOthersIsRejected(t *testing.T) {
	type verdict int
	const (
		accepted          verdict = iota
		rejectedByDefault         // OthersMayWrite accepts it
		alwaysRejected
	)
	tests := []struct {
		what    string
		make    func(t *testing.T, base string) (dir string)
		verdict verdict
		words   []string // expected in the error
	}{
		{"writable by all users", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), os.Chmod(base+"/d", 0o777))
			return base + "/d"
		}, rejectedByDefault, []string{"/d", "writable by all users", "chmod go-w"}},
		{"world-writable and sticky", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), os.Chmod(base+"/d", 0o777|os.ModeSticky))
			return base + "/d"
		}, rejectedByDefault, []string{"/d", "writable by all users"}},
		{"sticky parent", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/tmp", 0o700), os.Chmod(base+"/tmp", 0o777|os.ModeSticky))
			return base + "/tmp/d"
		}, accepted, nil},
		{"world-writable ancestor", func(t *testing.T, base string) string {
			must(t, os.MkdirAll(base+"/up/on/d", 0o700), os.Chmod(base+"/up", 0o777))
			return base + "/up/on/d"
		}, rejectedByDefault, []string{"/up/on/d", "/up in its path", "writable by all users"}},
		{"own link", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/real", 0o700), os.Symlink("./real/../real", base+"/link"))
			return base + "/link/d"
		}, accepted, nil},
		{"link to a world-writable directory", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/open", 0o700), os.Chmod(base+"/open", 0o777), os.Symlink(base+"/open", base+"/link"))
			return base + "/link/d"
		}, rejectedByDefault, []string{"/open in its path", "writable by all users"}},
		{"link cycle", func(t *testing.T, base string) string {
			must(t, os.Symlink("b", base+"/a"), os.Symlink("a", base+"/b"))
			return base + "/a/d"
		}, alwaysRejected, []string{"/a/d"}},
		{"world-readable", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), os.Chmod(base+"/d", 0o755))
			return base + "/d"
		}, accepted, nil},
		{"world-writable subdirectory", func(t *testing.T, base string) string {
			must(t, os.MkdirAll(base+"/d/names", 0o700), os.Chmod(base+"/d/names", 0o777))
			return base + "/d"
		}, rejectedByDefault, []string{"/d/names", "writable by all users"}},
		{"subdirectory is a link", func(t *testing.T, base string) string {
			must(t, os.MkdirAll(base+"/d/else", 0o700), os.Symlink("else", base+"/d/names"))
			return base + "/d"
		}, alwaysRejected, []string{"/d/names", "link"}},
		{"owned by another user", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), chown(t, base+"/d", otherUID, 0))
			return base + "/d"
		}, rejectedByDefault, []string{"/d", "user 54321", "user " + strconv.Itoa(os.Geteuid())}},
		{"parent owned by another user", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/home", 0o755), chown(t, base+"/home", otherUID, 0))
			return base + "/home/d"
		}, rejectedByDefault, []string{"/home in its path", "user 54321"}},
		{"another group may write", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), chown(t, base+"/d", os.Geteuid(), otherUID), os.Chmod(base+"/d", 0o770))
			return base + "/d"
		}, rejectedByDefault, []string{"/d", "writable by group 54321"}},
		{"writable by the private group", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/d", 0o700), chown(t, base+"/d", os.Geteuid(), os.Geteuid()), os.Chmod(base+"/d", 0o770))
			return base + "/d"
		}, accepted, nil},
		{"another user's link", func(t *testing.T, base string) string {
			must(t, os.Mkdir(base+"/real", 0o700), os.Symlink("real", base+"/link"), chown(t, base+"/link", otherUID, 0))
			return base + "/link"
		}, rejectedByDefault, []string{"/link", "user 54321"}},
		{"subdirectory owned by another user", func(t *testing.T, base string) string {
			must(t, os.MkdirAll(base+"/d/alive", 0o700), chown(t, base+"/d/alive", otherUID, 0))
			return base + "/d"
		}, rejectedByDefault, []string{"/d/alive", "user 54321"}},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			base := t.TempDir()
			must(t, os.Chmod(base, 0o700))
			dir := test.make(t, base)
			s, err := New(dir, Options{})
			if err == nil {
				s.Close()
			}
			if test.verdict == accepted {
				if err != nil {
					t.Error(err)
				}
				return
			}
			denied(t, test.what, err, test.words...)
			s, err = New(dir, Options{OthersMayWrite: true})
			if test.verdict == alwaysRejected {
				if err == nil {
					s.Close()
					t.Error("OthersMayWrite accepted the directory")
				}
				return
			}
			if err != nil {
				t.Fatalf("with OthersMayWrite: %v", err)
			}
			s.Close()
		})
	}
}

// With OthersMayWrite, root would create files that the directory's owner cannot open.
func TestRootIsAdvisedToRunAsTheOwner(t *testing.T) {
	base := t.TempDir()
	must(t, os.Chmod(base, 0o700), os.Mkdir(base+"/service", 0o700), chown(t, base+"/service", otherUID, otherUID))
	isRoot := os.Geteuid() == 0
	for _, dir := range []string{base + "/service", base + "/service/locks"} {
		_, err := New(dir, Options{})
		denied(t, dir, err, "user 54321", "run as the owner")
		if advised := strings.Contains(err.Error(), "others_may_write"); advised == isRoot {
			t.Errorf("user %d: error = %q, want others_may_write for every user except root", os.Geteuid(), err)
		}
	}
}

// The Store must not follow, block on or write to anything but its own regular files.
func TestIrregularFilesAreNotOpened(t *testing.T) {
	kinds := []struct {
		what string
		make func(t *testing.T, path string) error
	}{
		{"a pipe", func(_ *testing.T, path string) error { return syscall.Mkfifo(path, 0o600) }},
		{"a directory", func(_ *testing.T, path string) error { return os.Mkdir(path, 0o700) }},
		{"a link", func(_ *testing.T, path string) error { return os.Symlink("precious", path) }},
		{"an external link", func(_ *testing.T, path string) error { return os.Symlink("/dev/zero", path) }},
		{"another user's file", func(t *testing.T, path string) error {
			return errors.Join(os.WriteFile(path, nil, 0o666), chown(t, path, otherUID, 0))
		}},
	}
	for _, kind := range kinds {
		t.Run(kind.what, func(t *testing.T) {
			dir := t.TempDir()
			s := newStore(t, dir)
			settled(t, s)
			place := func(file string) (path string) {
				path = filepath.Join(dir, file)
				os.Remove(path)
				must(t, os.WriteFile(filepath.Join(filepath.Dir(path), "precious"), []byte("precious"), 0o600), kind.make(t, path))
				return path
			}
			within(t, "a name's file", func() {
				path := place(filepath.Join(namesDir, stored.FileName("n")))
				_, err := s.Join(testContext(t), "n", claim(time.Minute))
				denied(t, "join", err, path)
				_, err = s.Inspect(testContext(t), "n")
				denied(t, "inspect", err, path)
			})
			within(t, "a lock file", func() {
				path := place(s.shardOf("m").file)
				_, err := s.Join(testContext(t), "m", claim(time.Minute))
				denied(t, "join", err, path)
			})
			within(t, "a Store's file", func() {
				id := lease.NewID()
				place(filepath.Join(aliveDir, id))
				if s.dead(id) {
					t.Error("an unreadable liveness file counts as dead")
				}
			})
			within(t, "housekeeping", func() {
				place(sweptFile)
				place(spareFile)
				_ = s.reserveSpace()
				s.sweep()
			})
			within(t, "the boot file", func() {
				path := place(bootFile)
				_, err := New(dir, Options{})
				denied(t, "New", err, path)
			})
			for _, sub := range []string{"", namesDir, aliveDir} {
				if text, err := os.ReadFile(filepath.Join(dir, sub, "precious")); string(text) != "precious" {
					t.Errorf("%s/precious is %q now, %v", sub, text, err)
				}
			}
		})
	}
}

// Permissions widened by chmod -R are restored before use.
func TestPrivatePermissionsAreRestored(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	c := claim(time.Minute)
	join(t, s, "n", c)
	leave(t, s, "n", c.ID, lease.Seal{})
	s.Close()
	lock := s.shardOf("n").file
	for _, file := range []string{namesDir, aliveDir, wakeDir, lock} {
		must(t, os.Chmod(filepath.Join(dir, file), 0o755))
	}
	s = newStore(t, dir)
	join(t, s, "n", claim(time.Minute))
	for _, file := range []string{namesDir, aliveDir, wakeDir, lock} {
		info, err := os.Lstat(filepath.Join(dir, file))
		if err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is open to others: %v, %v", file, info.Mode(), err)
		}
	}
}

// The kernel denies other users all access, even if the directory itself is readable.
func TestOtherUserHasNoAccess(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	dir := filepath.Join(t.TempDir(), "locks")
	must(t, os.Chmod(filepath.Dir(dir), 0o700), os.Mkdir(dir, 0o755))
	s := newStore(t, dir)
	settled(t, s)
	join(t, s, "n", claim(time.Hour))
	sealName(t, s, "sealed", time.Hour)
	checked := 0
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		info, err := d.Info()
		if checked++; err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
	if checked < 10 {
		t.Errorf("only %d files were checked", checked)
	}
}

// Another user creates the directory, or a link in its path, first.
func TestPreparedDirectoryIsRejected(t *testing.T) {
	base := t.TempDir()
	dir, link := filepath.Join(base, "locks"), filepath.Join(base, "link")
	must(t, os.Chmod(base, 0o777|os.ModeSticky), newStore(t, dir).Close(), chown(t, dir, otherUID, otherUID))
	must(t, os.Mkdir(filepath.Join(base, "real"), 0o700), os.Symlink("real", link), chown(t, link, otherUID, otherUID))
	for _, path := range []string{dir, filepath.Join(link, "locks")} {
		_, err := New(path, Options{})
		denied(t, path, err, path, "user 54321")
	}
	if _, err := os.Lstat(filepath.Join(base, "real", "locks")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a directory was created through the link: %v", err)
	}
}
