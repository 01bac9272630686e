//go:build unix && proof

package healthy

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

// This load is well within the documented limit of 100 waiters at the default TTL.
const (
	settingsWaiters   = 30
	settingsRoundTrip = 50 * time.Millisecond

	// connectionLimit allows two connections for the holder and for each waiter. After a timeout, a
	// client replaces its connection at once, and the server counts both until it has canceled the
	// statement. The number of simultaneous timeouts depends on the machine's speed.
	connectionLimit = 2 * (settingsWaiters + 1)

	concurrentSettings = 4 // the rows mostly wait
)

// settings lists common server settings. start applies one to a new server, and returns its URL.
var settings = []struct {
	name    string
	start   func(t *testing.T, setting string) string
	setting string
}{
	{"postgres/default", postgresWith, "RESET ALL"},
	{"postgres/lock timeout", postgresWith, "SET lock_timeout = '1s'"},
	{"postgres/statement timeout", postgresWith, "SET statement_timeout = '1s'"},
	{"postgres/idle in transaction", postgresWith, "SET idle_in_transaction_session_timeout = '1s'"},
	{"postgres/idle session", postgresWith, "SET idle_session_timeout = '2s'"},
	{"postgres/repeatable read", postgresWith, "SET default_transaction_isolation = 'repeatable read'"},
	{"postgres/serializable", postgresWith, "SET default_transaction_isolation = serializable"},
	{"postgres/connection limit", postgresWith, fmt.Sprint("CONNECTION LIMIT ", connectionLimit)},
	{"pgbouncer/transaction mode", bouncerWith, "pool_mode = transaction"},
	{"mysql/default", mysqlWith, ""},
	{"mysql/lock wait timeout", mysqlWith, "--innodb-lock-wait-timeout=1"},
	{"mysql/wait timeout", mysqlWith, "--wait-timeout=2"},
	{"mysql/statement time", mysqlWith, "--loose-max-statement-time=1 --loose-max-execution-time=1000"}, // MariaDB and MySQL
	{"mysql/read uncommitted", mysqlWith, "--transaction-isolation=READ-UNCOMMITTED"},
	{"mysql/read committed", mysqlWith, "--transaction-isolation=READ-COMMITTED"},
	{"mysql/serializable", mysqlWith, "--transaction-isolation=SERIALIZABLE"},
	{"mysql/snapshot isolation", mysqlWith, "--loose-innodb-snapshot-isolation=ON"}, // only MariaDB
	{"mysql/autocommit off", mysqlWith, "--autocommit=0"},
	{"mysql/sql mode", mysqlWith, "--sql-mode=ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES,ONLY_FULL_GROUP_BY"},
	{"redis/default", redisWith, "PING"},
	{"redis/timeout", redisWith, "CONFIG SET timeout 2"},
	{"redis/no dangerous commands", redisWith, "ACL SETUSER app -@dangerous"},
}

// postgresWith applies a clause of ALTER ROLE. Each client has one connection, as the command does.
func postgresWith(t *testing.T, clause string) string {
	server := servertest.Postgres(t)
	server.Query("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; ALTER ROLE app " + clause)
	return strings.Replace(server.URL(), "postgres@", "app@", 1) + crowdParameters["postgres"]
}

func bouncerWith(t *testing.T, line string) string {
	return servertest.Postgres(t).BouncerWith(t, line) + crowdParameters["postgres"]
}

func mysqlWith(t *testing.T, options string) string {
	return servertest.MySQL(t, servertest.MySQLConfig{Args: strings.Fields(options)}).URL()
}

func redisWith(t *testing.T, command string) string {
	server := servertest.Redis(t, servertest.RedisConfig{})
	for _, command := range []string{"ACL SETUSER app on >secret ~* &* +@all", command} {
		_, err := server.Do(strings.Fields(command)...)
		must(t, err)
	}
	return "redis://app:secret@" + server.Addr()
}

func TestEveryWaiterGetsItsTurnUnderCommonSettings(t *testing.T) {
	client.Silence()
	var work sync.WaitGroup // t.Parallel would limit the rows to one per CPU
	defer work.Wait()
	slots := make(chan struct{}, concurrentSettings)
	for _, row := range settings {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			t.Run(row.name, func(t *testing.T) {
				u, err := url.Parse(row.start(t, row.setting))
				must(t, err)
				u.Host = servertest.NewLink(t, u.Host, settingsRoundTrip/2).Addr()
				checkTurns(t, u.String())
			})
		})
	}
}

// checkTurns holds a lock through a renewal while a crowd arrives. Every waiter must then hold it
// alone. With default options, a waiter fails at the first outage.
func checkTurns(t *testing.T, address string) {
	const name = "crowded"
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	held, err := newLocker(t, openURL(t, address)).Lock(ctx, name, redlatch.Options{})
	must(t, err)

	var holders atomic.Int64
	holders.Add(1)
	release := func(held *redlatch.Held) {
		holders.Add(-1)
		if err := held.Unlock(); err != nil && !driver.Crowded(err) { // a busy release continues in the background
			t.Error(err)
		}
	}
	for i := range settingsWaiters {
		waiter := newWaiter(t, openURL(t, address), func() {})
		work.Go(func() {
			turn, err := waiter.Lock(ctx, name, redlatch.Options{})
			if err != nil {
				t.Errorf("waiter %d: %v", i, err)
				return
			}
			n := holders.Add(1)
			if n > 1 {
				t.Errorf("waiter %d is one of %d holders", i, n)
			}
			time.Sleep(settingsRoundTrip) // gives a second holder time to overlap
			release(turn)
		})
	}
	awaitRenewals(held, held.Until().Add(time.Second))
	release(held)
	work.Wait()
}
