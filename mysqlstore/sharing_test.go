package mysqlstore

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestDistantWriterJoinsABusyName(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	link := servertest.NewLink(t, server.Addr(), 50*time.Millisecond)
	near, far := newStore(t, dsn), newStore(t, strings.Replace(dsn, server.Addr(), link.Addr(), 1))
	reader := lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared}
	join(t, near, "data", reader, lease.Held)

	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	work.Go(func() {
		for ctx.Err() == nil {
			if st, err := near.Join(ctx, "data", reader); ctx.Err() == nil && (err != nil || st.State != lease.Held) {
				t.Errorf("the reader got %v, %v", st.State, err)
			}
		}
	})
	for range 3 {
		if st, err := far.Join(ctx, "data", claim()); err != nil || st.State != lease.Waiting {
			t.Fatalf("the writer got %v, %v", st.State, err)
		}
	}
}

// The pool serves its waiters in random order, so a renewal would wait for most of them.
func TestAcquiresQueueOutsideThePool(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	db.SetMaxOpenConns(1)
	s, holder := storeOn(t, db, Options{}), claim()
	join(t, s, "report", holder, lease.Held)
	only, err := db.Conn(t.Context())
	must(t, err)

	var work sync.WaitGroup
	for i := range 50 {
		work.Go(func() {
			if _, err := s.Join(t.Context(), fmt.Sprint(i), claim()); err != nil {
				t.Error(err)
			}
		})
	}
	work.Go(func() {
		must(t, s.Renew(t.Context(), []driver.Ref{{Name: "report", Token: lease.Token{ID: holder.ID}, TTL: long}})[0].Err)
	})
	servertest.Eventually(t, servertest.Patience, "an acquire and the renewal to wait", func() bool { return db.Stats().WaitCount >= 2 })
	if n := db.Stats().WaitCount; n != 2 {
		t.Errorf("%d calls wait in the pool, want 2", n)
	}
	must(t, only.Close())
	work.Wait()
}

func TestAccountConnectionLimitIsAnOutage(t *testing.T) {
	t.Parallel()
	database := server.NewDatabase()
	user := server.NewUser("", "ALL ON "+database+".*")
	server.Query("ALTER USER " + user + " WITH MAX_USER_CONNECTIONS 1")
	dsn := strings.Replace(server.DSN(database), "root", user, 1)
	must(t, openDB(t, dsn).Ping())
	if err := tryJoin(t, newStore(t, dsn)); number(err) != 1226 || !driver.Outage(err) || !strings.Contains(err.Error(), "pool_size=1") {
		t.Errorf("got %v, want an outage with a remedy", err)
	}
}

func TestLockedTableIsExplained(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	s, holder := newStore(t, dsn), claim()
	join(t, s, "report", holder, lease.Held)
	dump, err := openDB(t, dsn).Conn(t.Context())
	must(t, err)
	_, err = dump.ExecContext(t.Context(), "LOCK TABLES redlatch_locks READ")
	must(t, err)
	defer func() {
		_, err := dump.ExecContext(t.Context(), "UNLOCK TABLES")
		must(t, err)
		must(t, dump.Close())
	}()

	for what, call := range map[string]func(context.Context) error{
		"an acquire": func(ctx context.Context) error {
			_, err := s.Join(ctx, "other", claim())
			return err
		},
		"a renewal": func(ctx context.Context) error {
			return s.Renew(ctx, []driver.Ref{{Name: "report", Token: lease.Token{ID: holder.ID}, TTL: long}})[0].Err
		},
	} {
		// On a slow machine, a call can time out before it has read the row.
		servertest.Eventually(t, servertest.Patience, what+" to name the cause", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			err := call(ctx)
			return driver.Crowded(err) && strings.Contains(err.Error(), "mysqldump") && strings.Contains(err.Error(), "--single-transaction")
		})
	}
}
