package redisstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// maxUnlisted limits the marks that a Store remembers while the shared list is unavailable. Further
// marks are valid, but Names omits them.
const maxUnlisted = 200_000

// An unlistedHold outlives the process's record, and is not in the shared list yet.
type unlistedHold struct {
	name  string
	until lease.Instant
	mark  bool
}

// forgetMark moves a mark from the book to the shared list, because a process can make millions.
func (s *Store) forgetMark(name, id string, life time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.book.Forget(name, id, 0, false)
	if x := &s.index; len(x.unlisted) < maxUnlisted {
		x.unlisted = append(x.unlisted, unlistedHold{name: name, until: elapsed.Now().Add(life), mark: true})
		x.note(name)
	}
}

// addLasting queues the locks that will outlive the record, such as those of redlatch acquire and
// hold, which exit immediately.
func (x *index) addLasting() {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	for name, until := range x.s.book.Lasting(elapsed.Now().Add(indexLife - indexRefresh)) {
		x.unlisted = append(x.unlisted, unlistedHold{name: name, until: until})
	}
}

// flush adds the queued holds to the shared list. After an outage, the next batch retries.
func (x *index) flush() {
	x.s.mu.Lock()
	holds := x.unlisted
	x.s.mu.Unlock()
	done := 0
	for batch := range slices.Chunk(holds, indexBatch) {
		err := x.s.listHolds(batch)
		if f, ok := errors.AsType[*driver.Fault](fault(err)); ok && f.Kind == driver.Unavailable && !errors.Is(err, redis.ErrClosed) {
			x.wakeUp()
			break
		}
		done += len(batch)
	}
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	x.unlisted = append([]unlistedHold(nil), x.unlisted[done:]...) // a copy frees the written ones
}

// listHolds skips expired holds, because their names may have newer entries by now.
func (s *Store) listHolds(holds []unlistedHold) error {
	var names []protocol.Listing
	now := elapsed.Now()
	for _, h := range holds {
		if life := h.until.Sub(now); life >= time.Millisecond {
			names = append(names, protocol.Listing{Name: h.name, Life: life, Completed: h.mark})
		}
	}
	if len(names) == 0 {
		return nil
	}
	return s.list(context.Background(), names...)
}

func sealListing(name string, seal lease.Seal) protocol.Listing {
	return protocol.Listing{Name: name, Life: seal.For, Completed: listing.IsCompleted(name, seal)}
}

// listSeal makes Names list a name that a leave has sealed. st is the result of the leave, and listed
// reports whether it has added l.Listing. A failure does not affect the seal.
func (s *Store) listSeal(ctx context.Context, name string, l protocol.LeaveRequest, st lease.Standing, listed bool) {
	switch seal := l.Seal; {
	case !seal.Closed():
	case st.State == lease.Held:
		if seal.For = l.SealDuration(st.Lease); !listed {
			_ = s.list(ctx, sealListing(name, seal))
		}
	case st.Seal.Closed(): // a retried leave finds the seal that its first attempt wrote
		_ = s.list(ctx, sealListing(name, st.Seal))
	case listed && st.Holder != nil: // l.Listing may have replaced the entry of that holder
		_ = s.list(ctx, protocol.Listing{Name: name, Life: max(st.Left, seal.For)})
	}
}

// list makes Names include the names, even if they are in no process's record.
func (s *Store) list(ctx context.Context, names ...protocol.Listing) error {
	ctx, cancel := context.WithTimeout(ctx, s.index.timeout)
	defer cancel()
	_, err := bound.Call(ctx, func() (struct{}, error) {
		return struct{}{}, s.operations.List(ctx, s.keys.seals(), names)
	})
	return err
}
