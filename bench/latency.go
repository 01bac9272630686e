//go:build unix

package main

import (
	"fmt"
	"os"
	"time"

	"github.com/redlatch/redlatch/internal/testing/relay"
)

// withLatency runs a scenario over a network with the given round-trip time.
func withLatency(roundTrip time.Duration, s scenario) scenario {
	open := s.open
	s.open = func(on server) ([]contender, error) {
		proxy, err := on.relay()
		if err != nil {
			return nil, err
		}
		proxy.Delay(relay.Both, roundTrip/2)
		on.addr = proxy.Addr()
		return open(on)
	}
	return s
}

// relay starts a proxy to the server that can inject delays and faults.
func (s server) relay() (*relay.Relay, error) {
	proxy, err := relay.New(s.addr, func(err error) { fmt.Fprintln(os.Stderr, "bench: network:", err) })
	if err == nil {
		s.atEnd(proxy.Close)
	}
	return proxy, err
}
