package etcdstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// minTTL is the shortest lease that etcd grants with its default election timeout.
const minTTL = 2 * time.Second

// Options configures a Store. The zero value is the default.
type Options struct {
	// Prefix is prepended to all keys. The default is "redlatch/". Clients that share locks must use
	// the same prefix.
	Prefix string
}

// Store is a [driver.Store] backed by an etcd cluster.
type Store struct {
	driver.Notices

	client  *clientv3.Client
	o       Options
	tasks   *batch.Tasks
	backlog *batch.Backlog

	term          atomic.Uint64 // Raft term of a recent response
	readLatency   atomic.Int64  // see hedge
	writeLatency  atomic.Int64  // of the latest transaction, a time.Duration
	lastReconnect atomic.Int64  // a lease.Instant
	watchStream   atomic.Int64  // generation of the gRPC stream that new watches use

	spans      spanCache
	readers    atomic.Pointer[view] // see rememberReaders
	leases     leasePool
	keepAlives *streamPool
	waiting    waitlist.List

	joins           *batch.Batcher[keyspace, joinRequest, joinResult]
	leaves          *batch.Batcher[keyspace, leaveRequest, lease.Standing]
	reads, polls    *batch.Batcher[keyspace, struct{}, *view]
	retentionGrants *batch.Batcher[time.Duration, struct{}, clientv3.LeaseID]

	mu       sync.Mutex
	own      map[claimID]*ownClaim // claims joined or renewed through this Store
	recent   []*ownClaim           // holds younger than watchDelay, oldest first
	watches  map[keyspace]*watch
	sweeping bool // a sweep of own is scheduled
}

var _ driver.Store = (*Store)(nil)

// New returns a Store that uses client. Closing the Store does not close the client.
func New(client *clientv3.Client, o Options) *Store {
	o.Prefix = cmp.Or(o.Prefix, defaultPrefix)
	s := &Store{
		client: client, o: o, tasks: batch.NewTasks(), backlog: batch.NewPipelinedBacklog(),
		own: make(map[claimID]*ownClaim), watches: make(map[keyspace]*watch),
	}
	s.backlog.Followers = make(batch.Semaphore, 5*txnClaims) // each claim of a batch needs a request for its lease
	s.waiting.OneLooks = true
	s.keepAlives = newStreamPool(s.tasks, clientv3.RetryLeaseClient(client))
	s.joins = batch.New(s.tasks, batch.Options{Service: "etcd", Limit: txnClaims}, s.joinBatch)
	s.leaves = batch.New(s.tasks, batch.Options{Service: "etcd", Limit: txnClaims}, s.leaveBatch)
	s.reads = batch.NewCoalescer(s.tasks, batch.Options{Service: "etcd"}, s.read)
	s.polls = batch.NewCoalescer(s.tasks, batch.Options{Service: "etcd"}, s.poll)
	s.retentionGrants = batch.NewCoalescer(s.tasks, batch.Options{Service: "etcd"}, s.grantRetention)
	return s
}

// Features implements [driver.Store].
func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Seal: true, Push: true, WaitersExpire: true, LeasesRestart: true,
		Modes:  []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit},
		MinTTL: minTTL,
	}
}

var (
	errVote = &driver.Fault{Kind: driver.Refused, Err: errors.New("an etcd cluster cannot vote in a quorum: it is a quorum itself")}
)

// Node implements [driver.Store].
func (s *Store) Node(context.Context) (lease.Node, error) { return lease.Node{}, errVote }

// Close implements [driver.Store]. Claims remain until their leases expire.
func (s *Store) Close() error {
	s.tasks.Close()
	return nil
}

var errClientClosed = &driver.Fault{Kind: driver.Unavailable, Err: errors.New("the etcd client is closed"), Closed: true}

// checkOpen returns an error if ctx has ended, or the Store or its client is closed. A closed client
// would retry the request for seconds, and then report it as canceled.
func (s *Store) checkOpen(ctx context.Context) error {
	if conn := s.client.ActiveConnection(); conn != nil && conn.GetState() == connectivity.Shutdown {
		return errClientClosed
	}
	return precheck.Open(ctx, s.tasks.Context())
}
