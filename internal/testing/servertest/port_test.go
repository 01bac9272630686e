//go:build linux

package servertest

import (
	"fmt"
	"net"
	"runtime"
	"testing"
)

// Otherwise another test's server could take the port of a stopped server.
func TestFreePortIsReserved(t *testing.T) {
	port, err := freePort()
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if l, err := net.Listen("unix", fmt.Sprint("@redlatch-test-port-", port)); err == nil {
		l.Close()
		t.Errorf("port %d can be claimed twice", port)
	}
	if reserve(port) {
		t.Errorf("port %d is claimed twice", port)
	}
}
