package main

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/redisstore"
)

// connected is a client, and what counts the replicas of its server if somebody does.
type connected struct {
	redis.UniversalClient

	known     func(context.Context) (int, error)
	sentinels []*redis.SentinelClient
}

func (c *connected) close() {
	_ = c.UniversalClient.Close()
	for _, s := range c.sentinels {
		_ = s.Close()
	}
}

// nodeTimeout bounds a request to one of several servers. The client asks an arbitrary cluster node
// for the slot map and waits for every Sentinel, so with the default of 5 s, one unresponsive server
// would use up the time of a call that the others could serve.
const nodeTimeout = time.Second

// connectRedis returns a client for u without dialing. The client never retries: the Locker decides
// how long to keep trying, and a late retry could acquire a lock after the caller has given up.
func (a *app) connectRedis(u storeurl.URL) (*connected, error) {
	if err := a.checkCredentials(u); err != nil {
		return nil, err
	}
	quiet()
	switch u.Kind {
	case storeurl.Sentinel:
		return a.connectSentinel(u), nil
	case storeurl.Cluster:
		return a.connectCluster(u), nil
	}
	o := a.redisOptions(u, 5*time.Second) // the library's default
	o.Network, o.Addr, o.DB = "tcp", u.Addr, u.DB
	if u.Socket {
		o.Network = "unix"
	}
	return &connected{UniversalClient: redis.NewClient(o)}, nil
}

func (a *app) connectCluster(u storeurl.URL) *connected {
	o := a.redisOptions(u, nodeTimeout)
	config, _ := tlsConfig(u) // only tells the client that TLS is in use; Dialer reports errors
	return &connected{UniversalClient: redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:                      u.Hosts,
		Username:                   o.Username,
		CredentialsProviderContext: o.CredentialsProviderContext,
		DialTimeout:                o.DialTimeout,
		ReadTimeout:                nodeTimeout,
		TLSConfig:                  config,
		Dialer:                     o.Dialer,
		MaxRetries:                 o.MaxRetries,
		DialerRetries:              o.DialerRetries,
		ContextTimeoutEnabled:      o.ContextTimeoutEnabled,
		DisableIdentity:            o.DisableIdentity,
		MaintNotificationsConfig:   o.MaintNotificationsConfig,
	})}
}

func (a *app) connectSentinel(u storeurl.URL) *connected {
	o := a.redisOptions(u, nodeTimeout)
	o.ReadTimeout = nodeTimeout
	sentinelLogin := a.redisLogin(u.SentinelUser, u.SentinelPassword)
	// DialTimeout keeps its longer default, because it covers both querying the Sentinels and
	// connecting to the master. Dialer limits each connection.
	c := &connected{UniversalClient: redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:                 u.Service,
		SentinelAddrs:              u.Hosts,
		OnConnect:                  sentinelLogin.authenticateSentinel,
		Username:                   o.Username,
		CredentialsProviderContext: o.CredentialsProviderContext,
		DB:                         u.DB,
		ReadTimeout:                o.ReadTimeout,
		Dialer:                     o.Dialer,
		MaxRetries:                 o.MaxRetries,
		DialerRetries:              o.DialerRetries,
		ContextTimeoutEnabled:      o.ContextTimeoutEnabled,
		DisableIdentity:            o.DisableIdentity,
	})}
	if u.Replicas == redisstore.AllReplicas {
		for _, host := range u.Hosts {
			one := *o
			one.Addr, one.Username, one.CredentialsProviderContext = host, u.SentinelUser, sentinelLogin
			c.sentinels = append(c.sentinels, redis.NewSentinelClient(&one))
		}
		c.known = redisstore.SentinelReplicas(u.Service, c.sentinels...)
	}
	return c
}

// redisOptions returns the options that all topologies share.
func (a *app) redisOptions(u storeurl.URL, defaultDialTimeout time.Duration) *redis.Options {
	timeout := cmp.Or(u.DialTimeout, defaultDialTimeout)
	return &redis.Options{
		Username:                   u.User,
		CredentialsProviderContext: a.redisLogin(u.User, u.Password),
		DialTimeout:                timeout,
		Dialer:                     redisDialer(u, timeout),
		MaxRetries:                 -1,
		DialerRetries:              1,
		ContextTimeoutEnabled:      true,
		// Each of these saves a round trip and a permission.
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// A loginFunc returns the credentials for a new Redis connection.
type loginFunc func(context.Context) (user, password string, err error)

func (a *app) redisLogin(user string, read func() (string, error)) loginFunc {
	return func(context.Context) (string, string, error) {
		password, err := a.readSecret(read)
		if password == "" && user != "" && user != "default" {
			// Without a password, go-redis would skip authentication and act as the default user.
			// The server accepts any password for a nopass user.
			password = "none"
		}
		return user, password, err
	}
}

// authenticateSentinel is an OnConnect hook that authenticates connections to Sentinels, for which
// go-redis itself supports only a fixed password. The hook also runs for connections to the master,
// which have the placeholder address "FailoverClient".
func (login loginFunc) authenticateSentinel(ctx context.Context, conn *redis.Conn) error {
	if strings.HasPrefix(conn.String(), "Redis<FailoverClient ") {
		return nil
	}
	user, password, err := login(ctx)
	if err != nil || password == "" {
		return err
	}
	err = conn.AuthACL(ctx, cmp.Or(user, "default"), password).Err()
	if user == "" && hasType[redis.Error](err) {
		return conn.Auth(ctx, password).Err() // Redis 5 has no users
	}
	return err
}

// keyed is a store that says under which keys it keeps a name, and what it has to be allowed.
type keyed interface {
	driver.Store
	Keys(name string) []redisstore.Key
	Rights() []redisstore.Right
}

// redisStore makes the store of a URL. Commands run for long: gaps of 100 ms cost them little, and let a script in that polls.
func redisStore(c *connected, u storeurl.URL, gaps, scan bool) (keyed, error) {
	o := redisstore.Options{
		Prefix: u.Prefix, NoPrefix: u.HasPrefix && u.Prefix == "", KeyTemplate: u.KeyTemplate,
		Replicas: u.Replicas, KnownReplicas: c.known,
		Foreign: gaps, Scan: scan,
	}
	if u.Plain {
		return redisstore.NewPlain(c.UniversalClient, o)
	}
	return redisstore.New(c.UniversalClient, o)
}

// silent keeps the client from writing to stderr on its own: what matters comes back
// as an error.
type silent struct{}

var quiet = sync.OnceFunc(func() { redis.SetLogger(silent{}) }) // it is the library's, and not one client's

func (silent) Printf(context.Context, string, ...any) {}
