package main

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/rpctext"
)

// The client pings a member that has been silent for etcdPingInterval, the minimum that gRPC allows,
// and disconnects from it after etcdPingTimeout.
const (
	etcdPingInterval = 10 * time.Second
	etcdPingTimeout  = 2 * time.Second
)

func (a *app) openEtcd(u storeurl.URL) (*opened, error) {
	client, err := a.etcdClient(u)
	if err != nil {
		return nil, err
	}
	// If etcd is unavailable, a later request logs in.
	if f := loginEtcd(client, u); f != nil && f.code == codeDenied {
		_ = client.Close()
		return nil, a.named(f, u.Redacted())
	}
	return &opened{Store: etcdstore.New(client, etcdOptions(u)), onClose: func() { _ = client.Close() }}, nil
}

// etcdOptions uses the URL's path as the key prefix.
func etcdOptions(u storeurl.URL) etcdstore.Options {
	if u.Root == "" {
		return etcdstore.Options{}
	}
	return etcdstore.Options{Prefix: strings.TrimPrefix(u.Root, "/") + "/"}
}

// etcdClient returns a client that rereads its credential files on each connect and login.
func (a *app) etcdClient(u storeurl.URL) (*clientv3.Client, error) {
	password, err := a.password(u)
	if err != nil {
		return nil, err
	}
	if u.User != "" && password == "" && a.bared() {
		return nil, &failure{code: codeDenied, kind: "denied", msg: u.Redacted() + ": the password is missing"}
	}
	if (u.User == "") != (password == "") {
		return nil, usage("%s: etcd needs both a user and a password, or neither", u.Redacted())
	}
	config, err := tlsConfig(u)
	if err != nil {
		return nil, usage("the store's URL: %v", err)
	}
	options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(failFast)}
	if u.User != "" {
		options = append(options, etcdstore.PasswordAuth(u.User, func() (string, error) { return a.password(u) })...)
	}
	if config != nil {
		options = append(options, grpc.WithTransportCredentials(&reloadingTLS{credentials.NewTLS(config), u}))
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: u.Hosts, DialOptions: options, Logger: zap.NewNop(),
		DialKeepAliveTime: etcdPingInterval, DialKeepAliveTimeout: etcdPingTimeout,
		MaxUnaryRetries: 10, BackoffWaitBetween: 100 * time.Millisecond, // reads outlast a brief restart
	})
	if err != nil {
		return nil, usage("%s: %v", u.Redacted(), err)
	}
	return client, nil
}

// reloadingTLS reads the URL's certificate files for each handshake.
type reloadingTLS struct {
	credentials.TransportCredentials
	url storeurl.URL
}

func (r *reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, err := tlsConfig(r.url)
	if err != nil {
		return nil, nil, err
	}
	return credentials.NewTLS(config).ClientHandshake(ctx, authority, conn)
}

func (r *reloadingTLS) Clone() credentials.TransportCredentials {
	return &reloadingTLS{r.TransportCredentials.Clone(), r.url}
}

// failFast fails a request with the connection error when no member is reachable. By default the
// client waits until the deadline and reports only the timeout.
func failFast(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
	return call(ctx, method, in, out, conn, append(o, grpc.WaitForReady(false))...)
}

// loginEtcd logs in if the URL has a user, so that the slow password check does not count against
// the timeout of the first request.
func loginEtcd(client *clientv3.Client, u storeurl.URL) *failure {
	if u.User == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(u.DialTimeout, 5*time.Second))
	defer cancel()
	_, err := client.MemberList(clientv3.WithRequireLeader(ctx), clientv3.WithSerializable()) // any request triggers the login
	if err == nil || errors.Is(err, rpctypes.ErrPermissionDenied) {
		return nil
	}
	kind := driver.Unavailable
	if errors.Is(err, rpctypes.ErrAuthFailed) {
		kind = driver.Denied
	}
	return troubled(&driver.Fault{Kind: kind, Err: rpctext.Plain(err)})
}

func (a *app) examineEtcd(u storeurl.URL, o *doctorOptions) error {
	client, err := a.etcdClient(u)
	if err != nil {
		return err
	}
	defer client.Close()
	d := diagnosis{store: u.Redacted()}
	if err := loginEtcd(client, u); err != nil {
		d.found = []checkup.Finding{{Check: "login", Result: checkup.Fail, Err: err}}
		d.unreached(err)
		return a.tell(&d, o)
	}
	store := etcdstore.New(client, etcdOptions(u))
	defer store.Close()
	found, lost := checkup.Etcd(context.Background(), client, store)
	d.found = found
	d.unreached(lost)
	return a.tell(&d, o)
}
