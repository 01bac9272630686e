package pgstore

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// An announcement is a notification that carries a grant. A server without synchronous standbys sends
// one with the commit that grants a claim. decisions/0027 explains when a waiter can trust it.

// announcedAgeDivisor limits the age of a join, as a fraction of its TTL, after which a grant is read
// instead. An older grant would need a renewal at once.
const announcedAgeDivisor = 8

// announcementPayload returns the payload of an announcement. pass.sql builds the same text.
func announcementPayload(id string, ticket uint64) string {
	return id + ":" + strconv.FormatUint(ticket, 10)
}

// parseWakeup parses the payload of a waiter's notification. ticket is 0 unless it is an announcement.
func parseWakeup(payload string) (id string, ticket uint64) {
	id, digits, _ := strings.Cut(payload, ":")
	ticket, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return id, 0
	}
	return id, ticket
}

// announcement is what the notifications have announced for a claim.
type announcement struct {
	mu        sync.Mutex
	isDecided bool
	ticket    uint64 // 0 if no grant can be trusted
}

// receive handles a notification. Only the first counts, because it has disclosed the claim's ID to every
// listener of the channel.
func (a *announcement) receive(ticket uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.isDecided {
		a.isDecided = true
		a.ticket = ticket
	}
}

// cancel discards the announcement, whether it has arrived or arrives later.
func (a *announcement) cancel() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isDecided = true
	a.ticket = 0
}

func (a *announcement) grants(ticket uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ticket == ticket
}

func (s *Store) cancelAnnouncement(id string) {
	if c := s.queued.find(id); c != nil {
		c.announced.cancel()
	}
}

// announcedGrant returns the grant of a waiting claim if an announcement has proved it.
func (s *Store) announcedGrant(c *queuedClaim) (st lease.Standing, ok bool) {
	joined := c.joined.Load()
	if !c.announced.grants(joined.Ticket) {
		return st, false
	}
	wasListening := c.listenerStatus != nil && *c.listenerStatus == nil
	if !wasListening || s.listener.err.Load() != c.listenerStatus {
		return st, false // a missed notification may have disclosed the ID, or reported a break
	}
	if s.listener.showsArguments.Load() {
		return st, false // a role that sees the statements could forge the announcement
	}
	if elapsed.Now().Sub(joined.Asked) > c.ttl/announcedAgeDivisor {
		return st, false
	}
	// A lease below the TTL makes a hold without renewal join again, which gives it the whole TTL.
	trusted := c.ttl - time.Microsecond
	st = lease.Standing{State: lease.Held, Ticket: joined.Ticket, Room: joined.Room, Lease: trusted}
	return waitlist.Dated(st, joined.Asked), true
}
