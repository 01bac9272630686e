package filestore

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	stored "github.com/redlatch/redlatch/internal/record"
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
		_ = s.reserveSpace()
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
	for _, root := range []*dirRoot{s.alive, s.wake} {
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
func (s *Store) leftBehind(root *dirRoot, file string) bool {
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
	files, err := s.allFiles()
	if err != nil {
		return ""
	}
	start, _ := slices.BinarySearch(files, from)
	updated := 0
	for i, file := range files[start:] {
		enoughBeforeClose := i-updated >= sweepBatch && s.closing.Err() != nil
		if s.ctx.Err() != nil || enoughBeforeClose {
			return file
		}
		r, body, err := s.load(file)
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
	r.settle(s.host, s.livenessCheck())
	if s.archiveNeedsSweep(r, body) {
		return true
	}
	if r.needsSync() && claims == 0 && r.anchor.Equal(anchor) {
		return false // only tombstones can have expired, which is not worth a sync
	}
	_, after, err := r.text()
	return err != nil || !bytes.Equal(after, body) || removable(r)
}
