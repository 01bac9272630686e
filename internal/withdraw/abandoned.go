package withdraw

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// abandonedJoinMemory is how long a join is remembered after its withdrawal, because the latest response
// to a waiter can still name it.
const abandonedJoinMemory = time.Second

// Abandoned has the claims whose joins have outlasted their callers. The store can grant such a
// claim, but nobody holds the lock. Reporting it as a holder would make a caller skip a job that nobody
// runs. The zero value is empty.
type Abandoned struct {
	mu     sync.Mutex
	byName map[string]map[string]<-chan struct{} // by claim ID; the channel is closed after the withdrawal
}

// Add records a claim. The caller must call finish after the claim's withdrawal, which closes withdrawn.
func (s *Abandoned) Add(name, id string) (withdrawn <-chan struct{}, finish func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = make(map[string]map[string]<-chan struct{})
	}
	if s.byName[name] == nil {
		s.byName[name] = make(map[string]<-chan struct{})
	}
	done := make(chan struct{})
	s.byName[name][id] = done
	return done, func() {
		close(done)
		time.AfterFunc(abandonedJoinMemory, func() { s.remove(name, id) })
	}
}

func (s *Abandoned) remove(name, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byName[name], id)
	if len(s.byName[name]) == 0 {
		delete(s.byName, name)
	}
}

// Contains reports whether holder, which may be nil, is an abandoned claim.
func (s *Abandoned) Contains(name string, holder *lease.Holder) bool {
	if holder == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name][holder.ID] != nil
}

// Await returns when the claims that the name has now are withdrawn, or when ctx ends.
func (s *Abandoned) Await(ctx context.Context, name string) {
	s.mu.Lock()
	claims := maps.Clone(s.byName[name])
	s.mu.Unlock()
	for _, withdrawn := range claims {
		select {
		case <-withdrawn:
		case <-ctx.Done():
			return
		}
	}
}

// Len returns the number of names that have abandoned claims.
func (s *Abandoned) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byName)
}
