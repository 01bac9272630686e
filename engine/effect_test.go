package engine

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
)

func TestFailedJoinReportsWhetherItHadNoEffect(t *testing.T) {
	type swap = func(ctx context.Context, old, next Record) (bool, error)
	refused := func(context.Context) (Record, error) { return Record{}, io.EOF }
	lost := func(context.Context, Record, Record) (bool, error) { return false, io.EOF }
	rejected := func(context.Context, Record, Record) (bool, error) { return false, nil }
	delayed := func(ctx context.Context, _, _ Record) (bool, error) {
		<-ctx.Done()
		return false, ctx.Err()
	}
	for title, tt := range map[string]struct {
		writes   []swap // the read that follows them fails
		noEffect bool
	}{
		"a refused connection":              {nil, true},
		"rejected writes":                   {[]swap{rejected, rejected}, true},
		"a lost response":                   {[]swap{lost}, false},
		"a delayed write":                   {[]swap{delayed}, false},
		"a rejected write, then a lost one": {[]swap{rejected, lost}, false},
		"a lost write, then a rejected one": {[]swap{lost, rejected}, false},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory(0)
				b := hooked{m, make(chan func(context.Context) (Record, error), 3), make(chan swap, 2)}
				for _, write := range tt.writes {
					b.load <- func(ctx context.Context) (Record, error) { return m.Load(ctx, name) }
					b.swap <- write
				}
				b.load <- refused
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if st, err := newStore(t, b).Join(ctx, name, claim(long)); err == nil || st.NoEffect != tt.noEffect {
					t.Errorf("Join = %v with NoEffect %t", err, st.NoEffect)
				}
			})
		})
	}
}

func TestJoinThatWaitedInTheProcessHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, first := newStore(t, newMemory(100*time.Millisecond)), claim(long)
		go func() { _, _ = s.Join(t.Context(), name, first) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if st, err := s.Join(ctx, name, claim(long)); err == nil || !st.NoEffect {
			t.Errorf("Join = %v with NoEffect %t", err, st.NoEffect)
		}
		if st := join(t, s, claim(long), lease.Waiting); st.Ahead != 1 {
			t.Errorf("%d claims are ahead of the next one, want 1", st.Ahead)
		}
	})
}

func TestJoinThatTheQueueRejectsHasNoEffect(t *testing.T) {
	s := newStore(t, newMemory(0))
	join(t, s, claim(long), lease.Held)
	join(t, s, claim(long), lease.Waiting)
	st, err := s.Join(t.Context(), name, lease.Claim{ID: lease.NewID(), TTL: long, MaxWaiters: 1})
	if !errors.Is(err, lease.ErrQueueFull) || !st.NoEffect {
		t.Errorf("Join = %v with NoEffect %t", err, st.NoEffect)
	}
}
