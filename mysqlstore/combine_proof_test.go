//go:build proof

package mysqlstore

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestConformanceInGroups(t *testing.T) {
	drivertest.Run(t, "mysqlstore", func(t *testing.T) func() driver.Store {
		db := openDB(t, server.DSN(server.NewDatabase()))
		db.SetMaxOpenConns(64)
		db.SetMaxIdleConns(64)
		return func() driver.Store { return groupedStore(t, db, 64, time.Millisecond) }
	})
}

// The server accepts the statements of each member, but not those of the group.
func TestMembersOfAnOversizedGroupContinueAlone(t *testing.T) {
	const members = 64
	small := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--max-allowed-packet=16384"}})
	for _, nameLength := range []int{60, maxName} { // the write is too long, and then the read too
		s, c := groupedStore(t, openDB(t, small.DSN("test")), members, time.Hour), claim()
		batch.Limited(members, members, func(i int) {
			name := fmt.Sprintf("%0*d", nameLength, i)
			if st, err := s.Join(t.Context(), name, c); err != nil || st.State != lease.Held {
				t.Errorf("Join(%q) = %v, %v; want held", name, st.State, err)
			}
		})
	}
}

func TestGroupsSurviveACrash(t *testing.T) {
	primary := servertest.MySQL(t, servertest.MySQLConfig{})
	checkGroupsSurvive(t, primary, primary, primary.Restart)
}

// The servers use their default format for the binary log.
func TestGroupsSurviveASwitchover(t *testing.T) {
	old := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--server-id=1", "--log-bin=changes"}})
	next := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--server-id=2"}})
	host, port, err := net.SplitHostPort(old.Addr())
	must(t, err)
	follow := fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %s, MASTER_USER = 'root', MASTER_SSL = 0; START REPLICA", host, port)
	if !next.MariaDB() {
		follow = strings.NewReplacer("MASTER TO", "REPLICATION SOURCE TO", "MASTER_", "SOURCE_").Replace(follow)
	}
	next.Query(follow)
	checkGroupsSurvive(t, old, next, func() {
		old.Query("SET GLOBAL read_only = ON; CREATE DATABASE demoted")
		servertest.Eventually(t, servertest.Patience, "replication", func() bool { return next.Query("SHOW DATABASES LIKE 'demoted'") != "" })
	})
}

// checkGroupsSurvive calls fail while groups are in flight on old. Every acquire and release that has
// been reported must then be stored on next.
func checkGroupsSurvive(t *testing.T, old, next *servertest.MySQLServer, fail func()) {
	db := openDB(t, old.DSN("test"))
	db.SetMaxOpenConns(1)
	s := storeOn(t, db, Options{})
	if !old.MariaDB() { // only existing rows share writes
		c := claim()
		join(t, s, "released", c, lease.Held)
		release(t, s, "released", c)
		fill(t, db, "", 20_000, 1<<62)
		exec(t, db, "UPDATE redlatch_locks SET queue = "+hexLiteral(load(t, s, "released").Data))
	}
	const firstName = 100_000 // as in fill
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var held sync.Map // whether each name is held
	var names, calls atomic.Int64
	var work sync.WaitGroup
	for range 64 {
		work.Go(func() {
			for keep := false; ; keep = !keep {
				name, c := fmt.Sprint(firstName+names.Add(1)), claim()
				calls.Add(1)
				_, err := s.Join(ctx, name, c)
				if err == nil && !keep {
					calls.Add(1)
					_, err = s.Leave(ctx, name, c.ID, 0, lease.Seal{})
				}
				if err != nil {
					return
				}
				held.Store(name, keep)
			}
		})
	}
	servertest.Eventually(t, servertest.Patience, "groups to save 500 writes", func() bool {
		started := int(calls.Load())
		return started-sessionStatus(t, db, "Com_insert_select")-sessionStatus(t, db, "Com_update") > 500
	})
	fail()
	cancel()
	work.Wait()
	reader := newStore(t, next.DSN("test"))
	for name, want := range held.Range {
		if q, err := reader.Inspect(t.Context(), name.(string)); err != nil || q.Used() != want {
			t.Fatalf("%s is held: %v, %v; want %v", name, q.Used(), err, want)
		}
	}
}
