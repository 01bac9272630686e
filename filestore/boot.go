package filestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// lockBootFile locks the boot file, which makes Stores start one at a time.
func (s *Store) lockBootFile() (*os.File, error) {
	f, err := openRegular(s.top, bootFile, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, s.fault("", bootFile, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	for {
		ok, err := tryLock(f)
		if err == nil && ok {
			return f, nil
		}
		if err == nil && !elapsed.Pause(ctx, lastPause) {
			err = ctx.Err()
		}
		if err != nil {
			_ = f.Close()
			return nil, s.fault("", bootFile, err)
		}
	}
}

// closeLocked unlocks f first, because a child that is being started may share its lock.
func closeLocked(f *os.File) {
	_ = unlock(f)
	_ = f.Close()
}

// recoverAfterBoot cleans up before the directory's first use in this boot. A machine crash can
// leave unsynced files empty or incomplete. Their processes are gone, so the files are removed. At
// any other time, such a file is corrupt and blocks its lock.
func (s *Store) recoverAfterBoot(f *os.File) error {
	text, err := readAll(f)
	if err != nil {
		return s.fault("", bootFile, err)
	}
	boot, id, ok := strings.Cut(strings.TrimSuffix(string(text), "\n"), " ")
	if ok && boot == "boot="+s.host.boot {
		s.nodeID = id
		return nil
	}
	if ok && s.inUse() {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("lock directory %s: in use by processes with another boot ID "+
			"(%s, not boot=%s), on another host or in a container; file locks work on one host only, "+
			"so use a local directory, or a server for several hosts", s.dir, boot, s.host.boot)}
	}
	if err := s.clearTorn(); err != nil {
		return err
	}
	s.nodeID = lease.NewID()
	line := "boot=" + s.host.boot + " " + s.nodeID + "\n"
	if err := f.Truncate(0); err != nil {
		return s.fault("", bootFile, err)
	}
	err = s.withReserve(func() error {
		_, err := f.WriteAt([]byte(line), 0)
		return err
	})
	if err != nil {
		return s.fault("", bootFile, err)
	}
	return nil
}

// inUse reports whether any Store is alive. Processes do not survive a reboot, so a live Store with
// another boot ID means that two systems share the directory. Each would take the other's
// claims for those of an earlier boot.
func (s *Store) inUse() bool {
	d, err := s.alive.Open(".")
	if err != nil {
		return false
	}
	defer d.Close()
	ids, _ := d.Readdirnames(-1)
	return slices.ContainsFunc(ids, func(id string) bool { return stored.ValidStore(id) && !s.dead(id) })
}

func (s *Store) clearTorn() error {
	files, err := s.files()
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := s.text(file)
		if err != nil || !torn(text) {
			continue // any error is reported when the lock is used
		}
		if err := s.names.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s.fault(namesDir, file, err)
		}
	}
	return nil
}

// torn reports whether a file was only partly written to disk.
func torn(text []byte) bool {
	return len(text) == 0 || text[len(text)-1] != '\n' || bytes.IndexByte(text, 0) >= 0
}
