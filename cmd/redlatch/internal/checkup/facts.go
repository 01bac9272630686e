package checkup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// Requirements are what the locks are wanted for, by which a server is judged.
type Requirements struct {
	TTL   time.Duration // of a lease
	Plain bool          // no scripts are sent
	Watch time.Duration // for how long to look at the clock

	Replicas int  // that are waited for; redisstore.AllReplicas
	Sentinel bool // Sentinels are asked which server it is
	Cluster  bool // it is one of a cluster's masters

	// Of a quorum's servers; 0: it stands alone.
	LongestTTL  time.Duration
	NodeTimeout time.Duration
}

func (t Requirements) quorum() bool { return t.LongestTTL > 0 }

// Server is a Redis server that is to be judged.
type Server struct {
	Name         string
	Client       *redis.Client
	Store        driver.Store       // on that server
	Rights       []redisstore.Right // that the user has to have
	Requirements Requirements
}

// Facts are what is known of a server.
type Facts struct {
	Requirements Requirements

	Reach error // it does not answer, or not this user: then the rest is empty

	Node    lease.Node
	NodeErr error

	Info    fields // nil: InfoErr says why
	InfoErr error
	Config  fields // what of it is told

	Clock    []reading
	ClockErr error

	Scripts      error // why none can be run
	Transactions error

	PubSub       pubsub
	Sentinels    int64 // subscribers of the Sentinels' hello channel
	SentinelsErr error

	Grants grants
	Trial  error // of one lock
}

// fields are lines of INFO, or the configuration.
type fields map[string]string

func (f fields) number(key string) (n int64, known bool) {
	n, err := strconv.ParseInt(f[key], 10, 64)
	return n, err == nil
}

// first is the value of the first of those keys that is there.
func (f fields) first(keys ...string) (value string, known bool) {
	for _, key := range keys {
		if value, known = f[key]; known {
			return value, true
		}
	}
	return "", false
}

func parseInfo(text string) fields {
	f := make(fields)
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), ":"); ok {
			f[key] = value
		}
	}
	return f
}

const (
	reachTimeout = 5 * time.Second  // as long as a lock waits for an answer
	askTimeout   = 10 * time.Second // for all that follows
)

// Ask gathers what there is to know of the server. It takes little longer than it is to watch
// the clock, and never longer than that and both limits together, whatever the server does.
func Gather(ctx context.Context, s Server) *Facts {
	f := &Facts{Requirements: s.Requirements}
	if f.reach(ctx, s); f.Reach != nil {
		return f
	}
	watching, stop := context.WithTimeout(ctx, askTimeout+s.Requirements.Watch)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	f.info(ctx, s.Client)
	if hungUp(f.InfoErr) { // a server that is out of connections has taken the Store's, and not this one
		f.Reach = f.InfoErr
		return f
	}
	f.config(ctx, s.Client)
	f.methods(ctx, s.Client)
	f.Grants = askGrants(ctx, s.Client, s.Rights)
	if !s.Requirements.Cluster { // of which one server has not every name: see Lock and Shards
		f.PubSub = tryPubSub(ctx, s.Client, s.Rights)
		f.Trial = try(ctx, s.Store)
	}
	f.Sentinels, f.SentinelsErr = sentinels(ctx, s.Client)
	f.Clock, f.ClockErr = readClock(watching, s.Requirements.Watch, func(ctx context.Context) (time.Time, error) { return s.Client.Time(ctx).Result() })
	return f
}

// reach finds out whether there is a server that knows this user. One that refuses only
// what it is asked does.
func (f *Facts) reach(ctx context.Context, s Server) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	began := time.Now()
	f.Node, f.NodeErr = s.Store.Node(ctx)
	var network net.Error
	switch {
	case refused(f.NodeErr):
	case ctx.Err() != nil, errors.As(f.NodeErr, &network) && network.Timeout(): // ours, or the client's own
		f.Reach = fmt.Errorf("no response within %v: %w", time.Since(began).Round(100*time.Millisecond), f.NodeErr)
	default:
		f.Reach = proxied(ctx, s.Client, f.NodeErr)
	}
}

// refused reports whether the server has understood a command, and will not carry it out.
func refused(err error) bool {
	return redis.HasErrorPrefix(err, "NOPERM") || redis.HasErrorPrefix(err, "unknown command")
}

// unanswered reports whether a command has failed without an answer of the server: that is no refusal.
func unanswered(err error) bool {
	var network net.Error
	return hungUp(err) || errors.As(err, &network) || errors.Is(err, context.DeadlineExceeded)
}

func (f *Facts) info(ctx context.Context, c *redis.Client) {
	text, err := c.Info(ctx).Result()
	if err != nil {
		f.InfoErr = err
		return
	}
	f.Info = parseInfo(text)
}

// settings are what is asked for, one by one: more than one at a time is new in Redis 7,
// and the whole has passwords in it.
var settings = []string{
	"appendfsync", "save", "stop-writes-on-bgsave-error", "min-replicas-to-write", "maxclients", "maxmemory", "maxmemory-policy",
}

func (f *Facts) config(ctx context.Context, c *redis.Client) {
	f.Config = make(fields)
	for _, name := range settings {
		got, err := c.ConfigGet(ctx, name).Result()
		if err != nil {
			return // the others will not be told either
		}
		maps.Copy(f.Config, got)
	}
}

// methods finds out by which means a lock can be taken.
func (f *Facts) methods(ctx context.Context, c *redis.Client) {
	f.Scripts = c.Eval(ctx, "return 1", nil).Err()
	alone(c, func(c *redis.Client) {
		pipe := c.Pipeline()
		multi, exec := pipe.Do(ctx, "multi"), pipe.Do(ctx, "exec")
		_, _ = pipe.Exec(ctx) // each has its own error
		if f.Transactions = multi.Err(); f.Transactions == nil {
			f.Transactions = exec.Err()
		}
	})
}

// alone is for what may leave a connection within a transaction: nobody else gets it, and
// what was queued is forgotten with it.
func alone(c *redis.Client, use func(c *redis.Client)) {
	o := *c.Options()
	o.PoolSize, o.MinIdleConns = 1, 0
	one := redis.NewClient(&o)
	defer one.Close()
	use(one)
}

// sentinels counts the Sentinels that monitor a server.
func sentinels(ctx context.Context, c *redis.Client) (int64, error) {
	const hello = "__sentinel__:hello"
	counts, err := c.PubSubNumSub(ctx, hello).Result()
	return counts[hello], err
}
