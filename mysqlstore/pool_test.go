package mysqlstore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestTimeoutNamesTheExhaustedPool(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	db.SetMaxOpenConns(1)
	s, c := storeOn(t, db, Options{}), claim()
	join(t, s, "held", c, lease.Held)
	conn, err := db.Conn(t.Context())
	must(t, err)
	defer conn.Close()
	for name, call := range map[string]func(context.Context) (lease.Standing, error){
		"Join":  func(ctx context.Context) (lease.Standing, error) { return s.Join(ctx, "free", claim()) },
		"Leave": func(ctx context.Context) (lease.Standing, error) { return s.Leave(ctx, "held", c.ID, 0, lease.Seal{}) },
		"Renew": func(ctx context.Context) (lease.Standing, error) {
			out := s.Renew(ctx, []driver.Ref{{Name: "held", Token: lease.Token{ID: c.ID}, TTL: c.TTL}})[0]
			return out.Standing, out.Err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err := call(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "before beginning a transaction") {
			t.Errorf("%s returned %v, want a timeout that names the pool", name, err)
		}
	}
}
