package opener

import (
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
)

// MaxIdleTime is how long a pool keeps an unused connection. It is shorter than the time after which
// NATs and firewalls silently drop one.
const MaxIdleTime = time.Minute

// closeTimeout bounds the wait for a client whose server does not respond.
const closeTimeout = time.Second

// A Conn is a store together with the client that it uses.
type Conn struct {
	Store       driver.Store
	CloseClient func() // nil if the store has no separate client

	// For diagnostics. The root module cannot name the clients' types.
	Client    any   // a redis.UniversalClient, *pgxpool.Pool, *sql.DB or *clientv3.Client; otherwise nil
	Sentinels any   // a []*redis.SentinelClient, which is empty without Sentinel
	LoginErr  error // why the initial etcd login failed

	closeOnce sync.Once
	closeErr  error
}

// Close closes the store, which may still send requests, and then the client. It is idempotent.
func (c *Conn) Close() error {
	c.closeOnce.Do(func() {
		c.closeErr = c.Store.Close()
		if c.CloseClient != nil {
			bound.Close(closeTimeout, c.CloseClient)
		}
	})
	return c.closeErr
}
