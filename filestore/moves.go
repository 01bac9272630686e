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
	if err := s.takes(c.TTL); err != nil {
		return lease.Standing{}, err
	}
	sh := s.shardOf(name)
	if err := s.queue(ctx, sh); err != nil {
		return lease.Standing{}, err
	}
	defer func() { <-sh.next }()
	asked := elapsed.Now() // only now: the lease begins with the step
	var st lease.Standing
	err := s.move(ctx, name, func(r *record, now time.Time, dead func(string) bool) (err error) {
		if st, err = r.Queue.Join(c, now); err != nil {
			return err
		}
		if st.State == lease.Held || st.State == lease.Waiting {
			s.bind(r, c.ID, st, dead)
		}
		s.note(c.ID, st, c.TTL)
		return nil
	})
	if err != nil {
		return lease.Standing{}, err
	}
	st.Once = true
	if c.Vote {
		st.Node = s.node()
	}
	return waitlist.Dated(st, asked), nil
}

// Renew makes one step a name, however many of its claims are renewed. A process that was
// stopped in the middle of a step keeps its shard locked, and the names of the others do not
// wait for that. Else one shard comes after the other: on a full disk there is room for a few
// records only.
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	asked := elapsed.Now()
	out := make([]driver.Outcome, len(refs))
	shards := make(map[*shard]map[string][]int) // the refs by name
	for i, ref := range refs {
		if err := s.takes(ref.TTL); err != nil {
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
			for name, its := range names {
				s.renew(ctx, name, refs, its, out, asked)
			}
		})
		select {
		case <-done:
		case <-time.After(hangs): // mutant: taken-file-isolated
		}
	}
	work.Wait()
	return out
}

// hangs is much longer than a step takes, and much shorter than a renewal may take.
const hangs = 5 * time.Millisecond

// renew renews those refs that are of the name.
func (s *Store) renew(ctx context.Context, name string, refs []driver.Ref, its []int, out []driver.Outcome, asked lease.Instant) {
	err := s.move(ctx, name, func(r *record, now time.Time, dead func(string) bool) error {
		for _, i := range its {
			t := refs[i].Token
			st := r.Queue.Renew(t.ID, t.Ticket, refs[i].TTL, refs[i].Fence, now)
			if st.State != lease.Gone {
				s.bind(r, t.ID, st, dead)
			}
			s.note(t.ID, st, refs[i].TTL)
			out[i].Standing = waitlist.Dated(st, asked)
		}
		return nil
	})
	if err != nil {
		for _, i := range its {
			out[i] = driver.Outcome{Err: err}
		}
	}
}

// bind makes the claim live in this Store too; one that is held and detached lives in none.
func (s *Store) bind(r *record, id string, st lease.Standing, dead func(string) bool) {
	if s.o.Detached && st.State == lease.Held {
		r.Bound[id] = nil
		return
	}
	r.Bind(id, s.self.id, dead)
}

func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	asked := elapsed.Now()
	if err := s.usable(); err != nil {
		return lease.Standing{}, err
	}
	var st lease.Standing
	var stores []string
	err := s.move(ctx, name, func(r *record, now time.Time, _ func(string) bool) error {
		stores = r.Bound[id]
		st = r.Leave(id, ticket, seal, now)
		return nil
	})
	if err != nil {
		return lease.Standing{}, err
	}
	if st.State != lease.Gone || ticket == 0 {
		s.note(id, lease.Standing{}, 0)
	}
	st.Once = true
	if st.State == lease.Held && seal.By != "" { // mutant: file-break-tells
		s.tellBroken(driver.Notice{Name: name, ID: id, Seal: seal}, stores)
	}
	return waitlist.Dated(st, asked), nil
}

func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := s.ready(ctx); err != nil {
		return lease.Queue{}, err
	}
	r, err := s.glance(name)
	if err != nil {
		return lease.Queue{}, err
	}
	return r.Queue, nil
}

// Names reads one file per name in use, or that was when its processes died.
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
			name, used, err := s.look(file)
			ours := used && strings.HasPrefix(name, prefix)
			if (ours || err != nil) && !yield(name, err) { // one that is damaged does not hide the others
				return
			}
		}
	}
}

// look returns the name whose state is in the file, and whether it is in use.
func (s *Store) look(file string) (name string, used bool, err error) {
	r, _, err := s.read(file, "")
	if err != nil || r == nil {
		return "", false, err
	}
	r.Settle(s.dying(), r.clock(s.host))
	return r.Name, r.Queue.Used(), nil
}

// takes refuses what no call can ask for.
func (s *Store) takes(ttl time.Duration) error {
	if ttl < minTTL {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("a TTL of %v: %v is the shortest here", ttl, minTTL)}
	}
	return s.usable()
}

// ready is for calls that only read, and so never wait.
func (s *Store) ready(ctx context.Context) error {
	if err := s.usable(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	return nil
}

// move is one step of a name: whatever changes it goes through here. f is told what is
// there after everything dead and expired has fallen out; its error is move's, and what
// fell out is kept all the same.
func (s *Store) move(ctx context.Context, name string, f func(r *record, now time.Time, dead func(string) bool) error) error {
	sh := s.shardOf(name)
	if err := s.enter(ctx, sh); err != nil {
		return err
	}
	news, err := s.step(sh, name, f)
	sh.exit()
	s.tell(news) // a process that is killed here has told nobody: they find out by their looks
	return err
}

func (s *Store) step(sh *shard, name string, f func(*record, time.Time, func(string) bool) error) ([]stored.News, error) {
	file := stored.FileName(name)
	r, body, err := s.read(file, name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		r = newRecord(name, sh.floor())
	}
	before := r.Marks()
	now, dead := r.clock(s.host), s.dying()
	r.Settle(dead, now) // mutant: dead-claim-removed
	refused := f(r, now, dead)
	grows := len(r.Queue.Claims) > len(before)
	if err := s.save(sh, file, r, body, grows); err != nil {
		return nil, err
	}
	return r.News(before), refused
}

// glance is what a step would find, without the lock: files are replaced whole, so what
// is read is one state.
func (s *Store) glance(name string) (*record, error) {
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
	r.Settle(s.dying(), r.clock(s.host))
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
	f, err := openPlain(s.names, file, os.O_RDONLY)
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

// save writes what has changed. The new state is a file of its own until it is complete
// and takes the old one's place in one step; one such file per shard is enough, and what
// a killed process left of it is removed.
//
// A name that nobody uses any more loses its file in the same step. That is not only
// tidy: file systems write a replaced file to the disk soon, and one that comes and goes
// never.
//
// Where nothing else is left, a record that does not grow may use what was set aside.
func (s *Store) save(sh *shard, file string, r *record, body []byte, grows bool) error {
	if body == nil && r.Queue.Idle() {
		return nil
	}
	if body != nil && forgettable(r) {
		return s.forget(sh, file, r)
	}
	head, after, err := r.text()
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	if bytes.Equal(after, body) {
		return nil
	}
	temp := string(stored.Mark) + sh.file
	write := func() error { return s.write(temp, append(head, after...), r.lasting()) }
	if grows {
		err = write()
	} else {
		err = s.spend(write)
	}
	if err == nil {
		err = s.names.Rename(temp, file)
	}
	if err == nil && r.lasting() {
		err = s.syncNames()
	}
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	return nil
}

// forgettable reports whether the name needs no file. One whose tickets are ahead of the
// clock keeps it: the note in the lock file would drag all names of the shard along.
func forgettable(r *record) bool {
	return r.Queue.Idle() && r.Queue.Last < uint64(max(r.Queue.Now.UnixMicro(), 0))
}

// forget removes the file. The last ticket is noted first: in between there are both.
func (s *Store) forget(sh *shard, file string, r *record) error {
	err := s.spend(func() error { return sh.raise(r.Queue.Last) })
	if err == nil {
		err = s.names.Remove(file)
	}
	if err != nil {
		return s.fault(namesDir, file, err)
	}
	return nil
}

func (s *Store) write(file string, text []byte, lasting bool) error {
	const anew = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := s.names.OpenFile(file, anew, 0o600)
	if errors.Is(err, fs.ErrExist) {
		if err = s.names.Remove(file); err == nil {
			f, err = s.names.OpenFile(file, anew, 0o600)
		}
	}
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil && lasting {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		_ = s.names.Remove(file) // it takes room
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
