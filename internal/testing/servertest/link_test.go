//go:build unix

package servertest

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// connectThroughLink returns a link and both ends of a connection through it.
func connectThroughLink(t *testing.T, latency time.Duration) (link *Link, client, server net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	link = NewLink(t, listener.Addr().String(), latency)
	if client, err = net.Dial("tcp", link.Addr()); err != nil {
		t.Fatal(err)
	}
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return link, client, server
}

func sendAndClose(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

func readAllWithin(conn net.Conn, timeout time.Duration) (string, error) {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}
	data, err := io.ReadAll(conn)
	return string(data), err
}

func TestLinkAddsLatency(t *testing.T) {
	const latency = 30 * time.Millisecond
	_, client, server := connectThroughLink(t, latency)
	sent := time.Now()
	sendAndClose(t, server, "data")
	got, err := readAllWithin(client, Patience)
	if took := time.Since(sent); got != "data" || err != nil || took < latency {
		t.Errorf("read %q, %v after %v; want the data after at least %v", got, err, took, latency)
	}
}

func TestBlockedLinkDeliversAfterUnblock(t *testing.T) {
	link, client, server := connectThroughLink(t, 0)
	link.Block()
	sendAndClose(t, client, "data")
	if got, err := readAllWithin(server, 30*time.Millisecond); got != "" || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read %q, %v while blocked; want a timeout", got, err)
	}
	link.Unblock()
	if got, err := readAllWithin(server, Patience); got != "data" || err != nil {
		t.Errorf("read %q, %v; want the data", got, err)
	}
}

func TestRedirectDiscardsDataInFlight(t *testing.T) {
	link, client, server := connectThroughLink(t, 0)
	link.Block()
	sendAndClose(t, client, "data")
	link.Redirect(server.LocalAddr().String())
	link.Unblock()
	if got, err := readAllWithin(server, Patience); got != "" || err != nil {
		t.Errorf("read %q, %v; want a closed connection", got, err)
	}
}
