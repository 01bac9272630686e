package zkstore

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

type credentialFunc func() (string, *tls.Config, error)

func (f credentialFunc) Credentials() (string, *tls.Config, error) { return f() }

func TestTLSVerifiesHostName(t *testing.T) {
	t.Parallel()
	certs, err := servertest.WriteHostCerts(t.TempDir())
	check(t, err)
	trusted, err := certs.ClientConfig()
	check(t, err)
	trusted.ServerName = ""
	server := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Tick: tick, MaxSession: time.Hour, TLS: &certs}).TLSAddrs()[0]
	awaitRejection := func(s *Store) {
		t.Helper()
		servertest.Eventually(t, servertest.Patience, "a certificate error", func() bool {
			_, err := s.Inspect(testContext(t), "n")
			if err == nil {
				t.Fatal("the certificate was accepted")
			}
			_, ok := errors.AsType[*tls.CertificateVerificationError](err)
			return ok
		})
	}
	awaitRejection(newStore(t, []string{strings.Replace(server, "localhost", "127.0.0.1", 1)}, Options{TLS: trusted}))

	// The CA is unknown at first, and is added while the Store is open.
	var config atomic.Pointer[tls.Config]
	config.Store(new(tls.Config))
	s := newStore(t, []string{server}, Options{Credentials: credentialFunc(func() (string, *tls.Config, error) {
		return "", config.Load(), nil
	})})
	awaitRejection(s)
	config.Store(trusted)
	awaitConnection(t, s)
	lockAndUnlock(t, s)
}

func TestPasswordIsReloadedOnReconnect(t *testing.T) {
	f := newFixture(t)
	_, err := f.raw.Create(f.Root, nil, 0, zk.DigestACL(zk.PermAll, "ann", "new"))
	check(t, err)
	var password, conn atomic.Value
	password.Store("old")
	f.User = "ann"
	f.Credentials = credentialFunc(func() (string, *tls.Config, error) { return password.Load().(string), nil, nil })
	s := f.open()
	intercept(s, func(c net.Conn, _ []byte) bool {
		conn.Store(c)
		return true
	})
	if _, err := s.Join(testContext(t), "n", claim(longTTL)); !isFault(err, driver.Denied) {
		t.Fatalf("Join with the old password: error = %v", err)
	}
	password.Store("new")
	conn.Load().(net.Conn).Close()
	awaitConnection(t, s)
	lockAndUnlock(t, s)
	lockAndUnlock(t, f.open()) // the nodes belong to the new password
}

func TestCredentialErrorIsReported(t *testing.T) {
	f := newFixture(t)
	f.Credentials = credentialFunc(func() (string, *tls.Config, error) { return "", nil, os.ErrNotExist })
	if _, err := f.open().Join(testContext(t), "n", claim(longTTL)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error = %v, want %v", err, os.ErrNotExist)
	}
}

func TestHostsAreResolvedInEachRound(t *testing.T) {
	var ips, dialed []string
	d := &dialer{sess: &session{ctx: t.Context(), store: &Store{
		lookup: func(_ context.Context, host string) ([]string, error) {
			if host == "missing" || ips == nil {
				return nil, &net.DNSError{Name: host}
			}
			return slices.Clone(ips), nil
		},
		dial: func(_, address string, _ time.Duration) (net.Conn, error) {
			dialed = append(dialed, address)
			return nil, syscall.ECONNREFUSED
		},
	}}}
	check(t, d.Init([]string{"zk:1", "missing:1"}))
	server, _ := d.Next()
	for _, round := range []struct{ ips, want []string }{
		{[]string{"127.0.0.1", "127.0.0.2"}, []string{"127.0.0.1:1", "127.0.0.2:1"}},
		{[]string{"127.0.0.3"}, []string{"127.0.0.3:1"}},
		{nil, []string{"127.0.0.3:1"}}, // DNS is down
	} {
		ips, dialed = round.ips, nil
		for newRound := false; !newRound; server, newRound = d.Next() {
			_, _ = d.dial("tcp", server, time.Second)
		}
		if slices.Sort(dialed); !slices.Equal(dialed, round.want) || len(d.lastErrors()) != 2 {
			t.Errorf("dialed %q with errors %v, want %q and one error per server", dialed, d.lastErrors(), round.want)
		}
	}
}

func TestConnectionLimitIsReported(t *testing.T) {
	t.Parallel()
	servers := startServer(t, "maxClientCnxns=1").Addrs()
	awaitConnection(t, newStore(t, servers, Options{}))
	s := newStore(t, servers, Options{})
	servertest.RetryIfSlow(t, time.Second, func() error { // the shortest timeout of a handshake
		_, err := s.Join(testContext(t), "n", claim(longTTL))
		if !isFault(err, driver.Unavailable) || !strings.Contains(err.Error(), "maxClientCnxns") {
			return errors.Join(errors.New("want an outage that names maxClientCnxns"), err)
		}
		return nil
	})
}

// A server at its limit can close the connection before the client's dial has returned.
func TestHangupDuringDialNamesTheConnectionLimit(t *testing.T) {
	t.Parallel()
	s := newStore(t, []string{"127.0.0.1:1"}, Options{})
	s.dial = func(string, string, time.Duration) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNRESET)}
	}
	_, err := s.Inspect(testContext(t), "n")
	if !driver.Outage(err) || !strings.Contains(err.Error(), "maxClientCnxns") {
		t.Errorf("got %v, want an outage that names maxClientCnxns", err)
	}
}

func TestHandshakeTimesOut(t *testing.T) {
	f := newFixture(t)
	f.Session = 15 * time.Second
	s := f.open()
	var dropped atomic.Bool
	intercept(s, func(net.Conn, []byte) bool { return dropped.Swap(true) })
	awaitConnection(t, s)
}

func TestDialErrorIsReported(t *testing.T) {
	f := newFixture(t)
	s := f.open()
	s.dial = func(string, string, time.Duration) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	_, err := s.Join(testContext(t), "n", claim(longTTL))
	if !isFault(err, driver.Unavailable) || !errors.Is(err, syscall.ECONNREFUSED) || !strings.Contains(err.Error(), sharedServer()[0]) {
		t.Errorf("error = %v", err)
	}
}
