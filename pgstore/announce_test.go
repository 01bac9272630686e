package pgstore

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A handoff is a holder and a waiter in different Stores. The test receives the waiter's notifications,
// and decides when they arrive.
type handoff struct {
	t              *testing.T
	holder, waiter *Store
	intercept      *pgx.Conn

	hold   testHold
	claim  lease.Claim
	joined lease.Standing
}

// releaseKinds has a function for each statement that can grant a lock. It acquires a hold whose release
// uses that statement.
var releaseKinds = map[string]func(*testing.T, *Store, string) testHold{"pass.sql": acquireAfterWait, "write_one.sql": acquire}

func newHandoff(t *testing.T, address string, acquire func(*testing.T, *Store, string) testHold) *handoff {
	t.Helper()
	h := &handoff{t: t, holder: newStore(t, address, Options{}), waiter: newStore(t, address, Options{}), claim: claim(100 * long)}
	h.hold = acquire(t, h.holder, lease.NewID())
	awaitListening(t, h.waiter)
	h.waiter.inbox = "intercepted_" + strings.ToLower(lease.NewID())
	var err error
	if h.intercept, err = pgx.Connect(t.Context(), address); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.intercept.Close(context.Background()) })
	if _, err := h.intercept.Exec(t.Context(), "LISTEN "+pgx.Identifier{h.waiter.inbox}.Sanitize()); err != nil {
		t.Fatal(err)
	}
	h.joined = join(t, h.waiter, h.hold.name, h.claim, lease.Waiting)
	return h
}

// receive returns the waiter's next payload.
func (h *handoff) receive() string {
	h.t.Helper()
	n, err := h.intercept.WaitForNotification(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return n.Payload
}

// release releases the hold, and returns the waiter's payloads up to the plain notification.
func (h *handoff) release() (payloads []string) {
	h.t.Helper()
	leave(h.t, h.holder, h.hold.name, h.hold.claim, lease.Held)
	for {
		payloads = append(payloads, h.receive())
		if payloads[len(payloads)-1] == h.claim.ID {
			return payloads
		}
	}
}

func (h *handoff) deliver(payloads ...string) {
	for _, payload := range payloads {
		h.waiter.onNotification(nil, &pgconn.Notification{Channel: h.waiter.inbox, Payload: payload})
	}
}

// breakGrant breaks the waiter's hold, which leaves the lock sealed for the given time.
func (h *handoff) breakGrant(seal time.Duration) {
	h.t.Helper()
	st, err := h.holder.Leave(h.t.Context(), h.hold.name, h.claim.ID, 0, lease.Seal{For: seal, By: "operator"})
	if err != nil || st.State != lease.Held {
		h.t.Fatalf("the break found %v, %v", st.State, err)
	}
}

// look returns the waiter's standing, and whether it was known without a poll.
func (h *handoff) look() (st lease.Standing, wasKnown bool) {
	h.t.Helper()
	before := h.waiter.events.Load()
	st = firstLook(h.t, h.waiter, h.hold.name, h.claim, h.joined)
	return st, h.waiter.events.Load() == before
}

func (h *handoff) mustRead(want lease.State) {
	h.t.Helper()
	if st, wasKnown := h.look(); st.State != want || wasKnown {
		h.t.Errorf("the waiter is %v, and known without a poll: %t; want %v from a poll", st.State, wasKnown, want)
	}
}

func TestAnnouncedGrantIsDatedFromTheJoin(t *testing.T) {
	t.Parallel()
	for statement, acquire := range releaseKinds {
		h := newHandoff(t, newSchema(t), acquire)
		payloads := h.release()
		for range 2 { // a second copy changes nothing
			h.deliver(payloads...)
			st, wasKnown := h.look()
			if !wasKnown || st.State != lease.Held || st.Ticket != h.joined.Ticket {
				t.Errorf("%s: the waiter is %v with ticket %d, and known without a poll: %t", statement, st.State, st.Ticket, wasKnown)
			}
			if st.Asked != h.joined.Asked || st.Lease > h.claim.TTL {
				t.Errorf("%s: the lease is %v from %v after the join", statement, st.Lease, st.Asked.Sub(h.joined.Asked))
			}
			if terms := (lease.Terms{TTL: h.claim.TTL, NoRenew: true}); terms.Sufficient(st.Asked, st.Lease, elapsed.Now()) {
				t.Errorf("%s: a hold without renewal accepts the rest of the lease", statement)
			}
		}
	}
}

func TestDoubtfulAnnouncementIsNotTrusted(t *testing.T) {
	t.Parallel()
	for title, run := range map[string]func(*handoff){
		"an older release grants": func(h *handoff) {
			h.deliver(h.release()[1:]...)
			h.mustRead(lease.Held)
		},
		"late": func(h *handoff) {
			h.deliver(h.release()...)
			h.waiter.queued.find(h.claim.ID).joined.Load().Asked -= lease.Instant(h.claim.TTL / 2)
			h.mustRead(lease.Held)
		},
		"before a break": func(h *handoff) {
			h.deliver(h.release()...)
			h.breakGrant(long)
			h.deliver(h.receive())
			h.mustRead(lease.Gone)
		},
		"after a break": func(h *handoff) {
			payloads := h.release()
			h.breakGrant(long)
			h.deliver(h.receive())
			h.deliver(payloads...)
			h.mustRead(lease.Gone)
		},
		"after the claim has left": func(h *handoff) {
			payloads := h.release()
			leave(h.t, h.waiter, h.hold.name, h.claim, lease.Held)
			h.deliver(payloads...)
			h.mustRead(lease.Gone)
		},
		"after the claim has joined again": func(h *handoff) {
			payloads := h.release()
			h.breakGrant(0)
			acquire(h.t, h.holder, h.hold.name)
			join(h.t, h.waiter, h.hold.name, h.claim, lease.Waiting)
			h.deliver(payloads...)
			h.mustRead(lease.Waiting)
		},
		"after the Store has forgotten the claim's first join": func(h *handoff) {
			payloads := h.release()
			h.breakGrant(0)
			acquire(h.t, h.holder, h.hold.name)
			h.waiter.queued.slot(h.claim.ID).Store(nil)
			h.joined = join(h.t, h.waiter, h.hold.name, h.claim, lease.Waiting)
			h.deliver(payloads...)
			h.mustRead(lease.Waiting)
		},
		"forged after a notification has disclosed the ID": func(h *handoff) {
			h.deliver(h.claim.ID, announcementPayload(h.claim.ID, h.joined.Ticket))
			h.mustRead(lease.Waiting)
		},
		"forged after the Store has forgotten that disclosure": func(h *handoff) {
			h.deliver(h.claim.ID)
			h.waiter.queued.slot(h.claim.ID).Store(nil)
			h.joined = join(h.t, h.waiter, h.hold.name, h.claim, lease.Waiting)
			h.deliver(announcementPayload(h.claim.ID, h.joined.Ticket))
			h.mustRead(lease.Waiting)
		},
		"forged by trying tickets": func(h *handoff) {
			h.deliver(announcementPayload(h.claim.ID, h.joined.Ticket-1), announcementPayload(h.claim.ID, h.joined.Ticket))
			h.mustRead(lease.Waiting)
		},
		"forged after notifications were lost": func(h *handoff) {
			h.waiter.setListening(errConnLost)
			h.waiter.setListening(nil)
			h.deliver(announcementPayload(h.claim.ID, h.joined.Ticket))
			h.mustRead(lease.Waiting)
		},
	} {
		t.Run(title, func(t *testing.T) { run(newHandoff(t, newSchema(t), acquireAfterWait)) })
	}
}

// With the simple protocol, pg_stat_activity shows the row that a statement writes.
func TestAnnouncementIsNotTrustedIfStatementsShowTheRow(t *testing.T) {
	t.Parallel()
	h := newHandoff(t, with(newSchema(t), "default_query_exec_mode=simple_protocol"), acquireAfterWait)
	h.deliver(announcementPayload(h.claim.ID, h.joined.Ticket))
	h.mustRead(lease.Waiting)
}

func TestOnlyAGrantIsAnnounced(t *testing.T) {
	t.Parallel()
	h := newHandoff(t, newSchema(t), acquire)
	if _, err := h.holder.Leave(t.Context(), h.hold.name, h.hold.claim.ID, 0, lease.Seal{For: long}); err != nil {
		t.Fatal(err)
	}
	h.deliver(h.receive())
	h.mustRead(lease.Waiting)
}

func TestGrantIsAnnouncedIfTheReleasesResponseIsLost(t *testing.T) {
	t.Parallel()
	var dropsResponse atomic.Bool
	h := newHandoff(t, newSchema(t), func(t *testing.T, s *Store, name string) testHold {
		afterStatements(t, s, func(bool) error {
			if dropsResponse.Swap(false) {
				return errConnLost
			}
			return nil
		})
		return acquireAfterWait(t, s, name)
	})
	dropsResponse.Store(true)
	leave(t, h.holder, h.hold.name, h.hold.claim, lease.Gone)
	h.deliver(h.receive(), h.receive())
	if st, wasKnown := h.look(); st.State != lease.Held || !wasKnown {
		t.Errorf("the waiter is %v, and known without a poll: %t", st.State, wasKnown)
	}
	join(t, h.holder, h.hold.name, claim(long), lease.Waiting)
}

// The sessions do not wait for the disk, and the server writes its log only when a commit does.
func TestAnnouncedGrantSurvivesACrash(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	server.Query("ALTER SYSTEM SET wal_writer_delay = '10s'")
	server.Restart()
	for statement, acquire := range releaseKinds {
		h := newHandoff(t, with(server.URL(), "synchronous_commit=off"), acquire)
		payloads := h.release()
		server.Kill()
		servertest.Eventually(t, servertest.Patience, "the server's remaining processes to exit", func() bool {
			_, err := h.holder.Inspect(t.Context(), h.hold.name)
			return err != nil && h.waiter.listener.status() != nil
		})
		server.Restart()
		h.deliver(payloads...)
		if _, isTrusted := h.waiter.announcedGrant(h.waiter.queued.find(h.claim.ID)); isTrusted {
			t.Errorf("%s: an announcement is trusted after a restart", statement)
		}
		q, err := newStore(t, server.URL(), Options{}).Inspect(t.Context(), h.hold.name)
		if err != nil || len(q.Claims) != 1 || q.Claims[0].ID != h.claim.ID {
			t.Errorf("%s: after the crash, the claims are %v, %v", statement, q.Claims, err)
		}
	}
}

// The standby is turned on during the wait. It is unreachable, and the release's commit is canceled.
func TestGrantIsNotAnnouncedWithASynchronousStandby(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	handoffs := make(map[string]*handoff)
	for statement, acquire := range releaseKinds {
		handoffs[statement] = newHandoff(t, server.URL(), acquire)
	}
	admin := requireUnreachableStandby(t, server)
	for statement, h := range handoffs {
		_, _ = cancelCommits(t, admin, func() error { // the release's result is unknown to its caller
			_, err := h.holder.Leave(t.Context(), h.hold.name, h.hold.claim.ID, 0, lease.Seal{})
			return err
		})
		if payload := h.receive(); payload != h.claim.ID {
			t.Errorf("%s sent %q", statement, payload)
		}
	}
}

// The writes of several rows share write.sql, which filters announcements as write_one.sql does.
func TestSharedWriteAnnouncesNothingWithASynchronousStandby(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	before, after := newHandoff(t, server.URL(), acquire), newHandoff(t, server.URL(), acquire)
	if err := before.releaseWithSharedWrite(); err != nil {
		t.Fatal(err)
	}
	if payload := before.receive(); payload != announcementPayload(before.claim.ID, before.joined.Ticket) {
		t.Errorf("without a standby, the first payload is %q", payload)
	}
	_, _ = cancelCommits(t, requireUnreachableStandby(t, server), after.releaseWithSharedWrite)
	if payload := after.receive(); payload != after.claim.ID {
		t.Errorf("with a standby, the first payload is %q", payload)
	}
}

func (h *handoff) releaseWithSharedWrite() error {
	s, ctx := h.holder, h.t.Context()
	table, err := s.findTable(ctx, lookUpOnly)
	if err != nil {
		return err
	}
	row, err := readKind{statements: table.read}.readOne(ctx, s.db, h.hold.name)
	if err != nil {
		return err
	}
	r, err := row.parse()
	if err != nil {
		return err
	}
	r.queue.Leave(h.hold.claim.ID, 0, lease.Seal{}, r.now())
	c, _ := r.changed()
	_, err = writeRows(ctx, s.db, table.write.many, rowWrite{change: c, notifications: s.notifications(r)})
	return err
}
