// Package etcdurl registers the etcd URL schemes with [github.com/redlatch/redlatch/stores.Open].
// Import it for its side effect.
//
//	etcd://[user:password@]host1[:2379],host2,host3[/PREFIX]
//
// For TLS, write etcds. The underlying store is an *etcdstore.Store.
package etcdurl

import (
	"context"
	"errors"
	"net"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/rpctext"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// The client pings a member that has been silent for pingInterval, the minimum that gRPC allows,
// and disconnects from it after pingTimeout.
const (
	pingInterval = 10 * time.Second
	pingTimeout  = 2 * time.Second
)

const loginTimeout = 5 * time.Second

func init() { opener.Register(open, storeurl.Etcd) }

func open(ctx context.Context, u storeurl.URL, o opener.Options) (*opener.Conn, error) {
	client, err := newClient(u, o)
	if err != nil {
		return nil, err
	}
	conn := &opener.Conn{Client: client, CloseClient: func() { _ = client.Close() }}
	if u.User != "" {
		conn.LoginErr = login(ctx, client)
	}
	options := etcdstore.Options{Prefix: u.EtcdPrefix()}
	o.Configure(&options)
	conn.Store = etcdstore.New(client, options)
	return conn, nil
}

// newClient returns a client that rereads its credential files on each connect and login.
func newClient(u storeurl.URL, o opener.Options) (*clientv3.Client, error) {
	password, err := o.ReadPassword(u.Password)
	if err != nil {
		return nil, err
	}
	if (u.User == "") != (password == "") {
		return nil, errors.New("etcd needs both a user and a password, or neither")
	}
	config, err := u.TLSConfig()
	if err != nil {
		return nil, err
	}
	transport := insecure.NewCredentials()
	if config != nil {
		transport = &reloadingTLS{credentials.NewTLS(config), u}
	}
	options := []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(failFast, watchCall),
		grpc.WithChainStreamInterceptor(watchKeepAlives),
		grpc.WithTransportCredentials(watchedCredentials{transport}),
		// gRPC's own limit is 20 s. Behind a load balancer, the next attempt may reach another member.
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: lease.CallTimeout}),
	}
	if u.User != "" {
		options = append(options, etcdstore.PasswordAuth(u.User, func() (string, error) { return o.ReadPassword(u.Password) })...)
	}
	return clientv3.New(clientv3.Config{
		Endpoints: u.Hosts, DialOptions: options, Logger: zap.NewNop(),
		DialKeepAliveTime: pingInterval, DialKeepAliveTimeout: pingTimeout,
		MaxUnaryRetries: 10, BackoffWaitBetween: 100 * time.Millisecond, // reads outlast a brief restart
	})
}

// reloadingTLS reads the URL's certificate files for each handshake.
type reloadingTLS struct {
	credentials.TransportCredentials
	url storeurl.URL
}

func (r *reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, err := r.url.TLSConfig()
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

// login authenticates in advance, so that the slow password check does not count against the
// timeout of the first request.
func login(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	_, err := client.MemberList(clientv3.WithRequireLeader(ctx), clientv3.WithSerializable()) // any request triggers the login
	if err == nil || errors.Is(err, rpctypes.ErrPermissionDenied) {
		return nil
	}
	kind := redlatch.ErrUnavailable
	if errors.Is(err, rpctypes.ErrAuthFailed) {
		kind = redlatch.ErrDenied
	}
	return opener.WithKind(rpctext.Plain(err), kind)
}
