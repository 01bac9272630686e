package filestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	stored "github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

func (s *Store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if err := s.checkTTL(c.TTL); err != nil {
		return lease.Standing{}, err
	}
	sh := s.shardOf(name)
	if err := s.queue(ctx, sh); err != nil {
		return lease.Standing{}, err
	}
	defer func() { <-sh.next }()
	sent := elapsed.Now() // the lease does not include the wait above
	var st lease.Standing
	err := s.update(ctx, name, func(r *record, now time.Time, dead func(string) bool) (err error) {
		if st, err = r.Queue.Join(c, now); err != nil {
			return err
		}
		if st.State == lease.Held || st.State == lease.Waiting {
			s.bind(r, c.ID, st, dead)
		}
		s.track(c.ID, st, c.TTL)
		return nil
	})
	if err != nil {
		return lease.Standing{}, err
	}
	st.Once = true
	if c.Vote {
		st.Node = s.node()
	}
	return waitlist.Dated(st, sent), nil
}

// Renew implements [driver.Store] with one update per name. It processes shards in sequence,
// because a full disk has space for only a few records. If a shard stalls, for example because a
// stopped process has locked it, the others proceed without it.
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	sent := elapsed.Now()
	out := make([]driver.Outcome, len(refs))
	shards := make(map[*shard]map[string][]int) // indexes into refs, by name
	for i, ref := range refs {
		if err := s.checkTTL(ref.TTL); err != nil {
			out[i].Err = err
			continue
		}
		sh := s.shardOf(ref.Name)
		if shards[sh] == nil {
			shards[sh] = make(map[string][]int)
		}
		shards[sh][ref.Name] = append(shards[sh][ref.Name], i)
	}
	var work sync.WaitGroup
	for _, names := range shards {
		done := make(chan struct{})
		work.Go(func() {
			defer close(done)
			for name, indexes := range names {
				s.renew(ctx, name, refs, indexes, out, sent)
			}
		})
		select {
		case <-done:
		case <-time.After(shardHeadStart): // mutant: taken-file-isolated
		}
	}
	work.Wait()
	return out
}

// shardHeadStart is how long Renew waits for a shard before it starts the next. It is much longer
// than an update and much shorter than a renewal's timeout.
const shardHeadStart = 5 * time.Millisecond

// renew renews the refs at the given indexes, which all belong to name.
func (s *Store) renew(ctx context.Context, name string, refs []driver.Ref, indexes []int, out []driver.Outcome, sent lease.Instant) {
	err := s.update(ctx, name, func(r *record, now time.Time, dead func(string) bool) error {
		for _, i := range indexes {
			t := refs[i].Token
			st := r.Queue.Renew(t.ID, t.Ticket, refs[i].TTL, refs[i].Fence, now)
			if st.State != lease.Gone {
				s.bind(r, t.ID, st, dead)
			}
			s.track(t.ID, st, refs[i].TTL)
			out[i].Standing = waitlist.Dated(st, sent)
		}
		return nil
	})
	if err != nil {
		for _, i := range indexes {
			out[i] = driver.Outcome{Err: err}
		}
	}
}

// bind binds the claim to this Store. A detached hold is unbound from all Stores instead.
func (s *Store) bind(r *record, id string, st lease.Standing, dead func(string) bool) {
	if s.o.Detached && st.State == lease.Held {
		r.Bound[id] = nil
		return
	}
	r.Bind(id, s.self.id, dead)
}

func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := s.ready(ctx); err != nil {
		return lease.Queue{}, err
	}
	r, err := s.snapshot(name)
	if err != nil {
		return lease.Queue{}, err
	}
	return r.Queue, nil
}

// Names implements [driver.Store]. It reads one file for each name that is in use or was left by a
// dead process.
func (s *Store) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := s.ready(ctx); err != nil {
			yield("", err)
			return
		}
		files, err := s.files()
		if err != nil {
			yield("", err)
			return
		}
		for _, file := range files {
			if !stored.MayBegin(file, prefix) {
				continue
			}
			if err := s.ready(ctx); err != nil {
				yield("", err)
				return
			}
			name, used, err := s.readName(file)
			ours := used && strings.HasPrefix(name, prefix)
			if (ours || err != nil) && !yield(name, err) { // a corrupt file does not hide the others
				return
			}
		}
	}
}

// readName returns the name stored in file and whether it is in use.
func (s *Store) readName(file string) (name string, used bool, err error) {
	r, _, err := s.read(file, "")
	if err != nil || r == nil {
		return "", false, err
	}
	r.Settle(s.livenessCheck(), r.clock(s.host))
	return r.Name, r.Queue.Used(), nil
}

// checkTTL returns an error if ttl is too short or the Store is closed.
func (s *Store) checkTTL(ttl time.Duration) error {
	if ttl < minTTL {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("TTL %v is too short: use at least %v", ttl, minTTL)}
	}
	return s.checkOpen()
}

// ready checks the Store and ctx for read-only calls, which never block.
func (s *Store) ready(ctx context.Context) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	return nil
}

// update applies f to a name's record under the shard lock. All changes go through it. Dead and
// expired claims are removed before f is called, and the record is saved even if f returns an
// error.
func (s *Store) update(ctx context.Context, name string, f func(r *record, now time.Time, dead func(string) bool) error) error {
	sh := s.shardOf(name)
	if err := s.lockShard(ctx, sh); err != nil {
		return err
	}
	changes, err := s.updateLocked(sh, name, f)
	sh.release()
	s.notify(changes) // if the process is killed before this, waiters find the change by polling
	return err
}

func (s *Store) updateLocked(sh *shard, name string, f func(*record, time.Time, func(string) bool) error) ([]stored.News, error) {
	file := stored.FileName(name)
	r, body, err := s.read(file, name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		r = newRecord(name, sh.floor())
	}
	before := r.Marks()
	now, dead := r.clock(s.host), s.livenessCheck()
	r.Settle(dead, now) // mutant: dead-claim-removed
	opErr := f(r, now, dead)
	grows := len(r.Queue.Claims) > len(before)
	if err := s.save(sh, file, r, body, grows); err != nil {
		return nil, err
	}
	return r.News(before), opErr
}

// snapshot returns a name's current state. It needs no lock, because files are replaced atomically.
func (s *Store) snapshot(name string) (*record, error) {
	if err := s.inPlace(); err != nil {
		return nil, err
	}
	r, _, err := s.read(stored.FileName(name), name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		r = newRecord(name, 0)
	}
	r.Settle(s.livenessCheck(), r.clock(s.host))
	return r, nil
}

// read returns nil for a name that has no file.
func (s *Store) read(file, name string) (r *record, body []byte, err error) {
	text, err := s.text(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if errors.Is(err, errTooLarge) {
		return nil, nil, s.misplaced(file, err)
	}
	if err != nil {
		return nil, nil, s.fault(namesDir, file, err)
	}
	r, body, err = parse(name, text)
	if err == nil && stored.FileName(r.Name) != file {
		err = fmt.Errorf("it belongs to the name %q", r.Name)
	}
	if err != nil {
		return nil, nil, s.misplaced(file, err)
	}
	return r, body, nil
}

// text is the content of a name's file.
func (s *Store) text(file string) ([]byte, error) {
	f, err := openRegular(s.names, file, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAll(f)
}

// maxFileSize limits every file that the Store reads. It allows for tens of thousands of claims on
// one name.
const maxFileSize = 64 << 20

var errTooLarge = fmt.Errorf("the file is larger than %d MiB", maxFileSize>>20)

func readAll(f *os.File) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if len(text) > maxFileSize {
		return nil, errTooLarge
	}
	return text, err
}

// save writes the record if it has changed, by renaming a temporary file. Each shard has one
// temporary file name, and any leftover from a killed process is removed.
//
// The file of an unused name is deleted immediately. That also avoids I/O: file systems flush a
// replaced file promptly, but never write a short-lived one.
//
// On a full disk, a record that gains no claim may use the reserved space.
func (s *Store) save(sh *shard, file string, r *record, body []byte, grows bool) error {
	if body == nil && r.Queue.Idle() {
		return nil
	}
	if body != nil && removable(r) {
		return s.removeRecord(sh, file, r)
	}
	head, after, err := r.text()
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	if bytes.Equal(after, body) {
		return nil
	}
	temp := string(stored.Mark) + sh.file
	write := func() error { return s.write(temp, append(head, after...), r.needsSync()) }
	if grows {
		err = write()
	} else {
		err = s.withReserve(write)
	}
	if err == nil {
		err = s.names.Rename(temp, file)
	}
	if err == nil && r.needsSync() {
		err = s.syncNames()
	}
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	return nil
}

// removable reports whether the name needs no file. A name whose tickets are ahead of the clock
// keeps its file, because raising the shard's floor would affect all of the shard's names.
func removable(r *record) bool {
	return r.Queue.Idle() && r.Queue.Last < uint64(max(r.Queue.Now.UnixMicro(), 0))
}

// removeRecord deletes the file. It raises the shard's floor first, so the last ticket is never
// lost.
func (s *Store) removeRecord(sh *shard, file string, r *record) error {
	err := s.withReserve(func() error { return sh.raise(r.Queue.Last) })
	if err == nil {
		err = s.names.Remove(file)
	}
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	return nil
}

func (s *Store) write(file string, text []byte, durable bool) error {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := s.names.OpenFile(file, flags, 0o600)
	if errors.Is(err, fs.ErrExist) {
		if err = s.names.Remove(file); err == nil {
			f, err = s.names.OpenFile(file, flags, 0o600)
		}
	}
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil && durable {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		_ = s.names.Remove(file) // free its space
	}
	return err
}

func (s *Store) syncNames() error {
	d, err := s.names.Open(".")
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// files lists the names' files.
func (s *Store) files() ([]string, error) {
	if err := s.inPlace(); err != nil {
		return nil, err
	}
	d, err := s.names.Open(".")
	if err != nil {
		return nil, s.fault(namesDir, "", err)
	}
	defer d.Close()
	all, err := d.Readdirnames(-1)
	if err != nil {
		return nil, s.fault(namesDir, "", err)
	}
	all = slices.DeleteFunc(all, func(file string) bool { return file[0] == stored.Mark })
	slices.Sort(all)
	return all, nil
}
