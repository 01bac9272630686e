//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestSealNotifiesWaitersAndBlocksName(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	seal := lease.Seal{For: time.Second, Value: "done\n\x00%"}
	if _, err := a.Leave(t.Context(), "n", holder.ID, 0, seal); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	told, err := b.Wait(ctx, "n", c.ID, st.Rev)
	if err != nil || told.State != lease.Waiting || told.Seal.Value != seal.Value {
		t.Errorf("told %+v, %v", told, err)
	}
	late := claim(time.Second)
	late.OnSeal = lease.SealFail
	if st := join(t, a, "n", late, lease.Busy); st.Seal.Value != seal.Value {
		t.Errorf("sealed: %+v", st)
	}
	pass(t, server, seal.For-time.Millisecond)
	stays(t, 100*time.Millisecond, b, "n", c, told.Rev)
	pass(t, server, 2*time.Millisecond)
	gets(t, b, "n", c, told)
}

func TestBreakSealsUntilVictimReleases(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, op := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	victim, c := claim(long), claim(long)
	held := join(t, a, "n", victim, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	seal := lease.Seal{For: time.Second, Victim: victim.ID, By: "ops@desk", Reason: "stuck"}
	if st, err := op.Leave(t.Context(), "n", victim.ID, 0, seal); err != nil || st.State != lease.Held {
		t.Fatalf("break: %+v, %v", st, err)
	}
	stays(t, 200*time.Millisecond, b, "n", c, st.Rev)
	out := a.Renew(t.Context(), []driver.Ref{{Name: "n", Token: lease.Token{ID: victim.ID, Ticket: held.Ticket, Owner: victim.Owner}, TTL: time.Minute}})
	if o := out[0]; o.Err != nil || o.State != lease.Gone || o.Seal.Victim != victim.ID || o.Seal.By != seal.By || o.Seal.Reason != seal.Reason ||
		o.Seal.For != victim.TTL {
		t.Errorf("the victim renews: %+v", o)
	}
	// Repeating the break does not count as the victim's release.
	if _, err := op.Leave(t.Context(), "n", victim.ID, 0, seal); err != nil {
		t.Fatal(err)
	}
	stays(t, 200*time.Millisecond, b, "n", c, st.Rev)
	leave(t, a, "n", victim.ID)
	gets(t, b, "n", c, st)
}

func TestBrokenWaiterIsNotifiedImmediately(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, op := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	join(t, a, "n", claim(long), lease.Held)
	c := claim(long)
	st := join(t, b, "n", c, lease.Waiting)
	done := make(chan error, 1)
	go func() {
		got, err := b.Wait(t.Context(), "n", c.ID, st.Rev)
		if err == nil && got.State != lease.Gone {
			err = fmt.Errorf("the broken claim is %v", got.State)
		}
		done <- err
	}()
	if _, err := op.Leave(t.Context(), "n", c.ID, 0, lease.Seal{Victim: c.ID, By: "ops"}); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(servertest.Patience):
		t.Error("the claim is still waiting")
	}
}

func TestHolderSubscribesEvenIfRecordFails(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := as(t, server, "u", append(needed(t, Options{}), "-sadd")...)
	defer s.Notify(func(driver.Notice) {})()
	join(t, s, "n", claim(long), lease.Held)
	eventually(t, "the holder to subscribe", func() bool { return s.subscriber.subscription().id != 0 })
}

// A long-lived holder subscribes and is notified of a break. A short-lived one opens no second
// connection.
func TestAHolderListensForABreak(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, op := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	told := make(chan driver.Notice, 1)
	defer a.Notify(func(n driver.Notice) { told <- n })()
	eventually(t, "a short-lived lock", func() bool {
		brief, short := newStore(t, server.Addr(), Options{}), claim(long)
		defer brief.Notify(func(driver.Notice) {})()
		began := time.Now()
		join(t, brief, "short", short, lease.Held)
		leave(t, brief, "short", short.ID)
		if time.Since(began) >= indexPause {
			return false // held for too long
		}
		time.Sleep(indexPause + 100*time.Millisecond) // nothing must happen in this time
		if brief.subscriber.subscription().id != 0 {
			t.Error("a short-lived lock caused a subscription")
		}
		return true
	})
	c := claim(long)
	join(t, a, "n", c, lease.Held)
	eventually(t, "the holder to subscribe", func() bool { return a.subscriber.subscription().id != 0 })
	if _, err := op.Leave(t.Context(), "n", c.ID, 0, lease.Seal{Victim: c.ID, By: "ops", Reason: "why"}); err != nil {
		t.Fatal(err)
	}
	select {
	case n := <-told:
		if n.Name != "n" || n.ID != c.ID || n.Seal.By != "ops" || n.Seal.Reason != "why" {
			t.Errorf("told %+v", n)
		}
	case <-time.After(servertest.Patience):
		t.Error("told nothing")
	}
}
