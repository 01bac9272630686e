// Package zkurl registers the ZooKeeper URL schemes with [github.com/redlatch/redlatch/stores.Open].
// Import it for its side effect.
//
//	zk://[user:password@]host1[:2181],host2,host3[/ROOT]
//
// For TLS, write zks. The underlying store is a *zkstore.Store.
package zkurl

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/zkstore"
)

func init() { opener.Register(open, storeurl.ZooKeeper) }

func open(_ context.Context, u storeurl.URL, o opener.Options) (*opener.Conn, error) {
	if password, _ := u.Password(); password != "" && u.User == "" {
		return nil, errors.New("a password requires a user")
	}
	options := zkstore.Options{Root: u.Root, Session: u.Session, Tick: u.Tick, User: u.User, Credentials: &credentials{u, o}}
	o.Configure(&options)
	store, err := zkstore.New(u.Hosts, options)
	if err != nil {
		return nil, err
	}
	return &opener.Conn{Store: store}, nil
}

// credentials supplies the URL's current credentials for each connection.
type credentials struct {
	url   storeurl.URL
	hooks opener.Options
}

func (c *credentials) Credentials() (string, *tls.Config, error) {
	password, err := c.hooks.ReadPassword(c.url.Password)
	if err != nil {
		return "", nil, err
	}
	config, err := c.url.TLSConfig()
	return password, config, err
}
