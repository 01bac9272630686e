package stores

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// An unconfirmedURL may be wrong about TLS. With TLS on only one side, Redis, etcd and ZooKeeper stay
// silent or close the connection, as in an outage. Until the store has responded, its failures are
// therefore checked for that mistake.
type unconfirmedURL struct {
	storeurl.URL

	responded atomic.Bool
}

// Join implements [driver.Store].
func (s Store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	return checkTLS(ctx, s.unconfirmed, func() (lease.Standing, error) { return s.Store.Join(ctx, name, c) })
}

// Leave implements [driver.Store].
func (s Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return checkTLS(ctx, s.unconfirmed, func() (lease.Standing, error) { return s.Store.Leave(ctx, name, id, ticket, seal) })
}

// Inspect implements [driver.Store].
func (s Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	return checkTLS(ctx, s.unconfirmed, func() (lease.Queue, error) { return s.Store.Inspect(ctx, name) })
}

// checkTLS makes a call. If a TLS mismatch explains its failure, the error is not an outage.
func checkTLS[T any](ctx context.Context, u *unconfirmedURL, call func() (T, error)) (T, error) {
	if u == nil || u.responded.Load() {
		return call()
	}
	probing, cancel := context.WithCancel(ctx)
	check := sync.OnceValue(func() error { return tlsMismatch(probing, u.URL) })
	delay := lease.SwitchTimeout // the check must finish before a silent call does
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)/2)
	}
	timer := time.AfterFunc(delay, func() { _ = check() })
	defer timer.Stop()
	defer cancel()
	result, err := call()
	if err == nil {
		u.responded.Store(true)
	}
	if driver.Outage(err) && check() != nil {
		err = &driver.Fault{Err: fmt.Errorf("%w: %w", err, check()), Unrecognized: true}
	}
	return result, err
}

// tlsMismatch returns an error if a server of u responds only to the protocol that u does not use.
func tlsMismatch(ctx context.Context, u storeurl.URL) error {
	servers := u.Servers()
	if len(servers) == 0 {
		servers = []storeurl.URL{u}
	}
	errs := make([]error, len(servers))
	var work sync.WaitGroup
	for i, server := range servers {
		work.Go(func() {
			switch {
			case server.Socket, !respondsToOtherProtocol(ctx, server):
			case responds(ctx, server.Addr, server.TLS, lease.SwitchTimeout): // ZooKeeper can serve both on one port
			case server.TLS:
				errs[i] = fmt.Errorf("%s does not use TLS, but the URL does", server.Addr)
			default:
				errs[i] = fmt.Errorf("%s requires TLS, but the URL does not use it", server.Addr)
			}
		})
	}
	work.Wait()
	return cmp.Or(errs...)
}

// respondsToOtherProtocol reports whether server responds to the protocol that its URL does not use.
// A healthy server can stay silent, so a response to the URL's own protocol ends the wait. Otherwise
// the check would use up the time of a call whose outage the server itself has reported.
func respondsToOtherProtocol(ctx context.Context, server storeurl.URL) bool {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	work.Go(func() {
		if responds(ctx, server.Addr, server.TLS, lease.CallTimeout) {
			cancel()
		}
	})
	return responds(ctx, server.Addr, !server.TLS, lease.CallTimeout)
}

// responds reports whether the server at addr responds with or without TLS. It sends no credentials.
func responds(ctx context.Context, addr string, withTLS bool, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if withTLS {
		err := tls.Client(conn, &tls.Config{ServerName: storeurl.ServerName(addr)}).Handshake()
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		return err == nil || untrusted || opener.IsTLSAlert(err)
	}
	// This line is a harmless command to ZooKeeper, an unknown one to Redis and an HTTP request to etcd.
	_, _ = io.WriteString(conn, "srvr / HTTP/1.0\r\n\r\n") // the read reports a failure
	const tlsAlert = 21
	var first [1]byte
	_, err = conn.Read(first[:])
	return err == nil && first[0] != tlsAlert
}
