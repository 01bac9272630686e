package lines_test

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
)

const second = lease.Instant(time.Second)

func newBook() *lines.Book {
	return &lines.Book{Wake: func(*lines.Claim) {}, Changed: func(string) {}}
}

// waiting returns the response to a queued join.
func waiting(ticket uint64, asked lease.Instant) lines.Answer {
	return lines.Answer{
		State: lease.Waiting, Ticket: ticket, Ahead: 1, Asked: asked, Holder: &lease.Holder{ID: "h"}, Left: 30 * time.Second,
		Told: true,
	}
}

func claim(id string) lease.Claim { return lease.Claim{ID: id, TTL: 30 * time.Second} }

func queued(b *lines.Book, id string, ticket uint64, asked lease.Instant) *lines.Claim {
	k := b.Enroll("n", id)
	b.Learn(k, claim(id), waiting(ticket, asked), asked)
	return k
}

func due(b *lines.Book, k *lines.Claim) time.Duration {
	_, at, _ := b.Check(k)
	return time.Duration(at)
}

func TestGrantLeaseStartsAtJoin(t *testing.T) {
	b := newBook()
	a := queued(b, "a", 1, second)
	if b.Given("n", "a", 1, time.Hour, 10*second) {
		t.Error("Given = true for a known claim, want false")
	}
	if st, _, _ := b.Check(a); st.State != lease.Held || st.Asked != second || st.Lease != lines.Grant {
		t.Errorf("%+v", st)
	}
}

func TestGrantForUnknownClaimIsReleased(t *testing.T) {
	if b := newBook(); !b.Given("n", "a", 1, lines.Grant, second) {
		t.Error("Given = false for an unknown claim, want true")
	}
}

// A grant must be confirmed if it may come from a different server history than the last response.
func TestAmbiguousGrantIsConfirmed(t *testing.T) {
	for what, c := range map[string]struct {
		ticket uint64
		before func(b *lines.Book, k *lines.Claim)
	}{
		"another ticket":   {1, func(*lines.Book, *lines.Claim) {}},
		"new subscription": {2, func(b *lines.Book, _ *lines.Claim) { b.Subscribed(func(string) bool { return true }, 5*second) }},
		"on a strict store": {2, func(b *lines.Book, k *lines.Claim) {
			a := waiting(2, 3*second)
			a.Unsure = true
			b.Learn(k, claim("a"), a, 3*second)
		}},
		"after the server may have changed": {2, func(b *lines.Book, k *lines.Claim) {
			a := waiting(2, 3*second)
			a.UnsureFrom = 4 * second
			b.Learn(k, claim("a"), a, 3*second)
		}},
		"response from another server": {2, func(b *lines.Book, k *lines.Claim) {
			a := waiting(2, 3*second)
			a.Told = false
			b.Learn(k, claim("a"), a, 3*second)
		}},
		"grant before the response": {7, func(b *lines.Book, k *lines.Claim) { b.Enroll("n", k.ID) }},
	} {
		b := newBook()
		k := queued(b, "a", 2, second)
		c.before(b, k)
		b.Given("n", "a", c.ticket, lines.Grant, 10*second)
		if st, at, _ := b.Check(k); st.State != lease.Waiting || at > 11*second {
			t.Errorf("%s: state %v, next poll at %v; want a waiter that polls promptly", what, st.State, time.Duration(at))
		}
	}
}

// Notifications use a separate connection, so they can arrive before the response to a join.
func TestNotificationBeforeResponseTriggersPoll(t *testing.T) {
	for what, happens := range map[string]func(b *lines.Book){
		"a message about the name": func(b *lines.Book) { b.News("n", "", 10*second) },
		"a grant":                  func(b *lines.Book) { b.Given("n", "a", 1, lines.Grant, 10*second) },
		"a new subscription":       func(b *lines.Book) { b.Subscribed(func(string) bool { return true }, 10*second) },
		"":                         func(b *lines.Book) { b.News("other", "", 10*second) },
	} {
		b := newBook()
		a := b.Enroll("n", "a")
		happens(b)
		b.Learn(a, claim("a"), waiting(1, 9*second), 11*second)
		if at := due(b, a); what != "" && at > 12*time.Second || what == "" && at < 20*time.Second {
			t.Errorf("%q: unexpected poll time %v", what, at)
		}
	}
}

// The lock is granted while a poll is in flight.
func TestResponseOlderThanGrantIsIgnored(t *testing.T) {
	b := newBook()
	a := queued(b, "a", 1, second)
	b.Given("n", "a", 1, lines.Grant, 10*second)
	if st := b.Learn(a, claim("a"), waiting(1, 9*second), 11*second); st.State != lease.Held || !a.Held() {
		t.Errorf("state = %v, want held", st.State)
	}
}

// Waiters need a timer because notifications can be lost and leases expire without one.
func TestPollDelay(t *testing.T) {
	for what, c := range map[string]struct {
		answer      func(a *lines.Answer)
		least, most time.Duration
	}{
		"lease expires soon":           {func(a *lines.Answer) { a.Left = time.Second }, time.Second, 1010 * time.Millisecond},
		"lease expires in an hour":     {func(a *lines.Answer) { a.Left = time.Hour }, 5 * time.Second, 11 * time.Second},
		"ten claims ahead":             {func(a *lines.Answer) { a.Left, a.Ahead = time.Second, 10 }, time.Second, 3 * time.Second},
		"sealed":                       {func(a *lines.Answer) { a.Left, a.Seal.For = 0, time.Second }, time.Second, 1010 * time.Millisecond},
		"no notifications":             {func(a *lines.Answer) { a.Told = false }, 50 * time.Millisecond, 150 * time.Millisecond},
		"another library has the lock": {func(a *lines.Answer) { a.Foreign = true }, 50 * time.Millisecond, 150 * time.Millisecond},
		"the lock is free":             {func(a *lines.Answer) { a.Holder, a.Left = nil, 0 }, 50 * time.Millisecond, 150 * time.Millisecond},
	} {
		b := newBook()
		k := b.Enroll("n", "a")
		a := waiting(1, second)
		c.answer(&a)
		b.Learn(k, claim("a"), a, second)
		if in := due(b, k) - time.Second; in < c.least || in > c.most {
			t.Errorf("%s: unexpected poll delay %v", what, in)
		}
	}
}

// Without tickets, the oldest claim polls for all. When it leaves, the next one takes over.
func TestOneClaimPollsForAll(t *testing.T) {
	b := newBook()
	var all []*lines.Claim
	for _, id := range []string{"b", "a", "c"} {
		k := b.Enroll("n", id)
		answer := waiting(0, second)
		answer.Told = false
		b.Learn(k, claim(id), answer, second)
		all = append(all, k)
	}
	for ; len(all) > 0; all = all[1:] {
		for i, k := range all {
			if at := due(b, k); at < 2*time.Second != (i == 0) {
				t.Errorf("with %d waiters, waiter %d polls at %v", len(all), i+1, at)
			}
		}
		b.Forget("n", all[0].ID, 0, false)
	}
}

// If the polling claim is requeued and stops polling, the next claim must wake to reset its timer.
func TestRequeuedPollerWakesNextClaim(t *testing.T) {
	b := newBook()
	for i, id := range []string{"a", "b"} {
		answer := waiting(uint64(i+1), second)
		answer.Told = false
		b.Learn(b.Enroll("n", id), claim(id), answer, second)
	}
	woken := make(map[string]bool)
	b.Wake = func(k *lines.Claim) { woken[k.ID] = true }
	queued(b, "a", 3, 2*second)
	if !woken["b"] {
		t.Error("the new polling claim was not woken")
	}
}

// The server grants the lock to the lowest ticket. If another claim polled instead, the grant would
// expire unnoticed, and the server would send all claims of the process to the back again.
func TestClaimWithLowestTicketPolls(t *testing.T) {
	b := newBook()
	answer := func(k *lines.Claim, ticket uint64, now lease.Instant) {
		a := waiting(ticket, now)
		a.Told = false
		b.Learn(k, claim(k.ID), a, now)
	}
	older, newer := b.Enroll("n", "older"), b.Enroll("n", "newer")
	answer(older, 1, second)
	answer(newer, 2, second)
	answer(older, 3, 2*second) // it lost its position
	if at := due(b, newer); at > 2*time.Second {
		t.Errorf("the first claim in the queue polls at %v, want at once", at)
	}
	if at := due(b, older); at < 10*time.Second {
		t.Errorf("the second claim in the queue also polls, at %v", at)
	}
}

func TestChangesWakeTheClaimsThatMustAct(t *testing.T) {
	for name, c := range map[string]struct {
		change func(b *lines.Book)
		want   []string
	}{
		"ambiguous grant":  {func(b *lines.Book) { b.Given("n", "b", 2, lines.Grant, 2*second) }, []string{"b"}},
		"local release":    {func(b *lines.Book) { b.Released("n", 2*second) }, []string{"a"}},
		"poller leaves":    {func(b *lines.Book) { b.Forget("n", "a", 0, false) }, []string{"a", "b"}},
		"new subscription": {func(b *lines.Book) { b.Subscribed(func(string) bool { return true }, 2*second) }, []string{"a", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBook()
			for i, id := range []string{"a", "b"} {
				answer := waiting(uint64(i+1), second)
				answer.Told = false
				b.Learn(b.Enroll("n", id), claim(id), answer, second)
			}
			woken := make(map[string]bool)
			b.Wake = func(k *lines.Claim) { woken[k.ID] = true }
			c.change(b)
			for _, id := range c.want {
				if !woken[id] {
					t.Errorf("claim %s was not woken", id)
				}
			}
		})
	}
}

func TestGrantWakesItsClaim(t *testing.T) {
	b := newBook()
	k := queued(b, "a", 1, second)
	woken := false
	b.Wake = func(other *lines.Claim) { woken = woken || other == k }
	b.Given("n", "a", 1, lines.Grant, 2*second)
	if !woken {
		t.Error("the granted claim was not woken")
	}
}

func TestNameIsDeletedWithItsLastClaim(t *testing.T) {
	b := newBook()
	queued(b, "a", 1, second)
	queued(b, "b", 2, second)
	b.Forget("n", "a", 0, false)
	if b.Empty() {
		t.Error("the Book is empty while a claim waits")
	}
	b.Forget("n", "b", 0, false)
	if !b.Empty() {
		t.Error("the Book is not empty after its last claim has left")
	}
}
