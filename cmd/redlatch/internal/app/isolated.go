package app

import (
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/stores"
)

// openIsolated opens a store with an empty configuration. Unlike OpenURL, it accepts settings that
// the text of a URL cannot contain.
func (a *App) openIsolated(u storeurl.URL) (*Store, error) {
	a.Settings, a.StoreURL, a.IsRedis = new(config.Settings), u, u.IsRedis()
	conn, err := a.Connect(u, nil)
	if err != nil {
		return nil, err
	}
	o := &Store{Store: &stores.Store{Store: conn.Store}, Name: u.Redacted(), TTL: u.TTL}
	o.Eviction = a.monitorEviction(o)
	o.Store = connectedStore{conn.Store, conn}
	return o, nil
}

// connectedStore closes its client together with the store.
type connectedStore struct {
	driver.Store

	conn *opener.Conn
}

func (s connectedStore) Close() error { return s.conn.Close() }
