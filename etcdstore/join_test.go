//go:build unix

package etcdstore

import (
	"encoding/json"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/redlatch/redlatch/lease"
)

// agedClaim returns a claim that is placed directly behind the holder.
func agedClaim() lease.Claim {
	c := claim(long)
	c.Age = time.Hour
	return c
}

// slowClockClaim returns a claim that draws its ticket as a client whose clock is an hour behind.
func slowClockClaim() lease.Claim {
	c := claim(long)
	c.Fence = uint64(time.Now().Add(-time.Hour).UnixMicro())
	return c
}

func TestAgedClaimDoesNotLowerLastTicket(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	s := newStore(t, newClient(t, addrs...))
	holder, waiter, aged := claim(long), claim(long), agedClaim()
	join(t, s, "n", holder, lease.Held)
	var highest uint64
	delayed := delayedStore(t, addrs, 1, func() {
		highest = join(t, s, "n", waiter, lease.Waiting).Ticket
		join(t, s, "n", aged, lease.Waiting)
		for _, c := range []lease.Claim{holder, aged, waiter} {
			leave(t, s, "n", c, lease.Held)
		}
	})
	if st := join(t, delayed, "n", claim(long), lease.Held); st.Ticket <= highest {
		t.Errorf("fence %d follows fence %d", st.Ticket, highest)
	}
}

func TestAgedClaimDoesNotPassNextHolder(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	client := newClient(t, addrs...)
	s := newStore(t, client)
	for _, name := range []string{"released", "expired"} {
		t.Run(name, func(t *testing.T) {
			first, second := claim(long), claim(long)
			held := join(t, s, name, first, lease.Held)
			next := join(t, s, name, second, lease.Waiting)
			delayed := delayedStore(t, addrs, 2, func() {
				if name == "released" {
					leave(t, s, name, first, lease.Held)
				} else {
					expireKey(t, client, recordKey(name, first, held.Ticket)+aliveKind)
				}
				renew(t, s, name, second, next.Ticket, lease.Held)
			})
			if st := join(t, delayed, name, agedClaim(), lease.Waiting); st.Ticket <= next.Ticket {
				t.Errorf("ticket %d is ahead of the holder's, %d", st.Ticket, next.Ticket)
			}
		})
	}
}

// Another client reads the empty queue while a join with a ticket below the last one is in flight.
func TestAgedClaimIsVisibleToOtherClients(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	s := newStore(t, newClient(t, addrs...))
	holder, waiter := claim(long), claim(long)
	join(t, s, "n", holder, lease.Held)
	join(t, s, "n", waiter, lease.Waiting)
	leave(t, s, "n", waiter, lease.Waiting)
	delayed := delayedStore(t, addrs, 2, func() {
		leave(t, s, "n", holder, lease.Held)
		inspect(t, s, "n")
	})
	aged := agedClaim()
	st, err := delayed.Join(testContext(t), "n", aged)
	check(t, err)
	granted(t, delayed, "n", aged, st)
	join(t, s, "n", claim(long), lease.Waiting)
}

// An older release commits such a join even after the holder has left.
func TestAgedClaimOfOlderReleaseIsVisible(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	holder, waiter, aged := claim(long), claim(long), claim(long)
	token := lease.Token{ID: aged.ID, Ticket: join(t, s, "n", holder, lease.Held).Ticket + 1}
	join(t, s, "n", waiter, lease.Waiting)
	leave(t, s, "n", waiter, lease.Waiting)
	leave(t, s, "n", holder, lease.Held)
	inspect(t, s, "n")
	key := recordKey("n", aged, token.Ticket)
	_, err := s.client.Txn(testContext(t)).Then(
		clientv3.OpPut(key, encode(record{Token: token.String(), TTL: long})),
		clientv3.OpPut(key+aliveKind, token.String()),
		clientv3.OpPut(Options{}.Keys("n")+ticketKind, ticketText(token.Ticket)),
	).Commit()
	check(t, err)
	join(t, s, "n", claim(long), lease.Waiting)
}

// Hazard: An etcd client's slow clock sorts it before the holder.
// Safeguard: A new ticket exceeds every live one.
func TestSlowClockDoesNotPassHolder(t *testing.T) {
	t.Parallel()
	client := newClient(t, startEtcd(t).Addrs()...)
	a, b, c := newStore(t, client), newStore(t, client), newStore(t, client)
	held, waiter := join(t, a, "n", claim(long), lease.Held), claim(long)
	join(t, b, "n", waiter, lease.Waiting)
	leave(t, b, "n", waiter, lease.Waiting)
	expireKey(t, client, Options{}.Keys("n")+ticketKind)
	if st := join(t, c, "n", slowClockClaim(), lease.Waiting); st.Ticket <= held.Ticket {
		t.Errorf("ticket %d is ahead of the holder's, %d", st.Ticket, held.Ticket)
	}
}

func TestJoinDetectsTicketKeyThatCameAndWent(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	client := newClient(t, addrs...)
	s, ticketKey := newStore(t, client), Options{}.Keys("n")+ticketKind
	first := claim(long)
	join(t, s, "n", first, lease.Held)
	deleteKey(t, client, ticketKey)
	var held lease.Standing
	delayed := delayedStore(t, addrs, 2, func() {
		leave(t, s, "n", first, lease.Held)
		held = join(t, s, "n", claim(long), lease.Held)
		deleteKey(t, client, ticketKey)
	})
	if st := join(t, delayed, "n", claim(long), lease.Waiting); st.Ticket <= held.Ticket {
		t.Errorf("ticket %d is ahead of the holder's, %d", st.Ticket, held.Ticket)
	}
}

func TestReusedLeaseHasFullTTL(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	c := claim(long)
	first := join(t, s, "n", c, lease.Held)
	leave(t, s, "n", c, lease.Held)
	const age = 150 * time.Millisecond
	time.Sleep(age) // ages the idle lease
	if second := join(t, s, "n", claim(long), lease.Held); second.Asked.Sub(first.Asked) < age {
		t.Errorf("the second hold's lease started %v after the first, want at least %v", second.Asked.Sub(first.Asked), age)
	}
}

func TestConcurrentJoinsDoNotConflict(t *testing.T) {
	t.Parallel()
	var rpcs rpcCounter
	s := newStore(t, newClientWith(t, clientv3.Config{Endpoints: startEtcd(t).Addrs(), DialOptions: []grpc.DialOption{rpcs.option()}}))
	const readers = 60
	var work sync.WaitGroup
	for range readers {
		work.Go(func() {
			if st, err := s.Join(testContext(t), "n", lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared}); err != nil || st.State != lease.Held {
				t.Errorf("a reader is %v, error %v", st.State, err)
			}
		})
	}
	work.Wait()
	if got := rpcs.count("Txn"); got > 2*readers {
		t.Errorf("%d readers needed %d transactions", readers, got)
	}
}

// A batch outlives a caller that gives up, and would add its claim again after the withdrawal.
func TestPollOfQueuedClaimEntersNoBatch(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	other := newStore(t, newClient(t, addrs...))
	join(t, other, "n", claim(long), lease.Held)
	waiter := claim(long)
	var s *Store
	var polled lease.Standing
	s = delayedStore(t, addrs, 3, func() { polled = join(t, s, "n", waiter, lease.Waiting) })
	queued := join(t, s, "n", waiter, lease.Waiting)
	last := join(t, s, "n", claim(long), lease.Waiting) // its batch is in flight during the poll
	if polled.Ticket != queued.Ticket {
		t.Errorf("the poll changed ticket %d to %d", queued.Ticket, polled.Ticket)
	}

	leave(t, other, "n", waiter, lease.Waiting)
	if st := join(t, s, "n", waiter, lease.Waiting); st.Ticket <= last.Ticket {
		t.Errorf("a removed claim joined with ticket %d, want one above %d", st.Ticket, last.Ticket)
	}
}

func TestRefusalOnAContendedLockOnlyReads(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	var calls rpcCounter
	s := newStore(t, newClientWith(t, clientv3.Config{Endpoints: addrs, DialOptions: []grpc.DialOption{calls.option()}}))
	other, holder := newStore(t, newClientWith(t, clientv3.Config{Endpoints: addrs})), claim(long)
	join(t, other, "n", holder, lease.Held)
	hasty := func() lease.Claim {
		c := claim(long)
		c.Patience = func() (left, readTime time.Duration) { return 0, 0 }
		return c
	}
	join(t, s, "n", hasty(), lease.Busy)
	before := calls.count("Txn") + calls.count("LeaseTimeToLive")
	join(t, s, "n", hasty(), lease.Busy)
	if n := calls.count("Txn") + calls.count("LeaseTimeToLive") - before; n != 0 {
		t.Errorf("the second refusal sent %d requests besides its read", n)
	}

	leave(t, other, "n", holder, lease.Held)
	join(t, s, "n", hasty(), lease.Held)
	if s.expectsRefusal(s.keyspace("n"), hasty()) {
		t.Error("the lock counts as contended after it was acquired at once")
	}
}

func TestClaimFromASlowClockDoesNotMakeTheQueueLookLate(t *testing.T) {
	t.Parallel()
	client := newClientWith(t, clientv3.Config{Endpoints: startEtcd(t).Addrs()})
	s := newStore(t, client)
	holder := claim(long)
	key := recordKey("n", holder, join(t, s, "n", holder, lease.Held).Ticket)
	stored := getKey(t, client, key)
	var r record
	check(t, json.Unmarshal(stored.Value, &r))
	r.Joined -= time.Minute.Microseconds()
	r.Granted = 0 // as after a wait
	_, err := client.Put(testContext(t), key, encode(r), clientv3.WithIgnoreLease())
	check(t, err)

	next := claim(long)
	next.Patience = func() (left, readTime time.Duration) { return 100 * time.Millisecond, 0 }
	join(t, newStore(t, client), "n", next, lease.Waiting)
}
