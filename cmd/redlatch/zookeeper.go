package main

import (
	"context"
	"crypto/tls"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/zkstore"
)

func (a *app) openZooKeeper(u storeurl.URL) (*opened, error) {
	if a.leaves {
		f := usage("a ZooKeeper lock ends with the process that holds it, but this command needs a lock that outlives the process")
		f.next = "use redlatch run, or another store: PostgreSQL, etcd or Redis"
		return nil, f
	}
	store, err := a.newZooKeeperStore(u)
	if err != nil {
		return nil, err
	}
	return &opened{Store: store}, nil
}

func (a *app) newZooKeeperStore(u storeurl.URL) (*zkstore.Store, error) {
	if err := a.checkCredentials(u); err != nil {
		return nil, err
	}
	if password, _ := u.Password(); password != "" && u.User == "" {
		return nil, usage("%s: a password requires a user", u.Redacted())
	}
	store, err := zkstore.New(u.Hosts, zkstore.Options{
		Root: u.Root, Session: u.Session, Tick: u.Tick, User: u.User, Credentials: &zooKeeperCredentials{a, u},
	})
	if err != nil {
		return nil, usage("%s: %v", u.Redacted(), err)
	}
	return store, nil
}

// zooKeeperCredentials supplies the URL's current credentials for each connection.
type zooKeeperCredentials struct {
	app *app
	url storeurl.URL
}

func (c *zooKeeperCredentials) Credentials() (string, *tls.Config, error) {
	password, err := c.app.password(c.url)
	if err != nil {
		return "", nil, err
	}
	config, err := tlsConfig(c.url)
	return password, config, err
}

func (a *app) examineZooKeeper(u storeurl.URL, o *doctorOptions) error {
	store, err := a.newZooKeeperStore(u)
	if err != nil {
		return err
	}
	defer store.Close()
	found, err := checkup.ZooKeeper(context.Background(), store, checkup.Terms{TTL: o.ttl})
	d := diagnosis{store: u.Redacted(), found: found}
	d.unreached(err)
	return a.tell(&d, o)
}
