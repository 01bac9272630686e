package redlatch

import (
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// overloads has what a Locker's recent waits have found in crowded locks.
type overloads struct {
	// measured has the locks on which a wait in the queue has shown an overload. The value is the length
	// of a wait with which the same crowd would give up slowly enough.
	measured expiringMap[time.Duration]

	// polled has those of the measured locks whose waits keep running out. The value is the holder at
	// the latest timeout, or nil if it is unknown or the lock was sealed.
	polled expiringMap[*lease.Holder]

	// served counts the waits that a crowded queue has served since one ran out.
	served expiringMap[int]
}

// affects reports whether a wait with the given limit would add to an overload of the lock.
func (s *overloads) affects(name string, limit time.Duration) bool {
	patientWait, isMeasured := s.measured.load(name)
	if !isMeasured || limit >= patientWait { // mutant: overload-patient
		return false
	}
	_, isPolled := s.polled.load(name)
	return isPolled
}

// addServed counts a wait that was served. The count is an estimate: concurrent calls can lose one.
func (s *overloads) addServed(name string) {
	served, _ := s.served.load(name)
	s.served.store(name, served+1, servedMemory)
}

// takeServed returns the count of addServed, and resets it.
func (s *overloads) takeServed(name string) int {
	served, _ := s.served.load(name)
	s.served.byName.Delete(name)
	return served
}

// An expiringMap keeps a value for each name, for a limited time.
type expiringMap[V any] struct {
	byName sync.Map // of *V
}

func (m *expiringMap[V]) load(name string) (value V, ok bool) {
	if stored, ok := m.byName.Load(name); ok {
		return *stored.(*V), true
	}
	return value, false
}

// store keeps value for duration, or until a later one replaces it.
func (m *expiringMap[V]) store(name string, value V, duration time.Duration) {
	entry := &value
	m.byName.Store(name, entry)
	time.AfterFunc(duration, func() { m.byName.CompareAndDelete(name, entry) }) // mutant: overload-ends
}
