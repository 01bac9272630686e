package redisstore

import (
	"context"
	"sync"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// identity detects a restart or failover, so that holders and waiters check their claims without
// waiting for the next renewal.
type identity struct {
	mu       sync.Mutex
	node     string // the last run_id seen, or ""
	checking bool
	denied   bool // the user has no permission for INFO
	failed   bool // the last query failed
}

// missed reports whether the last query failed, so that a change may have gone unnoticed.
func (i *identity) missed() bool {
	i.mu.Lock()
	defer i.mu.Unlock()

	return i.failed
}

// checkIdentity queries the server's run_id in the background, unless a query is in flight.
func (s *Store) checkIdentity() {
	s.identity.mu.Lock()
	defer s.identity.mu.Unlock()

	if !s.identity.checking && !s.identity.denied {
		s.identity.checking = true
		s.spawn(s.queryRunID)
	}
}

func (s *Store) queryRunID() {
	ctx, cancel := context.WithTimeout(context.Background(), lease.CallTimeout)
	defer cancel()
	// On error, info is empty.
	info, err := bound.Call(ctx, func() (string, error) { return s.client.Info(ctx, "server").Result() })
	s.identity.mu.Lock()
	s.identity.denied, s.identity.failed = protocol.ServerCode(err) == "NOPERM", err != nil
	s.identity.mu.Unlock()
	if !s.recordRunID(infoField(info, "run_id")) {
		return
	}
	s.Tell(driver.Notice{})
	s.subscriber.pollAll()
}

// recordRunID records the run_id and reports whether it changed.
func (s *Store) recordRunID(node string) (other bool) {
	s.identity.mu.Lock()
	defer s.identity.mu.Unlock()

	s.identity.checking = false
	if node == "" {
		return false // hidden by a proxy, or denied
	}
	before := s.identity.node
	s.identity.node = node
	return before != "" && before != node
}
