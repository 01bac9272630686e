package checkup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/hangup"
	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// Requirements describe the intended use that a server is checked against.
type Requirements struct {
	TTL   time.Duration // the lease duration
	Plain bool          // scripts are not used
	TLS   bool          // the URL selects TLS
	Watch time.Duration // how long to sample the clock

	Replicas int  // as in redisstore.Options
	Sentinel bool // the master is found through Sentinels
	Cluster  bool // the server is a master in a cluster

	// SurvivableOutage returns the longest outage that does not stop a job with the given TTL.
	// [Sentinels], [Cluster] and [Postgres] require it.
	SurvivableOutage func(ttl time.Duration) time.Duration

	// Quorum settings, which are 0 for other topologies.
	LongestTTL  time.Duration
	NodeTimeout time.Duration
}

func (t Requirements) quorum() bool { return t.LongestTTL > 0 }

// scheme returns a URL scheme to recommend, such as "redis+cluster://", in its TLS form if TLS is in use.
func (t Requirements) scheme(base, suffix string) string {
	if t.TLS {
		base += "s"
	}
	return base + suffix + "://"
}

// Server is a Redis server to check.
type Server struct {
	Name         string
	Client       *redis.Client
	Store        driver.Store       // on that server
	Rights       []redisstore.Right // the permissions that the user needs
	Requirements Requirements
}

// Facts holds the data gathered from a Redis server.
type Facts struct {
	Requirements Requirements

	Reach error // why connecting or logging in failed; if set, the fields below are empty

	Node    lease.Node
	NodeErr error

	Info    fields // nil if InfoErr is set
	InfoErr error
	Config  fields // the settings that could be read

	Clock    []reading
	ClockErr error

	Scripts        error // why scripts cannot run
	ScriptsOverlap bool  // tested only on Garnet
	Transactions   error
	Wait           error // why WAIT fails
	Acknowledged   int64 // how many replicas responded to it, if INFO hides them

	PubSub       pubsub
	Sentinels    int64 // subscribers of the Sentinels' hello channel
	SentinelsErr error

	Grants grants
	Trial  error // the result of the trial lock
}

// fields holds the results of INFO or CONFIG GET.
type fields redisinfo.Fields

func (f fields) number(key string) (n int64, known bool) { return redisinfo.Fields(f).Number(key) }

// first returns the value of the first key that is present.
func (f fields) first(keys ...string) (value string, known bool) {
	for _, key := range keys {
		value, known = f[key]
		if known {
			return value, true
		}
	}
	return "", false
}

func parseInfo(text string) fields { return fields(redisinfo.Parse(text)) }

const (
	reachTimeout  = lease.CallTimeout
	gatherTimeout = 10 * time.Second // for all requests after the first
)

// Gather collects the facts about a server. It usually takes slightly longer than the watch period,
// and never longer than that period plus both timeouts.
func Gather(ctx context.Context, s Server) *Facts {
	f := &Facts{Requirements: s.Requirements}
	f.reach(ctx, s)
	if f.Reach != nil {
		return f
	}
	watching, stop := context.WithTimeout(ctx, gatherTimeout+s.Requirements.Watch)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	f.info(ctx, s.Client)
	if hangup.Conn(f.InfoErr) || driver.Outage(f.InfoErr) { // a server at its connection limit may have accepted only the Store's connection
		f.Reach = f.InfoErr
		return f
	}
	configErr := f.config(ctx, s.Client)
	f.methods(ctx, s.Client, s.Rights)
	f.wait(ctx, s.Client)
	f.Grants = gatherGrants(ctx, s.Client, s.Rights)
	f.Grants.Managed = f.Grants.Managed || disabled(configErr)
	if !s.Requirements.Cluster { // one master serves only some names; see Lock and Shards
		f.PubSub = tryPubSub(ctx, s.Client, s.Rights)
		f.Trial = try(ctx, s.Store)
	}
	f.Sentinels, f.SentinelsErr = sentinels(ctx, s.Client)
	f.Clock, f.ClockErr = readClock(watching, s.Requirements.Watch, func(ctx context.Context) (time.Time, error) { return s.Client.Time(ctx).Result() })
	return f
}

// reach checks that the server responds and accepts the login. A rejected command counts as
// success.
func (f *Facts) reach(ctx context.Context, s Server) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	began := time.Now()
	f.Node, f.NodeErr = s.Store.Node(ctx)
	var network net.Error
	switch {
	case refused(f.NodeErr):
	case ctx.Err() != nil, errors.As(f.NodeErr, &network) && network.Timeout(): // doctor's timeout or the client's
		f.Reach = fmt.Errorf("no response within %v: %w", time.Since(began).Round(100*time.Millisecond), f.NodeErr)
	default:
		f.Reach = proxied(ctx, s.Client, f.NodeErr)
	}
}

// refused reports whether the server rejected a command as denied or unknown.
func refused(err error) bool {
	return redis.HasErrorPrefix(err, "NOPERM") || disabled(err)
}

// disabled reports whether no user can run the command.
func disabled(err error) bool { return redis.HasErrorPrefix(err, "unknown command") }

// noResponse reports whether a command failed without a response from the server.
func noResponse(err error) bool {
	var network net.Error
	return hangup.Conn(err) || errors.As(err, &network) || errors.Is(err, context.DeadlineExceeded)
}

func (f *Facts) info(ctx context.Context, c *redis.Client) {
	text, err := c.Info(ctx).Result()
	if err != nil {
		f.InfoErr = err
		return
	}
	f.Info = parseInfo(text)
}

// wait checks whether WAIT works. If INFO hides the replicas, it looks for one as the store does.
func (f *Facts) wait(ctx context.Context, c *redis.Client) {
	replicas := 0
	if f.InfoErr == nil && redisinfo.Fields(f.Info).Replication().Hidden {
		replicas = 1
	}
	f.Acknowledged, f.Wait = c.Do(ctx, "wait", replicas, redisinfo.ProbeTimeout.Milliseconds()).Int64()
}

// settings are read one at a time: CONFIG GET takes several only since Redis 7, and CONFIG GET *
// would return passwords.
var settings = []string{
	"appendfsync", "save", "stop-writes-on-bgsave-error", "min-replicas-to-write", "maxclients", "maxmemory", "maxmemory-policy",
}

func (f *Facts) config(ctx context.Context, c *redis.Client) error {
	f.Config = make(fields)
	for _, name := range settings {
		got, err := c.ConfigGet(ctx, name).Result()
		if err != nil {
			return err // the others would fail too
		}
		maps.Copy(f.Config, got)
	}
	return nil
}

// methods checks whether scripts and transactions work.
func (f *Facts) methods(ctx context.Context, c *redis.Client, rights []redisstore.Right) {
	f.Scripts = eval(ctx, c, rights, "return 1").Err()
	if product, _ := kind(f.Info); product == garnet && f.Scripts == nil {
		f.ScriptsOverlap = scriptsOverlap(ctx, c)
	}
	withConnection(c, func(c *redis.Client) {
		pipe := c.Pipeline()
		multi, exec := pipe.Do(ctx, "multi"), pipe.Do(ctx, "exec")
		_, _ = pipe.Exec(ctx) // each has its own error
		f.Transactions = multi.Err()
		if f.Transactions == nil {
			f.Transactions = exec.Err()
		}
	})
}

// eval runs a script that uses no key. Some hosted services reject a call without keys, so eval then
// passes one that the user may access. That is not the first choice, because another master of a
// cluster may own the key.
func eval(ctx context.Context, c *redis.Client, rights []redisstore.Right, script string, args ...any) *redis.Cmd {
	result := c.Eval(ctx, script, nil, args...)
	_, rejected := errors.AsType[redis.Error](result.Err())
	get := slices.IndexFunc(rights, func(r redisstore.Right) bool { return r.Rule == "+get" })
	if !rejected || get < 0 {
		return result
	}
	key := rights[get].Call[1]
	return c.Eval(ctx, script, []string{key}, args...)
}

// withConnection calls use with a temporary connection. Closing it discards any open transaction.
func withConnection(c *redis.Client, use func(c *redis.Client)) {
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
