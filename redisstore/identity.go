package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
)

// identity notices that another server answers, or the same one started anew. What was held
// and waited for may be gone then, and whoever holds it shall not learn that with his next
// renewal only.
type identity struct {
	mu      sync.Mutex
	node    string // the run_id that answered last; "" before the first
	looking bool
	denied  bool // this user may not ask: it is done without
	failed  bool // the last question was not answered
}

// missed reports that the server that answers now may be another one, and this process could not ask.
func (i *identity) missed() bool {
	i.mu.Lock()
	defer i.mu.Unlock()

	return i.failed
}

// lookWho queries the server's run_id in the background, unless a query is in flight.
func (s *Store) lookWho() {
	s.identity.mu.Lock()
	defer s.identity.mu.Unlock()

	if !s.identity.looking && !s.identity.denied {
		s.identity.looking = true
		s.spawn(s.askWho)
	}
}

func (s *Store) askWho() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// Without an answer there is no run_id either.
	info, err := bound.Call(ctx, func() (string, error) { return s.client.Info(ctx, "server").Result() })
	s.identity.mu.Lock()
	s.identity.denied, s.identity.failed = serverCode(err) == "NOPERM", err != nil
	s.identity.mu.Unlock()
	if !s.answers(infoField(info, "run_id")) {
		return
	}
	s.Tell(driver.Notice{}) // mutant: server-identity
	s.inbox.lookEverywhere()
}

// answers notes who does, and reports whether that is another one than before.
func (s *Store) answers(node string) (other bool) {
	s.identity.mu.Lock()
	defer s.identity.mu.Unlock()

	s.identity.looking = false
	if node == "" {
		return false // a proxy that does not say, or no right to ask
	}
	before := s.identity.node
	s.identity.node = node
	return before != "" && before != node
}
