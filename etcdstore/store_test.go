//go:build unix

package etcdstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A leader that resumes after a pause revokes leases that its successor has renewed. The test
// simulates this by revoking them after an election.
func TestPrematureRevocationKeepsClaim(t *testing.T) {
	t.Parallel()
	for ttl := minTTL; !revokesTooEarly(t, ttl); ttl *= 2 {
	}
}

// revokesTooEarly reports false if a lease expired before the test could revoke it.
func revokesTooEarly(t *testing.T, ttl time.Duration) bool {
	t.Helper()
	server := servertest.Etcd(t, servertest.EtcdConfig{})
	client := newClient(t, server.Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	healthy, dead, alone := claim(long), claim(ttl), claim(ttl)
	held := join(t, a, "healthy", healthy, lease.Held)
	joined := time.Now()
	join(t, a, "dead", dead, lease.Held)
	join(t, a, "alone", alone, lease.Held)
	revoke := func(name string, c lease.Claim) bool {
		t.Helper()
		v, err := b.read(testContext(t), b.keyspace(name))
		if err != nil {
			t.Fatal(err)
		}
		if v.claims[c.ID] == nil {
			return false
		}
		_, err = client.Revoke(testContext(t), v.claims[c.ID].Lease)
		if err != nil && !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			t.Fatal(err)
		}
		return err == nil
	}
	server.Members[0].Restart()
	at := time.Now()
	if !revoke("dead", dead) || !revoke("alone", alone) {
		if age := time.Since(joined); age < ttl/2 {
			t.Fatalf("a lease of %v ended within %v", ttl, age)
		}
		return false
	}
	revoke("healthy", healthy)

	next := claim(long)
	st := join(t, b, "healthy", next, lease.Waiting)
	renew(t, a, "healthy", healthy, held.Ticket, lease.Held)
	if q, err := b.Inspect(testContext(t), "healthy"); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != healthy.ID {
		t.Errorf("the holders are %v, error %v, want the one whose lease was revoked and renewed", q.Holders(), err)
	}
	leave(t, a, "healthy", healthy, lease.Held)
	granted(t, b, "healthy", next, st)

	next = claim(long)
	st, err := b.Join(testContext(t), "dead", next)
	if err != nil {
		t.Fatal(err)
	}
	granted(t, b, "dead", next, st)
	if after := time.Since(at); after < ttl {
		t.Errorf("the lock was granted %v after a lease of %v was revoked, while its holder still trusted it", after, ttl)
	}
	renew(t, a, "dead", dead, 0, lease.Gone)
	servertest.Eventually(t, servertest.Patience, "Inspect alone to expire a dead holder", func() bool {
		q, err := b.Inspect(testContext(t), "alone")
		return err == nil && len(q.Claims) == 0
	})
	return true
}

func TestEtcdQuotaExceeded(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{Args: []string{"--quota-backend-bytes", "1000000"}})
	client := newClient(t, server.Addrs()...)
	s := newStore(t, client)
	mine := claim(long)
	held := join(t, s, "x", mine, lease.Held)
	for {
		if _, err := client.Put(testContext(t), "filler", strings.Repeat("x", 200_000)); err != nil {
			break
		}
	}
	renew(t, s, "x", mine, held.Ticket, lease.Held)
	leave(t, s, "x", mine, lease.Held)
	leave(t, s, "x", mine, lease.Gone)
	_, err := s.Join(testContext(t), "x", claim(long))
	if kind, known := faultKind(err); !known || kind != driver.Unavailable || !strings.Contains(err.Error(), "alarm disarm") {
		t.Errorf("join: error %v, want recovery instructions", err)
	}
}

func TestPrefixPermissions(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{})
	root := newClient(t, server.Addrs()...)
	ctx := testContext(t)
	for _, do := range []func() error{
		func() error { _, err := root.UserAdd(ctx, "root", "top secret"); return err },
		func() error { _, err := root.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := root.RoleAdd(ctx, "orders"); return err },
		func() error {
			from := "redlatch/orders/"
			_, err := root.RoleGrantPermission(ctx, "orders", from, clientv3.GetPrefixRangeEnd(from), clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := root.UserAdd(ctx, "worker", "secret"); return err },
		func() error { _, err := root.UserGrantRole(ctx, "worker", "orders"); return err },
		func() error { _, err := root.AuthEnable(ctx); return err },
	} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	s := newStore(t, newClientWith(t, clientv3.Config{Endpoints: server.Addrs(), Username: "worker", Password: "secret"}))
	mine := claim(long)
	held := join(t, s, "orders/42", mine, lease.Held)
	next := claim(long)
	st := join(t, s, "orders/42", next, lease.Waiting)
	renew(t, s, "orders/42", mine, held.Ticket, lease.Held)
	leave(t, s, "orders/42", mine, lease.Held)
	granted(t, s, "orders/42", next, st)

	_, err := s.Join(ctx, "invoices/1", claim(long))
	if kind, known := faultKind(err); !known || kind != driver.Denied || !strings.Contains(err.Error(), "grant-permission") || strings.Contains(err.Error(), "secret") {
		t.Errorf("without permission: error %v, want one that names the required permission", err)
	}
	_, err = newStore(t, root).Join(ctx, "orders/42", claim(long))
	if kind, known := faultKind(err); !known || kind != driver.Denied {
		t.Errorf("without a user: error %v, want denied", err)
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{TLS: true})
	config, err := server.Certs.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	s := newStore(t, newClientWith(t, clientv3.Config{Endpoints: server.Addrs(), TLS: config}))
	mine, next := claim(long), claim(long)
	join(t, s, "x", mine, lease.Held)
	st := join(t, s, "x", next, lease.Waiting)
	leave(t, s, "x", mine, lease.Held)
	granted(t, s, "x", next, st)
}

// The client's only endpoint temporarily loses its quorum.
func TestMemberWithoutQuorum(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{Members: 3})
	s := newStore(t, newClient(t, server.Members[0].Addr()))
	mine, next := claim(long), claim(long)
	held := join(t, s, "x", mine, lease.Held)
	st := join(t, s, "x", next, lease.Waiting)
	for _, m := range server.Members[1:] {
		m.Pause()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := s.Join(ctx, "y", claim(long))
	if kind, known := faultKind(err); !known || kind != driver.Unavailable {
		t.Errorf("join without a majority: error %v, want unavailable", err)
	}
	for _, out := range s.Renew(ctx, []driver.Ref{{Name: "x", Token: lease.Token{ID: mine.ID, Ticket: held.Ticket}, TTL: long}}) {
		if out.Err == nil {
			t.Errorf("a renewal without a majority: %v, no error", out.State)
		}
	}
	for _, m := range server.Members[1:] {
		m.Resume()
	}
	servertest.Eventually(t, servertest.Patience, "the release", func() bool {
		st, err := s.Leave(testContext(t), "x", mine.ID, 0, lease.Seal{})
		return err == nil && (st.State == lease.Held || st.State == lease.Gone)
	})
	servertest.Eventually(t, servertest.Patience, "the next grant", func() bool {
		next, err := s.Wait(testContext(t), "x", next.ID, st.Rev)
		return err == nil && next.State == lease.Held
	})
}

// The history is compacted and the server restarts while a claim waits.
func TestAWaiterSurvivesCompactionAndRestart(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{})
	client := newClient(t, server.Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	mine, next := claim(long), claim(long)
	join(t, a, "x", mine, lease.Held)
	st := join(t, b, "x", next, lease.Waiting)
	got := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), servertest.Patience)
		defer cancel()
		for {
			st, err := b.Wait(ctx, "x", next.ID, st.Rev)
			if st.State == lease.Held || ctx.Err() != nil {
				got <- err
				return
			}
		}
	}()
	resp, err := client.Put(testContext(t), "other", "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Compact(testContext(t), resp.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	server.Members[0].Restart()
	leave(t, a, "x", mine, lease.Held)
	if err := <-got; err != nil {
		t.Error(err)
	}
}

// A recreated cluster has none of the Store's pooled leases.
func TestRevokedPooledLeasesAreReplaced(t *testing.T) {
	t.Parallel()
	client := newClient(t, startEtcd(t).Addrs()...)
	s := newStore(t, client)
	mine := claim(long)
	first := join(t, s, "x", mine, lease.Held)
	leave(t, s, "x", mine, lease.Held)
	all, err := client.Leases(testContext(t))
	if err != nil || len(all.Leases) == 0 {
		t.Fatalf("%d leases, error %v", len(all.Leases), err)
	}
	for _, l := range all.Leases {
		if _, err := client.Revoke(testContext(t), l.ID); err != nil {
			t.Fatal(err)
		}
	}
	if next := join(t, s, "x", claim(long), lease.Held); next.Ticket <= first.Ticket {
		t.Errorf("fence %d follows fence %d", next.Ticket, first.Ticket)
	}
}

func TestGuard(t *testing.T) {
	t.Parallel()
	client := newClient(t, startEtcd(t).Addrs()...)
	s := newStore(t, client)
	mine := claim(long)
	mine.Owner = lease.Owner{Name: "ü", Note: "a b"}
	st := join(t, s, "x", mine, lease.Held)
	guard, err := s.Guard("x", lease.Token{ID: mine.ID, Ticket: st.Ticket, Owner: mine.Owner}.String())
	if err != nil {
		t.Fatal(err)
	}
	for _, held := range []bool{true, false} {
		resp, err := client.Txn(testContext(t)).If(guard).Then(clientv3.OpPut("order", "shipped")).Commit()
		if err != nil || resp.Succeeded != held {
			t.Errorf("held: %v, written: %v, error %v", held, resp.Succeeded, err)
		}
		if held {
			leave(t, s, "x", mine, lease.Held)
			join(t, s, "x", claim(long), lease.Held)
		}
	}
	if _, err := s.Guard("x", "nonsense"); err == nil {
		t.Error("Guard accepted a malformed token")
	}
}

// A waiter is granted without a write. Its grant time is recorded, and its watch started, later.
func TestGrantedWaiterIsRecordedAndWatched(t *testing.T) {
	t.Parallel()
	client := newClient(t, startEtcd(t).Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	notices := make(chan driver.Notice, 10)
	defer b.Notify(func(n driver.Notice) { notices <- n })()
	mine, next := claim(long), claim(long)
	join(t, a, "x", mine, lease.Held)
	st := join(t, b, "x", next, lease.Waiting)
	leave(t, a, "x", mine, lease.Held)
	granted(t, b, "x", next, st)
	since := func() time.Time {
		q, err := a.Inspect(testContext(t), "x")
		if err != nil || len(q.Holders()) != 1 {
			t.Fatalf("%d holders, error %v", len(q.Holders()), err)
		}
		return q.Holders()[0].Granted
	}
	servertest.Eventually(t, servertest.Patience, "the grant time to be recorded", func() bool { return since().Equal(since()) })
	servertest.Eventually(t, servertest.Patience, "the holder's watch", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		h := b.own[claimID{b.keyspace("x"), next.ID}]
		return h.watch != nil
	})
	if _, err := a.Leave(testContext(t), "x", next.ID, 0, lease.Seal{Victim: next.ID, By: "ops"}); err != nil {
		t.Fatal(err)
	}
	select {
	case n := <-notices:
		if n.ID != next.ID || n.Seal.By != "ops" {
			t.Errorf("got a notice for %q, broken by %q", n.ID, n.Seal.By)
		}
	case <-testContext(t).Done():
		t.Error("the holder was not notified")
	}
}

// Once the ticket key is gone, new claims can get lower tickets. A Store with a cached span must
// still see them.
func TestRecreatedTicketKeyInvalidatesSpan(t *testing.T) {
	client := newClient(t, startEtcd(t).Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	for _, read := range []func(){
		func() { join(t, a, "n", claim(long), lease.Waiting) },
		func() {
			q, err := a.Inspect(testContext(t), "n")
			if err != nil || len(q.Holders()) != 1 {
				t.Errorf("%d holders, error %v", len(q.Holders()), err)
			}
		},
	} {
		first, low := claim(long), claim(long)
		join(t, a, "n", first, lease.Held)
		leave(t, a, "n", first, lease.Held)
		if _, err := client.Delete(testContext(t), a.keyspace("n").ticket()); err != nil {
			t.Fatal(err)
		}
		low.Fence = 1000
		if st := join(t, b, "n", low, lease.Held); st.Ticket != low.Fence {
			t.Errorf("ticket %d, want %d", st.Ticket, low.Fence)
		}
		read()
		if _, err := client.Delete(testContext(t), string(a.keyspace("n")), clientv3.WithPrefix()); err != nil {
			t.Fatal(err)
		}
	}
}

// etcd scans deleted keys until it is compacted, so reads must start after those of released
// claims.
func TestEarlierLocksAreNotRead(t *testing.T) {
	client := newClient(t, startEtcd(t).Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	for i := range 10 {
		s, c := []*Store{a, b}[i%2], claim(long)
		st := join(t, s, "n", c, lease.Held)
		if at := s.spans.get(s.keyspace("n")); at.created == 0 || at.ticket != st.Ticket {
			t.Errorf("the span starts at ticket %d, want %d", at.ticket, st.Ticket)
		}
		leave(t, s, "n", c, lease.Held)
	}
}

// A break that precedes the watch is reported when the watch starts.
func TestBreakBeforeWatchIsNotified(t *testing.T) {
	client := newClient(t, startEtcd(t).Addrs()...)
	a, b := newStore(t, client), newStore(t, client)
	notices := make(chan driver.Notice, 100)
	defer a.Notify(func(n driver.Notice) { notices <- n })()
	mine := claim(long)
	join(t, a, "n", mine, lease.Held)
	if _, err := b.Leave(testContext(t), "n", mine.ID, 0, lease.Seal{By: "ops", Victim: mine.ID}); err != nil {
		t.Fatal(err)
	}
	select {
	case n := <-notices:
		if n.ID != mine.ID || n.Seal.By != "ops" {
			t.Errorf("unexpected notice %+v", n)
		}
	case <-testContext(t).Done():
		t.Error("the holder was not notified")
	}
}
