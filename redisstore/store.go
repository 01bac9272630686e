// Package redisstore stores locks in Redis, or a compatible server, through the application's
// go-redis client. It supports one server, Sentinel and Cluster.
//
// A lock is a string key with an expiry, so it also excludes other libraries that use SET NX on
// that key, such as redis-py, redsync, redislock and node-redlock. Waiters, including readers and
// semaphores, queue on the server. A release grants the lock to the next waiter and notifies it in
// the same step. For servers that deny scripts, see [Plain].
//
// A failover loses writes that were not replicated, which can result in two holders. See
// [Options].Replicas.
//
// These are the minimum permissions for the default prefix. [Store.Rights] and redlatch doctor
// --acl list them for other options.
//
//	ACL SETUSER locker reset on >PASSWORD ~lock:* resetchannels &lock:*
//	    +eval +evalsha +get +mget +set +del +exists +pexpire +pttl +time
//	    +zadd +zrem +zscore +zcard +zrank +zrange +hget +hset +hdel +hkeys +hlen +hgetall
//	    +publish +subscribe +unsubscribe +pubsub|numsub +ping +hello +info
//	    +sadd +srem +sscan +zrangebyscore +zremrangebyscore
//	    +hscan
//
// Without +publish, +subscribe, +pubsub|numsub or the channels, waiters poll. +hscan identifies a
// conflicting Redisson lock, and the line before it serves [Store.Names]. [Options].Replicas also
// requires +wait, and a Cluster requires
// +spublish +ssubscribe +sunsubscribe +pubsub|shardnumsub +cluster|slots +cluster|shards +command +asking.
package redisstore

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Options say how a Store differs from the default.
type Options struct {
	// Prefix stands before the lock's name in the key. "" means "lock:"; for no prefix
	// set NoPrefix. Programs that share locks share the prefix.
	Prefix   string
	NoPrefix bool

	// KeyTemplate is the whole key of a lock, in place of a prefix, with {name} where the
	// name stands: "app:{name}:lock". It is for locks that are shared with a program which
	// has its own way of naming them. Programs that share locks share the template.
	KeyTemplate string

	// Foreign leaves gaps for clients of other libraries that poll: while waiters of
	// redlatch hand the lock on among them it is never free. With this it is, for
	// 100 ms, after 16 turns or 1 s.
	Foreign bool

	// Replicas makes the Store strict, for a server whose place a replica takes when it
	// fails: a lock counts as taken, and as renewed, only when that many replicas have it
	// too. With fewer, acquires are answered with an error (ErrUnavailable), and holds run
	// out. A hold that counts is then on every server that can be chosen, if it is
	// AllReplicas that are waited for, and if no replica's clock is ahead of the master's by
	// more than the drift: leases are replicated as points in time, and what the clocks may
	// differ by belongs into redlatch.Config.Drift. Any smaller number promises nothing. 0
	// waits for none.
	//
	// Releases wait too, with the seals that they leave (HoldAtLeast, package once), and so do
	// breaks: else a fail-over brings the lock back, or opens the name, and nobody hears of
	// it. While replicas are away the server is free of the lock at once all the same, and the
	// release goes on for as long as it would without an answer; its error then says so.
	Replicas int

	// KnownReplicas says how many replicas there should be, also those that are not
	// connected now, for AllReplicas: see [SentinelReplicas]. nil: as many as this Store has
	// ever seen connected, which misses the ones that were away from the beginning.
	KnownReplicas func(context.Context) (int, error)

	// Poll says that the server has no pub/sub for this client. Waiters then look again
	// every 50 to 150 ms, one for each process and name. Without it they do so where
	// pub/sub turns out not to work.
	Poll bool

	// Scan makes [Store.Names] also list other libraries' locks: every string key that matches
	// the prefix or template. It uses SCAN, so its cost grows with the size of the database. It
	// requires Redis 6 and the +scan permission.
	Scan bool
}

// MinTTL is the shortest lease: expiry on the server is in milliseconds, and the
// holder takes 1 % and 2 ms off.
const minTTL = 10 * time.Millisecond

// Store is a [driver.Store] on one Redis server.
type Store struct {
	driver.Notices

	client   redis.UniversalClient
	reserve  reserve
	replicas *replicas // nil unless Options.Replicas is set
	batchers sync.Map  // server address to *batchers
	floor    floor
	topology topology
	moves    moves // scripts, or of a Plain transactions
	plain    bool  // the server keeps no queue for this process
	sentinel bool  // the client asks Sentinel which server it is
	keys     keyspace
	opts     Options
	process  string // random: names this Store among all that use the server
	once     time.Duration
	direct   bool

	inbox    inbox
	shards   shards
	identity identity
	work     sync.WaitGroup
	quit     chan struct{}

	durability durability
	waiting    waitlist.List

	slotPatience time.Duration
	spoke        atomic.Bool // the server has answered something
	taken        atomic.Bool // the name that was last asked for

	mu        sync.Mutex
	closed    bool
	hinted    lease.Instant // when a hint was last asked for
	book      lines.Book
	freeScore int // see batchScore

	index index
}

var _ driver.Store = (*Store)(nil)

// New returns a Store that uses client. It does not connect, and the caller remains responsible
// for closing the client.
//
// Every command goes through the client, with its options and hooks. Concurrent acquires and
// releases of uncontended names are sent in batches. While the Store has claims, it borrows one
// connection from the pool of a *redis.Client, so that renewals and releases succeed even if the
// application exhausts the pool.
//
// On a Cluster, all keys of a name share a slot. Waiters are notified by sharded pub/sub, with one
// connection for each of up to 64 slots. Waiters in further slots, and all waiters before Redis 7,
// poll as with [Options].Poll.
//
// New rejects a Ring and a MultiDBClient, which switch servers on their own, and a cluster client
// that reads from replicas.
func New(client redis.UniversalClient, o Options) (*Store, error) {
	if err := checkClient(client, o); err != nil {
		return nil, err
	}
	keys, err := keyspaceOf(o)
	if err != nil {
		return nil, err
	}
	replicas, err := newReplicas(o)
	if err != nil {
		return nil, err
	}
	s := &Store{
		client: client, moves: formats{scripts{client, replicas}, client}, keys: keys, opts: o, process: rand.Text(), once: sentOnce(client), direct: isDirect(client),
		quit: make(chan struct{}), replicas: replicas,
		shards: shards{boxes: make(map[uint16]*inbox), most: mostShards}, slotPatience: slotPatience,
	}
	s.reserve = reserve{client: client, needed: s.hasClaims, busy: make(chan struct{}, 1)}
	if c, ok := client.(*redis.Client); ok {
		s.sentinel, s.reserve.single = behindSentinel(c), c
		if replicas != nil {
			replicas.readTimeout = c.Options().ReadTimeout
		}
	}
	s.book = lines.Book{Wake: func(k *lines.Claim) { s.waiting.Wake(k.ID) }, Changed: s.index.note, Unsure: replicas != nil}
	s.floor.perSlot.Store(clusterOf(client) != nil)
	s.inbox.init(s)
	s.index.init(s)
	return s, nil
}

// hasClaims reports whether the Store is open and holds or waits for a lock.
func (s *Store) hasClaims() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return !s.closed && !s.index.clientClosed && !s.book.Empty()
}

// Features implements [driver.Store]. A claim keeps its place through a lost message or
// a subscription that died, because its grant outlasts the 2 s until that is noticed: with
// a TTL below that the order is best effort. Push is what the Store tries; see
// [Options].Poll.
func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Modes: []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit}, Seal: true, Push: !s.opts.Poll, Votes: clusterOf(s.client) == nil, MinTTL: minTTL,
	}
}

// closeTime is how long Close waits for a server that does not answer.
const closeTime = 250 * time.Millisecond

// Close stops the Store's subscriptions and goroutines and returns its reserved connection. It does
// not release locks or close the client. Close waits only briefly for calls to an unresponsive
// server; those end at the client's timeouts.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	close(s.quit)
	s.mu.Unlock()

	bound.Close(closeTime, func() {
		s.inbox.close() // the client closes no subscription while it connects it
		s.shards.close()
		s.reserve.close()
		s.work.Wait()
	})
	return nil
}
