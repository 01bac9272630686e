package zkstore

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// recheckDelay is how long after a notification the Store reads the node itself, unless a waiter
// has done so. A grant must start to expire even if no goroutine is waiting for it.
const recheckDelay = 50 * time.Millisecond

// A notification tells a session that some of its claims have changed: they were granted, removed,
// sealed or unsealed. It is only a reason to read the node.
type notification struct {
	Name   string   `json:"name"`
	Claims []string `json:"claims,omitempty"`
	Broken string   `json:"broken,omitempty"` // ID of a hold that an operator broke
	By     []byte   `json:"by,omitempty"`
	Reason []byte   `json:"reason,omitempty"`
}

// A brokenHold is a hold that an operator breaks in an update.
type brokenHold struct {
	id       string
	seal     lease.Seal
	sessions []string
}

// notifications returns the data to write to the wake node of each affected live peer.
func (u *update) notifications(changes []record.News) map[string][]byte {
	claims, broken := make(map[string][]string), make(map[string][]brokenHold)
	for _, change := range changes {
		for _, id := range change.Stores {
			claims[id] = append(claims[id], change.ID)
		}
	}
	for _, b := range u.broken {
		for _, id := range b.sessions {
			broken[id] = append(broken[id], b)
		}
	}
	all := make(map[string][]byte)
	for id := range claims {
		if !u.peers[id] {
			continue
		}
		if len(broken[id]) > 1 {
			all[id] = nil // a notification names only one; empty data makes the peer check everything
			continue
		}
		m := notification{Name: u.Name, Claims: claims[id]}
		for _, b := range broken[id] {
			m.Broken, m.By, m.Reason = b.id, []byte(b.seal.By), []byte(b.seal.Reason)
		}
		all[id], _ = json.Marshal(m) // strings and bytes always encode
	}
	return all
}

// receive delivers notifications until the session ends. The wake node keeps only the last one, but
// its version shows whether any were missed.
func (s *session) receive() {
	for seen := int32(0); s.ctx.Err() == nil; {
		data, stat, changed, err := s.conn.GetW(s.ephemeral(wakeDir, s.id))
		if errors.Is(err, zk.ErrNoNode) {
			s.end()
			return
		}
		if err != nil {
			elapsed.Pause(s.ctx, retryDelay)
			continue
		}
		var m notification
		switch count := stat.Version - seen; {
		case count == 0:
		case count == 1 && json.Unmarshal(data, &m) == nil:
			s.store.onNotification(m)
		default:
			s.store.onMissedNotifications()
		}
		seen = stat.Version
		select {
		case <-changed:
		case <-s.ctx.Done():
		}
		// If only one name has waiters, the notification is probably about it. Polling now saves a
		// round trip.
		if names := s.store.waiters.Names(); len(names) == 1 {
			s.store.waiters.WakeFirst(names[0])
		}
	}
}

func (s *Store) onNotification(m notification) {
	s.mu.Lock()
	if w := s.workers[m.Name]; w != nil {
		w.recheckWaiters()
	}
	s.mu.Unlock()

	for _, id := range m.Claims {
		s.waiters.Wake(id)
	}
	if m.Broken != "" {
		s.Tell(driver.Notice{Name: m.Name, ID: m.Broken, Seal: lease.Seal{Victim: m.Broken, By: string(m.By), Reason: string(m.Reason)}})
	}
}

func (s *Store) onMissedNotifications() {
	s.mu.Lock()
	for _, w := range s.workers {
		w.recheckWaiters()
	}
	s.mu.Unlock()

	s.pollAll()
	s.Tell(driver.Notice{})
}

// pollAll makes one waiter of each name poll.
func (s *Store) pollAll() {
	for _, name := range s.waiters.Names() {
		s.waiters.WakeFirst(name)
	}
}
