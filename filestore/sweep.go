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
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

const (
	sweptFile   = "swept"
	sweepEvery  = time.Minute
	lockTimeout = 5 * time.Second

	// Close lets a sweep continue until it has found sweepBatch current records or sweepGrace has
	// passed, so that expired records are removed even if only short-lived processes run.
	sweepBatch = 128
	sweepGrace = 250 * time.Millisecond
)

// housekeeping runs until the Store closes. It ignores errors: no lock's safety depends on it.
func (s *Store) housekeeping() {
	defer close(s.housekeepingDone)
	for {
		s.reserveSpace()
		s.sweep()
		if !elapsed.Pause(s.closing, sweepEvery) {
			return
		}
		_ = s.touch()
	}
}

// stopHousekeeping waits briefly for the current sweep to finish its batch.
func (s *Store) stopHousekeeping() {
	s.beginClose()
	select {
	case <-s.housekeepingDone:
	case <-time.After(sweepGrace):
	}
}

// sweep removes the files of dead Stores and expired locks, unless another process did so recently.
// An interrupted sweep saves its position in sweptFile, and the next Store continues from there.
func (s *Store) sweep() {
	now := time.Now()
	if info, err := s.top.Lstat(sweptFile); err == nil && info.Size() == 0 && now.Sub(info.ModTime()).Abs() < sweepEvery {
		return
	}
	f, err := openRegular(s.top, sweptFile, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return
	}
	defer f.Close()
	position, _ := readAll(f)
	_ = f.Truncate(0) // other processes now skip their sweeps
	_ = s.top.Chtimes(sweptFile, now, now)
	s.sweepStores()
	_, _ = f.WriteAt([]byte(s.sweepNames(string(position))), 0)
}

func (s *Store) sweepStores() {
	for _, root := range []*os.Root{s.alive, s.wake} {
		d, err := root.Open(".")
		if err != nil {
			return
		}
		ids, _ := d.Readdirnames(-1)
		_ = d.Close()
		for _, id := range ids {
			if s.ctx.Err() != nil {
				return
			}
			if s.leftBehind(root, id) {
				_ = root.Remove(id)
			}
		}
	}
}

// leftBehind reports whether file belongs to a dead Store. It skips recent files, because a new
// Store creates its pipe and a temporary file before it appears alive.
func (s *Store) leftBehind(root *os.Root, file string) bool {
	info, err := root.Lstat(file)
	if err != nil || time.Since(info.ModTime()).Abs() < sweepEvery {
		return false
	}
	id, temporary := strings.CutPrefix(file, string(stored.Mark))
	if temporary && root == s.alive {
		return s.dead(file)
	}
	return stored.ValidStore(id) && s.dead(id)
}

// sweepNames applies expiry to the records whose file names sort at or after from. It returns the
// file at which Close interrupted it, or "" if it finished.
func (s *Store) sweepNames(from string) string {
	files, err := s.files()
	if err != nil {
		return ""
	}
	start, _ := slices.BinarySearch(files, from)
	updated := 0
	for i, file := range files[start:] {
		if s.ctx.Err() != nil || i-updated >= sweepBatch && s.closing.Err() != nil {
			return file
		}
		r, body, err := s.read(file, "")
		if err != nil || r == nil || !s.needsSweep(r, body) {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, lockTimeout)
		_ = s.update(ctx, r.Name, func(*record, time.Time, func(string) bool) error { return nil })
		cancel()
		updated++
	}
	return ""
}

// needsSweep applies expiry to a record that was read as body, and reports whether to update its file.
func (s *Store) needsSweep(r *record, body []byte) bool {
	claims, anchor := len(r.Queue.Claims), r.anchor
	r.Settle(s.livenessCheck(), r.clock(s.host))
	if r.needsSync() && claims == 0 && r.anchor.Equal(anchor) {
		return false // only tombstones can have expired, which is not worth a sync
	}
	_, after, err := r.text()
	return err != nil || !bytes.Equal(after, body) || removable(r)
}

// recoverAfterBoot cleans up before the directory's first use in this boot. A machine crash can
// leave unsynced files empty or incomplete. Their processes are gone, so the files are removed. At
// any other time, such a file is corrupt and blocks its lock.
func (s *Store) recoverAfterBoot() error {
	f, err := openRegular(s.top, bootFile, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return s.fault("", bootFile, err)
	}
	defer f.Close()
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	for {
		ok, err := tryLock(f)
		if err == nil && ok {
			break
		}
		if err == nil && !elapsed.Pause(ctx, lastPause) {
			err = ctx.Err()
		}
		if err != nil {
			return s.fault("", bootFile, err)
		}
	}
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
// another boot ID means that two systems share the directory. Each would discard the other's
// claims.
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
