package etcdstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	maxStreams = 16

	// A group of renewals is sized to occupy a stream for groupTime, within these bounds.
	minGroup, maxGroup = 8, 64
	groupTime          = 100 * time.Millisecond

	// streamWait is how long a request waits for a busy stream before it opens another.
	streamWait = 50 * time.Millisecond

	// streamTimeout is how long a stream may be unresponsive before it is closed.
	streamTimeout = 5 * time.Second

	// openTimeout is long because repeating a slow login only adds to the server's load.
	openTimeout = time.Minute

	// streamRotation is how often one stream is replaced. The login that clientv3 performs for the new
	// stream refreshes its token, which it cannot do on some servers once the token has expired.
	streamRotation = time.Minute
)

// A streamPool sends lease keep-alives. Streams are reused because clientv3 logs in for each new
// one. There are several because a follower forwards a stream's requests to the leader one by one.
type streamPool struct {
	tasks    *taskGroup
	client   pb.LeaseClient
	requests chan *keepAliveRequest // idle streams receive from it
	slots    chan struct{}          // one element for each stream
	opening  chan struct{}          // full while a stream is being opened
	rotated  atomic.Int64           // a lease.Instant
	latency  atomic.Int64           // see hedge
	interval atomic.Int64           // recent peak of the time between two responses, a time.Duration
}

type keepAliveRequest struct {
	ids      []clientv3.LeaseID
	done     chan struct{} // closed when the fields below are set
	acks     leaseAcks
	err      error
	timedOut bool
}

// leaseAcks maps each lease that was renewed to the Raft term of the member that acknowledged it.
type leaseAcks map[clientv3.LeaseID]uint64

// renewed reports whether both of a claim's leases were renewed in the given term.
func (a leaseAcks) renewed(l claimLeases, term uint64) bool {
	return term != 0 && a[l.id] == term && a[l.retention] == term
}

func newStreamPool(tasks *taskGroup, client pb.LeaseClient) *streamPool {
	p := &streamPool{
		tasks: tasks, client: client, requests: make(chan *keepAliveRequest),
		slots: make(chan struct{}, maxStreams), opening: make(chan struct{}, 1),
	}
	p.rotated.Store(int64(elapsed.Now()))
	p.interval.Store(int64(groupTime / minGroup))
	return p
}

// groupSize returns how many claims to renew in one exchange. Large groups save round trips and
// reads, but would time out on a follower that is far from the leader.
func (p *streamPool) groupSize() int {
	return int(min(max(int64(groupTime)/max(p.interval.Load(), 1), minGroup), maxGroup))
}

// keepAlive restores the full TTL of the leases.
func (s *Store) keepAlive(ctx context.Context, ids ...clientv3.LeaseID) (leaseAcks, error) {
	return hedge(ctx, s, &s.keepAlives.latency, func(ctx context.Context) (leaseAcks, error) { return s.keepAlives.send(ctx, ids) })
}

func (p *streamPool) send(ctx context.Context, ids []clientv3.LeaseID) (leaseAcks, error) {
	for logins := 1; ; {
		req := &keepAliveRequest{ids: ids, done: make(chan struct{})}
		reused := p.submit(ctx, req)
		select {
		case <-req.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-p.tasks.ctx.Done():
			return nil, errClosed
		}
		switch {
		case req.err == nil:
			return req.acks, nil
		case reused, req.timedOut: // the stream may have broken while idle, and only ctx limits the wait
		case tokenRejected(req.err) && logins < maxLogins:
			logins++
		default:
			return nil, req.err
		}
	}
}

// submit hands req to a stream, unless ctx ends first, and reports whether it reused one.
func (p *streamPool) submit(ctx context.Context, req *keepAliveRequest) bool {
	if len(p.slots) > 0 {
		select {
		case p.requests <- req:
			return true
		case <-time.After(streamWait):
		case <-ctx.Done():
			return false
		}
	}
	select {
	case p.requests <- req:
		return true
	case p.opening <- struct{}{}:
		return p.grow(ctx, req)
	case <-ctx.Done():
	case <-p.tasks.ctx.Done():
	}
	return false
}

// grow is submit for a caller that has acquired p.opening. Streams are opened one at a time, unless
// one hangs, because concurrent logins slow each other down.
func (p *streamPool) grow(ctx context.Context, req *keepAliveRequest) (reused bool) {
	opened := sync.OnceFunc(func() { <-p.opening })
	select {
	case p.slots <- struct{}{}:
		p.tasks.start(func() {
			defer time.AfterFunc(streamTimeout, opened).Stop()
			for next := req; next != nil; {
				next = p.serve(next, opened)
			}
			<-p.slots
		})
		return false
	case p.requests <- req:
		reused = true
	case <-ctx.Done():
	case <-p.tasks.ctx.Done():
	}
	opened()
	return reused
}

// serve opens a stream and serves req and later requests until the stream fails. It completes an
// exchange even if the caller has given up, so a response is never matched to a later request.
// If the stream is due for rotation, serve returns the first request for its replacement.
func (p *streamPool) serve(req *keepAliveRequest, opened func()) *keepAliveRequest {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(p.tasks.ctx))
	defer cancel()
	timeout := time.AfterFunc(openTimeout, cancel)
	stream, err := p.client.LeaseKeepAlive(ctx)
	opened()
	for {
		if req.err = err; err == nil {
			timeout.Reset(streamTimeout)
			req.acks, req.err = p.exchange(stream, req.ids)
		}
		req.timedOut = !timeout.Stop()
		close(req.done)
		if req.err != nil {
			return nil
		}
		select {
		case req = <-p.requests:
			if p.rotationDue() {
				return req
			}
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *streamPool) rotationDue() bool {
	now, last := elapsed.Now(), p.rotated.Load()
	return now.Sub(lease.Instant(last)) > streamRotation && p.rotated.CompareAndSwap(last, int64(now))
}

func (p *streamPool) exchange(stream pb.Lease_LeaseKeepAliveClient, ids []clientv3.LeaseID) (leaseAcks, error) {
	for _, id := range ids {
		if stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) != nil {
			break // Recv returns the cause
		}
	}
	acks := make(leaseAcks, len(ids))
	var first time.Time
	for i := range ids {
		resp, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		if i == 0 {
			first = time.Now()
		}
		if resp.TTL > 0 {
			acks[clientv3.LeaseID(resp.ID)] = resp.Header.GetRaftTerm()
		}
	}
	if n := int64(len(ids) - 1); n > 0 {
		p.interval.Store(max(int64(time.Since(first))/n, p.interval.Load()*3/4))
	}
	return acks, nil
}
