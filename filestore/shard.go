package filestore

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// shards is the number of lock files, and so of concurrent updates. They are never deleted. A lock
// file per name would have to be, which would race with processes that are opening it.
const shards = 64

// shard is this Store's handle of one lock file.
type shard struct {
	file string        // in the Store's directory
	turn chan struct{} // a mutex, because flock does not exclude the goroutines of one Store

	// next lets only one Join at a time compete for turn, so that joins cannot starve renewals and
	// releases.
	next  chan struct{} // capacity 1
	tried atomic.Int64  // the [lease.Instant] of the first attempt since the last unlock, or 0

	joins  pending[*joinRequest]
	leaves pending[*leaveRequest]

	// Guarded by turn.
	open *os.File
	info fs.FileInfo
}

func (s *Store) shardOf(name string) *shard {
	h := fnv.New32a()
	_, _ = io.WriteString(h, name) // never fails
	return &s.shards[h.Sum32()%shards]
}

// flock has no timeout, so a Store polls a locked file. An update takes microseconds; the backoff
// limits the cost if a process is stopped during one.
const (
	firstPause = 20 * time.Microsecond
	lastPause  = 500 * time.Microsecond
)

// lockShard acquires the shard's lock. It returns an Unavailable fault if ctx ends first, which can
// happen if a stopped process holds the lock.
func (s *Store) lockShard(ctx context.Context, sh *shard) error {
	if ctx.Err() != nil {
		return s.shardTimeout(ctx, sh)
	}
	select {
	case sh.turn <- struct{}{}:
	case <-ctx.Done():
		return s.shardTimeout(ctx, sh)
	case <-s.ctx.Done():
		return s.checkOpen()
	}
	sh.tried.CompareAndSwap(0, int64(elapsed.Now()))
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		ok, err := s.try(sh)
		if ok {
			return nil
		}
		if err == nil {
			err = s.checkOpen()
		}
		if err == nil && !elapsed.Pause(ctx, pause/2+rand.N(pause)) {
			err = s.shardTimeout(ctx, sh)
		}
		if err != nil {
			<-sh.turn
			return s.fault("", sh.file, err)
		}
	}
}

// stuckAfter is how long an update may take on a busy machine before the shard is considered stuck,
// behind a stopped process or a hung disk.
const stuckAfter = 4 * time.Second

// shardTimeout returns the error for a call whose context ended before it acquired the shard. The
// fault is Crowded if the shard is busy but not stuck.
func (s *Store) shardTimeout(ctx context.Context, sh *shard) error {
	tried := lease.Instant(sh.tried.Load())
	return &driver.Fault{
		Kind: driver.Unavailable, Err: s.lockFileTimeout(ctx, sh.file),
		Crowded: tried == 0 || elapsed.Now().Sub(tried) < stuckAfter,
	}
}

// try acquires the shard's file lock if it is free. It verifies that the file is still at its path,
// because other processes would lock a new file if it had been deleted.
func (s *Store) try(sh *shard) (bool, error) {
	if sh.open == nil {
		f, err := openRegular(s.top, sh.file, os.O_RDWR)
		if errors.Is(err, fs.ErrNotExist) {
			err = s.reserveSpace()
			if err == nil {
				f, err = openRegular(s.top, sh.file, os.O_RDWR|os.O_CREATE)
			}
		}
		if err != nil {
			return false, err
		}
		info, err := f.Stat()
		if err == nil {
			err = makePrivate(f, info) // any user who can open it can lock it
		}
		if err != nil {
			_ = f.Close()
			return false, err
		}
		sh.open, sh.info = f, info
	}
	ok, err := tryLock(sh.open)
	if !ok || err != nil {
		return false, err
	}
	found, err := s.top.Lstat(sh.file)
	if err == nil && os.SameFile(found, sh.info) {
		if err := s.checkInPlace(); err != nil {
			_ = unlock(sh.open)
			return false, err
		}
		if found.Size() == 0 && s.hasReserve() {
			_, _ = sh.open.WriteAt(formatFloor(0), 0) // allocate now, so that a release works on a full disk
		}
		return true, nil
	}
	_ = unlock(sh.open) // closing may release it only later
	sh.close()          // the next attempt opens the current file
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return false, err
}

// release unlocks the shard.
func (sh *shard) release() {
	if err := unlock(sh.open); err != nil {
		sh.close() // closing also unlocks
	}
	sh.tried.Store(0)
	<-sh.turn
}

func (sh *shard) close() {
	_ = sh.open.Close()
	sh.open = nil
}

// floor returns an upper bound on the tickets of the shard's deleted names, which is stored in the
// lock file. A corrupt value is ignored: the clock is ahead of it unless it has been set back.
func (sh *shard) floor() uint64 {
	var b [21]byte
	n, _ := sh.open.ReadAt(b[:], 0)
	digits, _, ok := strings.Cut(string(b[:n]), "\n")
	last, err := strconv.ParseUint(digits, 10, 64)
	if !ok || err != nil {
		return 0
	}
	return last
}

// raise raises the floor to last. The value has a fixed width, so it is overwritten in place.
func (sh *shard) raise(last uint64) error {
	if last <= sh.floor() {
		return nil
	}
	_, err := sh.open.WriteAt(formatFloor(last), 0)
	return err
}

func formatFloor(last uint64) []byte { return fmt.Appendf(nil, "%020d\n", last) }
