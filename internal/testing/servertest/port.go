//go:build unix

package servertest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"syscall"
)

// freePort returns an unused port that stays available while its server is down. The port is below
// the ephemeral range (32768 and up), and other test processes avoid it until this one exits.
func freePort() (int, error) {
	for {
		port := 10_000 + rand.IntN(20_000)
		if !reserve(port) {
			continue
		}
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return 0, err
		}
		return port, l.Close()
	}
}

var reservations sync.Map // port to listener; prevents garbage collection from closing it

// reserve reserves a port among test processes and reports whether it succeeded. It uses an
// abstract socket, so it has no effect outside Linux.
func reserve(port int) bool {
	if runtime.GOOS != "linux" {
		return true
	}
	l, err := net.Listen("unix", fmt.Sprint("@redlatch-test-port-", port))
	if err != nil {
		return false
	}
	reservations.Store(port, l)
	return true
}
