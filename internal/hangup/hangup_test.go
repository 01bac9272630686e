package hangup

import (
	"errors"
	"net"
	"os"
	"testing"

	"github.com/redlatch/redlatch/driver"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestResetConnection(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer listener.Close()
	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	must(t, err)
	server, err := listener.AcceptTCP()
	must(t, err)
	must(t, server.SetLinger(0), server.Close())

	_, readErr := client.Read(make([]byte, 1))
	var writeErr error
	for writeErr == nil {
		_, writeErr = client.Write([]byte{0})
	}
	for _, err := range []error{readErr, writeErr} {
		if !Conn(err) || !driver.Outage(err) {
			t.Errorf("%v: Conn = %t, Outage = %t; want true for both", err, Conn(err), driver.Outage(err))
		}
	}
	must(t, client.Close())
	if _, err := client.Write([]byte{0}); Conn(err) {
		t.Errorf("Conn(%v) = true", err)
	}
}

func TestPipeWithoutReader(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	must(t, r.Close())
	if _, err := w.Write([]byte{0}); !Pipe(err) {
		t.Errorf("Pipe(%v) = false", err)
	}
	must(t, w.Close())
	if _, err := w.Write([]byte{0}); Pipe(err) {
		t.Errorf("Pipe(%v) = true", err)
	}
}
