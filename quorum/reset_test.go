package quorum_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
)

func setState(n *node, state nodeState) { n.set(func(n *node) { n.state = state }) }

func TestResetSucceedsOnlyOnAllServers(t *testing.T) {
	window := once.After(30 * time.Second)
	for what, run := range map[string]func(context.Context, *redlatch.Locker) (ran bool, err error){
		"mark": func(ctx context.Context, l *redlatch.Locker) (bool, error) { return once.Mark(ctx, l, "n", window) },
		"job": func(ctx context.Context, l *redlatch.Locker) (ran bool, err error) {
			_, err = once.Do(ctx, l, "n", window, once.Options{}, func(context.Context, *redlatch.Held) (string, error) {
				ran = true
				return "", nil
			})
			return ran, err
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, nodes := t.Context(), cluster(3)
				if ran, err := run(ctx, locker(t, nodes)); !ran || err != nil {
					t.Fatalf("first run = %t, %v", ran, err)
				}
				synctest.Wait()
				setState(nodes[0], refuses)
				store := newQuorum(t, nodes)
				exiting, _ := redlatch.New(store, redlatch.Config{})
				if _, err := once.Reset(ctx, exiting, "n", window, time.Now()); !errors.Is(err, redlatch.ErrUnavailable) {
					t.Errorf("Reset with a server down = %v, want ErrUnavailable", err)
				}
				if err := errors.Join(exiting.Close(ctx), store.Close()); err != nil {
					t.Fatal(err)
				}
				if done := sealed(t, nodes[1]); done {
					t.Error("the failed Reset left the result on a server that responded")
				}
				setState(nodes[0], up)
				if was, err := once.Reset(ctx, locker(t, nodes), "n", window, time.Now()); !was || err != nil {
					t.Errorf("repeated Reset = %t, %v", was, err)
				}
				synctest.Wait()
				setState(nodes[1], refuses)
				if ran, err := run(ctx, locker(t, nodes)); !ran || err != nil {
					t.Errorf("run after the reset = %t, %v", ran, err)
				}
			})
		})
	}
}

func sealed(t *testing.T, n *node) bool {
	t.Helper()
	q, err := n.Inspect(t.Context(), "n")
	if err != nil {
		t.Fatal(err)
	}
	return q.Seal().Closed()
}

func TestUnsealRemovesEverySeal(t *testing.T) {
	for what, open := range map[string]func(*testing.T, []*node) (driver.Store, error){
		"flat": func(t *testing.T, nodes []*node) (driver.Store, error) { return newQuorum(t, nodes), nil },
		"nested": func(t *testing.T, nodes []*node) (driver.Store, error) {
			return quorum.New([]quorum.Member{{Name: "a", Store: newQuorum(t, nodes[:3])}, {Name: "b", Store: nodes[3]}, {Name: "c", Store: nodes[4]}}, quorum.Options{})
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(5)
				for _, n := range nodes {
					sealNode(t, n, lease.Seal{For: time.Hour, Victim: lease.NewID()})
				}
				nodes[0].set(func(n *node) { n.slow = 100 * time.Millisecond })
				store, err := open(t, nodes)
				if err != nil {
					t.Fatal(err)
				}
				defer store.Close()
				l, _ := redlatch.New(store, redlatch.Config{})
				if err := l.Unseal(t.Context(), "n"); err != nil {
					t.Fatal(err)
				}
				for i, n := range nodes {
					if sealed(t, n) {
						t.Errorf("server %d is still sealed", i)
					}
				}
			})
		})
	}
}

func TestFailureIsRecordedWithAServerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, window := cluster(3), once.Slot("s", time.Hour)
		setState(nodes[0], refuses)
		l := locker(t, nodes)
		for _, cause := range []string{"first", "second"} {
			_, _ = once.Do(t.Context(), l, "n", window, once.Options{KeepError: true}, func(context.Context, *redlatch.Held) (string, error) {
				return "", errors.New(cause)
			})
			if s, err := once.Look(t.Context(), l, "n", window, time.Now()); err != nil || s.Failure == nil || s.Failure.Value != cause {
				t.Errorf("failure = %+v, %v; want %q", s.Failure, err, cause)
			}
		}
	})
}

func TestConditionalForgetSucceedsOnlyOnAllServers(t *testing.T) {
	for what, forget := range map[string]func(context.Context, *redlatch.Locker, lease.Seal) error{
		"RemoveSeal": func(ctx context.Context, l *redlatch.Locker, seal lease.Seal) error {
			return l.RemoveSeal(ctx, "n", seal)
		},
		"ForgetIf": func(ctx context.Context, l *redlatch.Locker, _ lease.Seal) error {
			g, _ := flight.New(l, flight.Options{})
			return g.ForgetIf(ctx, "n", "old")
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, nodes := t.Context(), cluster(3)
				l := locker(t, nodes)
				fill(t, l, "n", "old")
				q, err := l.Inspect(ctx, "n")
				if err != nil {
					t.Fatal(err)
				}
				setState(nodes[0], refuses)
				store := newQuorum(t, nodes)
				exiting, _ := redlatch.New(store, redlatch.Config{})
				for range 2 {
					if err := forget(ctx, exiting, q.Seal()); !errors.Is(err, redlatch.ErrUnavailable) {
						t.Errorf("with a server down: %v, want ErrUnavailable", err)
					}
				}
				if err := errors.Join(exiting.Close(ctx), store.Close()); err != nil {
					t.Fatal(err)
				}
				setState(nodes[0], up)
				fill(t, l, "n", "new")
				if err := forget(ctx, l, q.Seal()); err != nil {
					t.Fatal(err)
				}
				if sealed(t, nodes[0]) || !sealed(t, nodes[1]) {
					t.Errorf("old value kept: %t, new value kept: %t", sealed(t, nodes[0]), sealed(t, nodes[1]))
				}
			})
		})
	}
}

// Package flight and Python dismiss the announcement of a load with ForgetIf.
func TestAnnouncementIsDismissedWithAServerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		g := fill(t, l, "n@fill", "old")
		setState(nodes[0], refuses)
		if err := g.ForgetIf(t.Context(), "n@fill", "old"); err != nil {
			t.Fatal(err)
		}
		if q, err := nodes[1].Inspect(t.Context(), "n@fill"); err != nil || q.Seal().Closed() {
			t.Errorf("seal = %+v, %v", q.Seal(), err)
		}
	})
}

// fill caches value, which the key must not have yet.
func fill(t *testing.T, l *redlatch.Locker, key, value string) *flight.Group {
	t.Helper()
	g, _ := flight.New(l, flight.Options{})
	if got, err := g.Do(t.Context(), key, 30*time.Second, func(context.Context) (string, error) { return value, nil }); got != value || err != nil {
		t.Fatalf("Do = %q, %v; want %q", got, err, value)
	}
	synctest.Wait()
	return g
}
