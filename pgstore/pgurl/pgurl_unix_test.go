//go:build unix

package pgurl_test

import (
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

func TestConnectionLimit(t *testing.T) {
	server := servertest.Postgres(t)
	for query, limit := range map[string]int{"": 7, "pool_size=50": 7, "pool=4": 4, "pool_max_conns=3": 1, "connection_limit=1": 1} {
		client := fmt.Sprint(lease.NewID())
		store, err := stores.Open(t.Context(), server.URL()+"&dial_timeout=10m&application_name="+client+"&"+query, stores.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var work sync.WaitGroup
		for range 20 {
			work.Go(func() {
				c := lease.Claim{ID: lease.NewID(), TTL: 10 * servertest.Patience}
				_, err := store.Join(t.Context(), c.ID, c)
				if err == nil {
					err = store.Renew(t.Context(), []driver.Ref{{Name: c.ID, Token: lease.Token{ID: c.ID}, TTL: c.TTL}})[0].Err
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		work.Wait()
		n, err := strconv.Atoi(server.Query("SELECT count(*) FROM pg_stat_activity WHERE application_name = '" + client + "'"))
		if err != nil || n < 1 || n > limit {
			t.Errorf("%q: %d connections, %v; want at most %d", query, n, err, limit)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}
}
