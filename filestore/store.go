package filestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	namesDir = "names"
	aliveDir = "alive"
	wakeDir  = "wake"
	bootFile = "boot"
)

// File returns the path of the file that stores the named lock in dir. The file exists only while
// the lock has state.
func File(dir, name string) string { return filepath.Join(dir, namesDir, fileName(name)) }

// Options configures a Store. The zero value selects the defaults.
type Options struct {
	// Poll is how often a waiting process checks whether the holder is still alive. Other changes
	// are delivered by notification, and polling finds any that were lost. The default is 200ms.
	Poll time.Duration

	// Detached makes the locks that the Store acquires or renews outlive its process. Such a lock
	// lasts until its lease expires, even after a reboot, and any process with its token can renew
	// or release it. Waiting claims still end with the process.
	Detached bool

	// AnyFileSystem allows a directory on a file system that other hosts may share. Mutual
	// exclusion still applies only to this host, and fails even here if another host uses the
	// directory.
	AnyFileSystem bool

	// OthersMayWrite allows a directory that other users own, can write to or could replace. Use it
	// only where that is unavoidable, as in some containers: any user with write access can break
	// locks.
	OthersMayWrite bool
}

// minTTL is the shortest lease. A shorter one could expire before the process is scheduled.
const minTTL = 10 * time.Millisecond

// Store is a [driver.Store] backed by a directory. Any number of Stores and processes may share the
// directory. If it is removed, its locks are lost, and the Store continues in a new one.
type Store struct {
	driver.Notices

	directory
	reopener

	host    host
	archive archive

	onWarning func(message string)
	warned    sync.Once

	nodeID string // identifies the directory during this boot

	alive, wake *dirRoot

	shards  [shards]shard
	self    self
	waiting waitlist.List
	pipe    *os.File // receives notifications; nil if it could not be created

	ctx  context.Context // canceled by Close
	end  context.CancelFunc
	work sync.WaitGroup

	closing          context.Context // canceled when Close begins, before ctx
	beginClose       context.CancelFunc
	housekeepingDone chan struct{}

	mu  sync.Mutex
	own map[string]lease.Instant // lease expiry of the claims bound to this Store, by ID
}

var _ driver.Store = (*Store)(nil)

// host provides the machine's clocks and storage.
type host struct {
	boot   string               // boot ID, or "" if unknown
	uptime func() time.Duration // time since boot, including suspend
	wall   func() time.Time

	archive func(dir string) archive // nil if no lock directory has one
}

// New opens dir, and creates it with mode 0700 if necessary. A relative path is resolved against
// the working directory, so programs that run elsewhere do not share its locks. New fails if
// another user could tamper with the directory; see the package comment.
func New(dir string, o Options) (*Store, error) { return open(dir, o, thisHost()) }

func open(dir string, o Options, h host) (_ *Store, err error) {
	if errUnsupported != nil {
		return nil, &driver.Fault{Kind: driver.Refused, Err: errUnsupported}
	}
	if dir == "" {
		return nil, errors.New("no lock directory: specify one that all programs share, such as /var/lib/jobs/locks")
	}
	full, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("lock directory %q: %w", dir, err)
	}
	o.Poll = cmp.Or(o.Poll, 200*time.Millisecond)
	if o.Poll < 0 {
		return nil, fmt.Errorf("Options.Poll %v is negative", o.Poll)
	}
	s := &Store{dir: full, o: o, host: h, own: make(map[string]lease.Instant), waiting: waitlist.List{OneLooks: true}}
	s.current.Store(s)
	s.ctx, s.end = context.WithCancel(context.Background())
	s.closing, s.beginClose = context.WithCancel(s.ctx)
	s.housekeepingDone = make(chan struct{})
	s.self.id, s.onWarning = lease.NewID(), logWarning
	for i := range s.shards {
		sh := &s.shards[i]
		sh.file, sh.turn, sh.next = fmt.Sprintf("lock-%02x", i), make(chan struct{}, 1), make(chan struct{}, 1)
	}
	defer func() {
		if err != nil {
			s.end()
			s.stopUpdates()
			s.closeFiles()
		}
	}()
	if err := s.openRoots(); err != nil {
		return nil, err
	}
	if h.archive != nil {
		s.archive = h.archive(s.dir)
	}
	_ = s.reserveSpace()
	// Create the pipe first, because a Store can be notified as soon as it appears alive.
	s.pipe, err = makePipe(filepath.Join(s.dir, wakeDir, s.self.id))
	if err != nil {
		s.o.Poll = min(s.o.Poll, noPushPoll)
	}
	boot, err := s.lockBootFile()
	if err != nil {
		return nil, err
	}
	defer closeLocked(boot) // only once the Store appears alive, so that the next one finds it
	if err := s.recoverAfterBoot(boot); err != nil {
		return nil, err
	}
	if err := s.register(); err != nil {
		return nil, err
	}
	s.work.Go(s.housekeeping)
	s.work.Go(s.receive)
	return s, nil
}

func (s *Store) openRoots() (err error) {
	if err := s.open(); err != nil {
		return err
	}
	s.alive, err = s.openSub(aliveDir)
	if err != nil {
		return err
	}
	s.wake, err = s.openSub(wakeDir)
	return err
}

func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Seal: true, Push: s.pipe != nil, Votes: true, WaitersExpire: true, HostOnly: true, ProcessBound: !s.o.Detached,
		Modes:  []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit},
		MinTTL: minTTL,
	}
}

// Node describes the host. It is durable even though grants are not synced, because a host crash
// also ends all holders.
func (s *Store) Node(ctx context.Context) (lease.Node, error) {
	s = s.current.Load()
	if err := s.checkOpen(); err != nil {
		return lease.Node{}, err
	}
	return s.node(), nil
}

func (s *Store) node() lease.Node {
	return lease.Node{ID: s.nodeID, Uptime: s.host.uptime(), Durable: true, Clock: s.host.wall()}
}

func (s *Store) checkOpen() error {
	if s.ctx.Err() != nil {
		return precheck.ErrClosed
	}
	return nil
}

// Close stops the Store's background work. Its claims remain until they are released, their leases
// expire or the process exits, so closing a Store too early cannot cause two holders.
func (s *Store) Close() error {
	s.reopening.Lock()
	defer s.reopening.Unlock()

	if !s.final {
		s.final = true
		s.current.Load().stop()
	}
	return nil
}

// stop ends the Store's use of its own directory.
func (s *Store) stop() {
	s.stopHousekeeping()
	s.end()
	_ = s.pipe.Close()
	s.waiting.WakeAll()
	s.work.Wait()
	s.stopUpdates() // so that ownLeft sees every claim
	if left := s.ownLeft(); left > 0 {
		time.AfterFunc(left, s.closeFiles)
		return
	}
	s.closeFiles()
}

// ownLeft returns the longest remaining lease among the claims bound to this Store.
func (s *Store) ownLeft() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	now, left := elapsed.Now(), time.Duration(0)
	for _, until := range s.own {
		left = max(left, until.Sub(now))
	}
	return left
}

// track records how long a claim needs this Store to stay alive. It must be called during the
// update that sets the lease, because the Store may be closed immediately afterward.
func (s *Store) track(id string, st lease.Standing, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case st.State == lease.Waiting, st.State == lease.Held && !s.o.Detached:
		s.own[id] = max(s.own[id], elapsed.Now().Add(ttl))
	default:
		delete(s.own, id)
	}
}

// stopUpdates waits for the updates in flight and prevents further ones.
func (s *Store) stopUpdates() {
	for i := range s.shards {
		sh := &s.shards[i]
		sh.turn <- struct{}{} // never released
		if sh.open != nil {
			sh.close()
		}
	}
}

// closeFiles closes the Store's files. It also works after open has failed partway.
func (s *Store) closeFiles() {
	_ = s.pipe.Close()
	if s.alive != nil && s.wake != nil {
		s.unregister()
	}
	s.close()
	closeRoots(s.alive, s.wake)
}
