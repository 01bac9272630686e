package etcdurl

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// silenceLimit is almost a call's full time. A shorter silence proves nothing, and closing the
// connection would fail its other requests.
const silenceLimit = lease.InnerTimeout - 250*time.Millisecond

// closeIfSilent closes the connection of a failed request, if the request has waited for silenceLimit
// and nothing has arrived. Otherwise the retry would use the same connection, until gRPC's ping fails.
func closeIfSilent(used *peer.Peer, sent lease.Instant) {
	addr, connected := used.LocalAddr.(connAddr)
	if !connected {
		return
	}
	silentSince := max(sent, lease.Instant(addr.conn.lastRead.Load()))
	if elapsed.Now().Sub(silentSince) >= silenceLimit {
		_ = addr.conn.Close() // gRPC reconnects
	}
}

// watchCall applies closeIfSilent to a unary request.
func watchCall(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
	var used peer.Peer
	sent := elapsed.Now()
	err := call(ctx, method, in, out, conn, append(o, grpc.Peer(&used))...)
	if err != nil {
		closeIfSilent(&used, sent)
	}
	return err
}

// watchKeepAlives applies closeIfSilent to keep-alives. On any other stream, silence is normal.
func watchKeepAlives(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, o...)
	if err != nil || desc.StreamName != "LeaseKeepAlive" {
		return stream, err
	}
	return keepAliveStream{stream}, nil
}

// A keepAliveStream is read only while a response is due.
type keepAliveStream struct{ grpc.ClientStream }

func (s keepAliveStream) RecvMsg(response any) error {
	sent := elapsed.Now()
	err := s.ClientStream.RecvMsg(response)
	if err == nil {
		return nil
	}
	if used, ok := peer.FromContext(s.Context()); ok {
		closeIfSilent(used, sent)
	}
	return err
}

// watchedCredentials makes each connection a watchedConn. Unlike a dialer, it keeps gRPC's support
// for proxies.
type watchedCredentials struct {
	credentials.TransportCredentials
}

func (w watchedCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return w.TransportCredentials.ClientHandshake(ctx, authority, &watchedConn{Conn: conn})
}

func (w watchedCredentials) Clone() credentials.TransportCredentials {
	return watchedCredentials{w.TransportCredentials.Clone()}
}

// A watchedConn records when it last received data.
type watchedConn struct {
	net.Conn
	lastRead atomic.Int64 // a lease.Instant
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.lastRead.Store(int64(elapsed.Now()))
	return n, err
}

func (c *watchedConn) LocalAddr() net.Addr { return connAddr{Addr: c.Conn.LocalAddr(), conn: c} }

// A connAddr leads to its connection, because gRPC tells a request only the addresses that it used.
type connAddr struct {
	net.Addr
	conn *watchedConn
}
