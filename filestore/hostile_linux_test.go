package filestore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// The test binary runs as another user, who is only permitted to list the directory.
func TestOtherUserHasNoAccess(t *testing.T) {
	asRoot(t)
	base, err := os.MkdirTemp("/tmp", "redlatch-hostile-") // other users cannot traverse the parents of t.TempDir
	must(t, err, os.Chmod(base, 0o755))
	t.Cleanup(func() { os.RemoveAll(base) })
	dir := filepath.Join(base, "locks")
	must(t, os.Mkdir(dir, 0o755))

	s := newStore(t, dir)
	mine, queued := claim(time.Hour), claim(time.Hour)
	held := join(t, s, "n", mine)
	join(t, s, "n", queued)
	sealer := claim(time.Hour)
	join(t, s, "sealed", sealer)
	leave(t, s, "sealed", sealer.ID, lease.Seal{For: time.Hour, Value: "secret"})

	out := asOtherUser(t, "attack", dir)
	lines := bufio.NewScanner(bytes.NewReader(out))
	tried := 0
	for lines.Scan() {
		if what, ok := strings.CutPrefix(lines.Text(), "could: "); ok {
			t.Errorf("another user could %s", what)
		} else if strings.HasPrefix(lines.Text(), "could not: ") {
			tried++
		}
	}
	if tried < 50 {
		t.Errorf("only %d operations were attempted:\n%s", tried, out)
	}
	q, err := s.Inspect(t.Context(), "n")
	if err != nil || len(q.Claims) != 2 || q.Claims[0].ID != mine.ID || q.Claims[0].Ticket != held.Ticket {
		t.Errorf("afterwards: %+v, %v", q.Claims, err)
	}
	within(t, "a join afterwards", func() { join(t, s, "other", claim(time.Hour)) })
}

// asOtherUser runs a role as another user and returns its output.
func asOtherUser(t *testing.T, role string, args ...string) []byte {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", args...) // that user cannot access the binary's directory
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), roleEnv+"="+role, "GORACE=atexit_sleep_ms=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUID, Gid: otherUID}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return out
}

func init() { roles["attack"], roles["prepare"] = attack, prepare }

// attack attempts each file operation on every entry of the directory.
func attack(dir string) error {
	try := func(what string, err error) {
		if err == nil {
			fmt.Println("could:", what)
			return
		}
		fmt.Println("could not:", what, err)
	}
	loot, err := os.MkdirTemp("/tmp", "redlatch-loot-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(loot)

	paths := []string{dir}
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if path != dir {
			paths = append(paths, path)
		}
		return nil // ignore unreadable directories
	})
	for _, sub := range []string{namesDir, aliveDir, wakeDir} {
		if _, err := os.ReadDir(filepath.Join(dir, sub)); err == nil {
			fmt.Println("could: list", sub)
		}
	}
	paths = append(paths, filepath.Join(dir, namesDir, "n"), filepath.Join(dir, namesDir, "sealed")) // guessable names
	for i, path := range paths {
		info, err := os.Lstat(path)
		isDir := err == nil && info.IsDir()
		if !isDir {
			_, err := os.ReadFile(path)
			try("read "+path, err)
			f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
			try("write to "+path, err)
			if err == nil {
				f.Close()
			}
			fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_NONBLOCK, 0)
			if err == nil {
				err = syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB)
			}
			try("lock "+path, err)
			stolen := filepath.Join(loot, fmt.Sprint(i))
			if os.Link(path, stolen) == nil { // a hard link grants no permissions
				_, err := os.ReadFile(stolen)
				try("read a hard link to "+path, err)
				try("truncate a hard link to "+path, os.Truncate(stolen, 0))
			}
		} else {
			try("make a file in "+path, os.WriteFile(filepath.Join(path, "planted"), nil, 0o600))
			try("make a link in "+path, os.Symlink("/etc/passwd", filepath.Join(path, "link")))
			try("make a pipe in "+path, syscall.Mkfifo(filepath.Join(path, "pipe"), 0o600))
		}
		try("rename "+path, os.Rename(path, filepath.Join(loot, "moved")))
		try("replace "+path, os.Rename(loot, path))
		try("remove "+path, os.RemoveAll(path))
		try("chmod "+path, os.Chmod(path, 0o777))
		try("take "+path, os.Chown(path, otherUID, otherUID))
	}
	for _, o := range []Options{{}, {OthersMayWrite: true}} {
		s, err := New(dir, o)
		try(fmt.Sprintf("use it as a Store %+v", o), err)
		if err == nil {
			st, err := s.Join(context.Background(), "n", claim(time.Minute))
			try(fmt.Sprintf("join (%v)", st.State), err)
		}
	}
	return nil
}

// Another user creates the directory first.
func TestPreparedDirectoryIsRejected(t *testing.T) {
	asRoot(t)
	base, err := os.MkdirTemp("/tmp", "redlatch-hostile-")
	must(t, err, os.Chmod(base, 0o777|os.ModeSticky))
	t.Cleanup(func() { os.RemoveAll(base) })
	dir := filepath.Join(base, "locks")
	asOtherUser(t, "prepare", dir)
	_, err = New(dir, Options{})
	denied(t, "a prepared directory", err, dir, "user 54321")
	_, err = New(filepath.Join(base, "link", "locks"), Options{})
	if err == nil {
		t.Error("a prepared link was followed")
	}
	if _, err := os.Lstat(filepath.Join(base, "real", "locks")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a directory was created through the link: %v", err)
	}
}

func prepare(dir string) error {
	base := filepath.Dir(dir)
	s, err := New(dir, Options{})
	if err != nil {
		return err
	}
	return errors.Join(s.Close(), os.Chmod(dir, 0o777),
		os.Mkdir(filepath.Join(base, "real"), 0o777), os.Symlink("real", filepath.Join(base, "link")))
}

// The file system type is checked for the directory and for mounts inside it. ramfs simulates a
// network file system.
func TestFL07NetworkFileSystemIsRejected(t *testing.T) {
	const ramfs = 0x858458f6
	for _, sub := range []string{"", namesDir} {
		dir := t.TempDir()
		must(t, os.MkdirAll(filepath.Join(dir, sub), 0o700))
		mountKind(t, "ramfs", filepath.Join(dir, sub), 0, "mode=700")
		remoteTypes[ramfs] = "testfs"
		_, err := New(dir, Options{})
		forced, forcedErr := New(dir, Options{AnyFileSystem: true})
		delete(remoteTypes, ramfs)
		rejected(t, err, filepath.Join(dir, sub), "testfs", "local directory")
		if forcedErr != nil {
			t.Fatalf("with AnyFileSystem: %v", forcedErr)
		}
		forced.Close()
	}
}

// The statfs magic numbers are from linux/magic.h and the file systems' sources.
func TestFileSystemTypes(t *testing.T) {
	for kind, want := range map[uint32]bool{
		0x6969: true, 0x517b: true, 0xff534d42: true, 0xfe534d42: true, 0x01021997: true, 0x65735546: true, 0x00c36400: true, 0x0bd00bd0: true,
		0xef53: false, 0x58465342: false, 0x9123683e: false, 0x01021994: false, 0x794c7630: false, 0x2fc12fc1: false, 0xf15f: false,
	} {
		if got := remoteTypes[kind] != ""; got != want {
			t.Errorf("%#x: refused %v, want %v", kind, got, want)
		}
	}
}
