//go:build unix

package mysqlurl_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The password is a token that expires during the hold. Only the client's time is virtual.
func TestHoldOutlastsItsPassword(t *testing.T) {
	t.Parallel()
	server := servertest.MySQL(t, servertest.MySQLConfig{})
	user := server.NewUser("Sw0rd", "ALL ON test.*")
	synctest.Test(t, func(t *testing.T) {
		store := open(t, strings.Replace(server.URL(), "root", user+":Sw0rd", 1)+"?pool_size=1")
		c := lease.Claim{ID: lease.NewID(), TTL: time.Hour}
		_, err := store.Join(t.Context(), "job", c)
		must(t, err)
		server.Query("ALTER USER " + user + " IDENTIFIED BY 'next'")
		for range 40 {
			time.Sleep(30 * time.Second)
			must(t, store.Renew(t.Context(), []driver.Ref{{Name: "job", Token: lease.Token{ID: c.ID}, TTL: c.TTL}})[0].Err)
		}
	})
}
