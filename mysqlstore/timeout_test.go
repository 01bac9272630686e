package mysqlstore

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
	dsn := server.DSN(server.NewDatabase())
	migration := openDB(t, dsn)
	migration.SetMaxOpenConns(1) // a table lock belongs to its session
	exec(t, migration, Schema)
	exec(t, migration, "LOCK TABLES redlatch_locks WRITE")
	s := newStore(t, dsn+"?lock_wait_timeout=1")
	calls := map[string]func(context.Context) error{
		"Inspect": func(ctx context.Context) error { _, err := s.Inspect(ctx, "report"); return err },
		"Join":    func(ctx context.Context) error { _, err := s.Join(ctx, "report", claim()); return err },
	}
	for name, call := range calls {
		// On a slow machine, the deadline can precede the server's first response.
		servertest.Eventually(t, servertest.Patience, name+" to name the server's timeout", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 1300*time.Millisecond)
			defer cancel()
			err := call(ctx)
			return errors.Is(err, context.DeadlineExceeded) && strings.Count(fmt.Sprint(err), "Lock wait timeout") == 1
		})
	}
}
