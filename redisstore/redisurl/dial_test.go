//go:build unix

package redisurl

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The server refuses the certificate, and the connection is reset before anything was written.
func TestTLSAlertReportedAfterConnectionReset(t *testing.T) {
	t.Parallel()
	certs, err := servertest.WriteCerts(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	own, err := tls.LoadX509KeyPair(certs.ServerCert, certs.ServerKey)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	closed := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			_ = tls.Server(c, &tls.Config{Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAnyClientCert}).Handshake() // fails
			err = errors.Join(c.(*net.TCPConn).SetLinger(0), c.Close())
		}
		closed <- err
	}()
	c, err := dialer(storeurl.URL{TLS: true, SkipVerify: true}, time.Minute)(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = c.Write([]byte("PING\r\n"))
	}
	if !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("Write = %v, want the server's alert", err)
	}
}

// The server's certificate lists only the name localhost, and the client dials its IP address.
func TestURLHostVerifiesOnlyAnnouncedAddresses(t *testing.T) {
	t.Parallel()
	certs, err := servertest.WriteHostCerts(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	other, err := servertest.WriteHostCerts(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	name := servertest.Redis(t, servertest.RedisConfig{ExtraTLS: &certs}).TLSAddr()
	ip := strings.Replace(name, "localhost", "127.0.0.1", 1)
	for url, accepted := range map[string]bool{
		"rediss+cluster://" + name + "?tls_ca=" + certs.CA:               true,
		"rediss+cluster://other.invalid," + name + "?tls_ca=" + certs.CA: true,
		"rediss+cluster://" + name + "?tls_ca=" + other.CA:               false,
		"rediss+cluster://other.invalid?tls_ca=" + certs.CA:              false,
		"rediss+cluster://" + name + "," + ip + "?tls_ca=" + certs.CA:    false,
		"rediss+sentinel://" + name + "/service?tls_ca=" + certs.CA:      false,
		"rediss://" + ip + "?tls_ca=" + certs.CA:                         false,
	} {
		u, err := storeurl.Parse(url)
		if err != nil {
			t.Fatal(err)
		}
		c, err := dialer(u, time.Minute)(t.Context(), "tcp", ip) // the URL's hosts are not dialed
		if err == nil {
			_ = c.Close()
		}
		if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); (accepted && err != nil) || (!accepted && !rejected) {
			t.Errorf("%s: got %v, want accepted = %t", url, err, accepted)
		}
	}
}
