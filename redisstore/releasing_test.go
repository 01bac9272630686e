package redisstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
)

func TestReleaseIsRememberedOnlyWhileItMayBeRetried(t *testing.T) {
	const ttl = time.Minute
	for name, c := range map[string]struct {
		err   error
		after time.Duration
		want  bool
	}{
		"success":                   {},
		"failure, within the lease": {err: errors.New("connection reset"), after: ttl - time.Second, want: true},
		"failure, after the lease":  {err: errors.New("connection reset"), after: ttl},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Store{book: lines.Book{Wake: func(*lines.Claim) {}, Changed: func(string) {}}}
				granted := lease.Standing{State: lease.Held, Ticket: 1, Lease: ttl}
				s.book.Renewed("n", lease.Token{ID: "a", Ticket: 1}, granted, elapsed.Now())
				key := heldClaim{name: "n", id: "a"}

				k, _ := s.beginRelease(key.name, key.id)
				s.endRelease(key, k, c.err)
				synctest.Sleep(c.after)
				if _, remembered := s.releasing.Load(key); remembered != c.want {
					t.Errorf("remembered = %v, want %v", remembered, c.want)
				}
			})
		})
	}
}
