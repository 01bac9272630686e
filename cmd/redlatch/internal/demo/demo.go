// Package demo runs sample jobs and services on an in-memory store, for redlatch serve --demo.
//
// The locks are real: the jobs queue, obey pauses and stop when their locks are broken. Only the
// past is simulated, so that the dashboard has histories and an old hold from the start.
package demo

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// Store is an in-memory store together with the sample clients that use it.
type Store struct {
	driver.Store

	stop    context.CancelFunc
	clients sync.WaitGroup
	lockers []*redlatch.Locker
	ages    map[hold]time.Duration // simulated ages; not modified after Start
}

type hold struct {
	name  string
	fence uint64
}

// Start returns a populated store whose clients run until it is closed.
func Start() (*Store, error) {
	ctx, stop := context.WithCancel(context.Background())
	s := &Store{Store: memstore.New(), stop: stop, ages: make(map[hold]time.Duration)}
	for _, step := range []func(context.Context) error{s.writeAudit, s.startHolds, s.startServices, s.startJobs} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// Inspect adds the simulated ages to the holds.
func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	q, err := s.Store.Inspect(ctx, name)
	for i := range q.Claims {
		e := &q.Claims[i]
		if age, ok := s.ages[hold{name, e.Ticket}]; ok {
			e.Joined, e.Granted = e.Joined.Add(-age), e.Granted.Add(-age)
		}
	}
	return q, err
}

// Close stops the clients.
func (s *Store) Close() (err error) {
	s.stop()
	s.clients.Wait()
	for _, locks := range s.lockers {
		err = errors.Join(err, locks.Close(context.Background()))
	}
	return err
}

// newClient returns a Locker that represents a process on another host.
func (s *Store) newClient(user, host, command string) (*redlatch.Locker, error) {
	owner := redlatch.Owner{Name: user + "@" + host, Host: host, PID: 1000 + rand.N(30_000), Command: command}
	locks, err := redlatch.New(s.Store, redlatch.Config{Owner: owner})
	if err == nil {
		s.lockers = append(s.lockers, locks)
	}
	return locks, err
}

// about returns a random duration within a quarter of d.
func about(d time.Duration) time.Duration { return d*3/4 + rand.N(d/2) }
