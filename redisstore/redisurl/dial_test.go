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
