package quorum

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// sealReadGrace is how long a seal read waits for the other servers once a majority agrees.
const sealReadGrace = 50 * time.Millisecond

// inspectSeal is Inspect for a context from [vote.WithSealRead].
func (s *Store) inspectSeal(ctx context.Context, name string, read *vote.SealRead) (lease.Queue, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type response struct {
		seal   lease.Seal // without its remaining time
		denied bool
	}
	var (
		mu       sync.Mutex
		counts   = make(map[response]int)
		majority = vote.Majority(len(s.members))
	)
	*read = vote.SealRead{All: read.All, Name: name, Servers: len(s.members)}
	q, err := s.inspect(ctx, func(ctx context.Context, m *member) (lease.Queue, error) {
		inner := vote.SealRead{All: read.All} // a member can be a quorum
		q, err := m.Store.Inspect(vote.WithSealRead(ctx, &inner), name)
		r := response{q.Seal(), kindOf(err) == driver.Denied}
		if err != nil && !r.denied {
			return q, err
		}
		r.seal.For = min(r.seal.For, 1)
		mu.Lock()
		defer mu.Unlock()

		if read.All && inner.Servers > 0 {
			read.Copies, read.Missing = append(read.Copies, inner.Copies...), cmp.Or(read.Missing, inner.Missing)
		} else if err == nil {
			read.Copies = append(read.Copies, vote.Copy{Store: m.Store, Seal: q.Seal(), Last: q.Last})
		}
		counts[r]++
		if counts[r] == majority && !read.All {
			time.AfterFunc(sealReadGrace, cancel)
		}
		return q, err
	})
	// The read would fail even with all servers up, so it must not look like an outage.
	if counts[response{denied: true}] >= majority {
		err = &driver.Fault{Kind: driver.Denied, Err: err}
	}
	return q, err
}
