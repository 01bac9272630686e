package pgstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestDeadlineNamesTheServersTimeout(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	execute(t, address, Schema)
	migration, err := newPool(t, address).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = migration.Rollback(t.Context()) }()
	if _, err := migration.Exec(t.Context(), "LOCK TABLE redlatch_locks"); err != nil {
		t.Fatal(err)
	}
	calls := map[string]func(context.Context, *Store) error{
		"Inspect": func(ctx context.Context, s *Store) error { _, err := s.Inspect(ctx, "n"); return err },
		"Join":    func(ctx context.Context, s *Store) error { _, err := s.Join(ctx, "n", claim(long)); return err },
	}
	for name, call := range calls {
		s := newStore(t, with(address, "lock_timeout=10ms"), Options{})
		// On a slow machine, the deadline can precede the server's first response.
		servertest.Eventually(t, servertest.Patience, name+" to name the server's timeout", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			err := call(ctx, s)
			return errors.Is(err, context.DeadlineExceeded) && strings.Count(fmt.Sprint(err), "lock timeout") == 1
		})
	}
}
