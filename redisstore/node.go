package redisstore

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/lease"
)

// durability remembers of one run of a server whether it has what it acknowledged before.
type durability struct {
	mu      sync.Mutex
	node    string
	at      time.Time
	durable bool

	marked   string // the run that was last asked to keep the mark, and when
	markedAt time.Time
}

// durableFor is how long it is believed: both settings can be changed while it runs.
const durableFor = 10 * time.Second

// Node implements [driver.Store].
func (s *Store) Node(ctx context.Context) (lease.Node, error) {
	if clusterOf(s.client) != nil {
		return lease.Node{}, &driver.Fault{Kind: driver.Refused, Err: errManyServers}
	}
	t, err := bound.Call(ctx, func() (testimony, error) { return s.askNode(ctx, s.client) })
	if err != nil {
		return lease.Node{}, fault(err)
	}
	s.durability.learn(t.ID, t.Durable)
	return t.Node, nil
}

// The mark is a key with the run_id of the run of the server that wrote it. A server that has the
// mark of another run has loaded what an earlier run acknowledged. Its settings alone do not show
// that: a server with an empty directory has the same, and so has one whose appendonly file was
// switched on with this start. Nor do other keys: they do not say which run wrote them, and
// their times are a clock's, which may have stepped since.
//
// A run is marked when it has been up for longer than any lease: before that it may itself have
// forgotten locks that last, and the next run would vouch for them. It must write to disk before it
// answers; when that ends, the mark is deleted. The mark expires, so data from long ago (an old
// appendonly file that is in use again) has none.
const (
	markLife  = time.Hour
	markEvery = 10 * time.Minute // how often a Store that votes sees to the mark
	markTime  = 10 * time.Second // the time to do so: nothing waits for it
)

// testimony is what a server says of itself.
type testimony struct {
	lease.Node
	told  bool   // whether it keeps what it acknowledges; a user without the right to CONFIG does not hear it
	keeps bool   // each write is on disk before it is answered
	mark  string // the run that wrote the mark; "" without one
}

// askNode asks everything in one journey, and so of one run of one server.
func (s *Store) askNode(ctx context.Context, client interface{ Pipeline() redis.Pipeliner }) (testimony, error) {
	pipe := client.Pipeline()
	server, clock := pipe.Info(ctx, "server"), pipe.Time(ctx)
	persistence, fsync := pipe.Info(ctx, "persistence"), pipe.ConfigGet(ctx, "appendfsync")
	mark := pipe.Get(ctx, s.keys.mark())
	_, err := pipe.Exec(ctx)
	if server.Val() != "" {
		err = cmp.Or(server.Err(), clock.Err()) // the others may be refused
	}
	if err != nil {
		return testimony{}, err // a connection that is refused the password leaves the commands without an error
	}
	t := testimony{Node: parseNode(server.Val()), mark: mark.Val()}
	t.Clock = clock.Val()
	aof := infoField(persistence.Val(), "aof_enabled")
	t.told = aof == "0" || aof == "1" && fsync.Err() == nil
	t.keeps = aof == "1" && fsync.Val()["appendfsync"] == "always"
	t.Durable = t.keeps && t.mark != "" && t.mark != t.ID // mutant: empty-server-no-vote
	return t, nil
}

// keepMark sees to the mark in the background, for the next run of the server after this one.
func (s *Store) keepMark(run string) {
	client, ok := s.client.(singleClient)
	if !ok || !canWatch(client) || !s.durability.markDue(run) {
		return
	}
	s.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), markTime)
		defer cancel()
		conn, release := borrow(client) // a restart breaks it, so a new run never gets this run's mark
		defer release()
		// Without an answer, or the right to write, the next run waits, as one without a mark does.
		switch t, err := s.askNode(ctx, conn); {
		case err != nil || !t.told || t.ID != run:
		case !t.keeps && t.mark != "":
			conn.Del(ctx, s.keys.mark())
		case t.keeps && t.mark == "":
			conn.SetNX(ctx, s.keys.mark(), t.ID, markLife)
		case t.keeps:
			conn.PExpire(ctx, s.keys.mark(), markLife)
		}
	})
}

func parseNode(info string) lease.Node {
	seconds, _ := strconv.ParseUint(infoField(info, "uptime_in_seconds"), 10, 32)
	return lease.Node{ID: infoField(info, "run_id"), Uptime: time.Duration(seconds) * time.Second}
}

func infoField(info, key string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// of returns what was last said about that run of the server, false if that is not known or was
// long ago.
func (d *durability) of(node string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	return d.durable && d.node == node && time.Since(d.at) < durableFor
}

func (d *durability) learn(node string, durable bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.node, d.at, d.durable = node, time.Now(), durable
}

// markDue reports whether it is time to see to the mark, and notes that this is done now.
func (d *durability) markDue(run string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.marked == run && time.Since(d.markedAt) < markEvery {
		return false
	}
	d.marked, d.markedAt = run, time.Now()
	return true
}
