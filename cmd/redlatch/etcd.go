package main

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/rpctext"
)

// A member that hangs keeps its connection. After so long without an answer the client takes another one, well within a lease.
const etcdSilence = 2 * time.Second

func (a *app) openEtcd(u storeurl.URL) (*opened, error) {
	config, err := a.etcdConfig(u)
	if err != nil {
		return nil, err
	}
	open := func(ctx context.Context) (*opened, error) {
		config := config
		config.Context = ctx
		client, err := connectEtcd(config)
		if err != nil {
			return nil, err
		}
		return &opened{Store: etcdstore.New(client, etcdOptions(u)), onClose: func() { _ = client.Close() }}, nil
	}
	store, err := open(context.Background())
	var f *failure
	if errors.As(err, &f) && f.code == codeUnavailable { // to log in takes an answer
		return &opened{Store: openLater((&etcdstore.Store{}).Features(), err, open)}, nil
	}
	return store, a.named(err, u.Redacted())
}

// etcdOptions has the path of the URL as what keys begin with.
func etcdOptions(u storeurl.URL) etcdstore.Options {
	if u.Root == "" {
		return etcdstore.Options{}
	}
	return etcdstore.Options{Prefix: strings.TrimPrefix(u.Root, "/") + "/"}
}

func (a *app) etcdConfig(u storeurl.URL) (clientv3.Config, error) {
	password, err := a.password(u)
	if err != nil {
		return clientv3.Config{}, err
	}
	if u.User != "" && password == "" && a.bared() {
		return clientv3.Config{}, &failure{code: codeDenied, kind: "denied", msg: u.Redacted() + ": the password is missing"}
	}
	if (u.User == "") != (password == "") {
		return clientv3.Config{}, usage("%s: etcd has users with passwords: give both, or none", u.Redacted())
	}
	config, err := tlsConfig(u)
	if err != nil {
		return clientv3.Config{}, usage("the store's URL: %v", err)
	}
	return clientv3.Config{
		Endpoints: u.Hosts, Username: u.User, Password: password, TLS: config, DialTimeout: cmp.Or(u.DialTimeout, 5*time.Second),
		DialKeepAliveTime: etcdSilence, DialKeepAliveTimeout: etcdSilence, Logger: zap.NewNop(),
		MaxUnaryRetries: 10, BackoffWaitBetween: 100 * time.Millisecond, // reads, for a second: a member may be starting again
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(failAtOnce)},
	}, nil
}

// failAtOnce lets a call fail when no member takes connections. The client would have it wait for one until its time is over, and then not
// know why.
func failAtOnce(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
	return call(ctx, method, in, out, conn, append(o, grpc.WaitForReady(false))...)
}

// connectEtcd makes a client. With a password that logs in, without one it asks nobody.
func connectEtcd(config clientv3.Config) (*clientv3.Client, error) {
	client, err := clientv3.New(config)
	if err != nil {
		kind := driver.Unavailable
		if errors.Is(rpctypes.Error(err), rpctypes.ErrAuthFailed) {
			kind = driver.Denied
		}
		return nil, troubled(&driver.Fault{Kind: kind, Err: rpctext.Plain(err)})
	}
	return client, nil
}

func (a *app) examineEtcd(u storeurl.URL, o *doctorOptions) error {
	config, err := a.etcdConfig(u)
	if err != nil {
		return err
	}
	d := diagnosis{store: u.Redacted()}
	client, err := connectEtcd(config)
	if err != nil { // of the login
		d.found = []checkup.Finding{{Check: "login", Result: checkup.Fail, Err: err}}
		d.unreached(err)
		return a.tell(&d, o)
	}
	defer client.Close()
	store := etcdstore.New(client, etcdOptions(u))
	defer store.Close()
	found, lost := checkup.Etcd(context.Background(), client, store)
	d.found = found
	d.unreached(lost)
	return a.tell(&d, o)
}
