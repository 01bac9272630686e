package mysqlstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// trickyNames are equal in some collation, or special in a statement or a pattern.
var trickyNames = []string{"a", "A", "á", "a b", "a%", "a_", `a\`, "a'; --", "a?", "ss", "ß", "😀", "😁", strings.Repeat("é", lease.MaxName/2)}

func TestOrdinarySessionsWork(t *testing.T) {
	t.Parallel()
	settings := []string{
		"clientFoundRows=true&parseTime=true&interpolateParams=true&multiStatements=true",
		"charset=latin1", "charset=gbk", "collation=utf8mb4_bin",
		"sql_mode=''", "sql_mode='ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE'",
		"time_zone='-11:30'", "sql_safe_updates=1&sql_select_limit=0",
	}
	isolation := "transaction_isolation"
	if server.MariaDB() {
		isolation = "tx_isolation"
		settings = append(settings, "sql_mode='ORACLE,EMPTY_STRING_IS_NULL'")
	}
	for _, level := range []string{"READ-UNCOMMITTED", "READ-COMMITTED", "SERIALIZABLE"} {
		settings = append(settings, isolation+"='"+level+"'")
	}
	admin := openDB(t, server.DSN(server.NewDatabase()))
	var database string
	must(t, admin.QueryRow("SELECT DATABASE()").Scan(&database))
	for i, setting := range settings {
		t.Run(setting, func(t *testing.T) {
			db := openDB(t, server.DSN(database)+"?"+setting)
			db.SetMaxOpenConns(1)
			o := Options{Table: fmt.Sprint("locks", i)}
			s, plain := storeOn(t, db, o), storeOn(t, admin, o)
			c, start := claim(), time.Now()
			for _, name := range trickyNames {
				join(t, s, name, c, lease.Held)
				join(t, plain, name, lease.Claim{ID: lease.NewID(), TTL: long, NoWait: true}, lease.Busy)
			}
			var listed []string
			for name, err := range s.Names(t.Context(), "") {
				must(t, err)
				q, err := s.Inspect(t.Context(), name) // needs the only connection
				if err != nil || len(q.Claims) != 1 || q.Now.Before(start.Add(-time.Minute)) || q.Now.After(time.Now().Add(time.Minute)) {
					t.Errorf("Inspect(%q) = %+v, %v", name, q, err)
				}
				listed = append(listed, name)
			}
			if want := slices.Sorted(slices.Values(trickyNames)); !slices.Equal(listed, want) {
				t.Errorf("listed %q, want %q", listed, want)
			}
			release(t, s, "a", c)
			join(t, plain, "a", claim(), lease.Held)

			checkGroupStatements(t, s)

			exec(t, admin, "UPDATE "+o.Table+" SET expires = 7")
			must(t, s.backend.Sweep(t.Context()))
			if rec := load(t, s, "a"); rec.Version != 0 || rec.Expires.UnixMicro() != 7 {
				t.Errorf("after a sweep, Load = %+v", rec)
			}
		})
	}
}

// refused checks that a call failed with the given kind and text, and not as an outage.
func refused(t *testing.T, err error, kind driver.Kind, text string) {
	t.Helper()
	if f, ok := errors.AsType[*driver.Fault](err); !ok || f.Kind != kind || driver.Outage(err) || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v (outage: %v), want kind %v with %q", err, driver.Outage(err), kind, text)
	}
}

func tryJoin(t *testing.T, s *Store) error {
	_, err := s.Join(t.Context(), "report", claim())
	return err
}

func TestUnsafeSessionsAreRefused(t *testing.T) {
	t.Parallel()
	database := server.NewDatabase()
	dsn := server.DSN(database)
	readOnly := "?transaction_read_only=1"
	if server.MariaDB() {
		readOnly = "?tx_read_only=1"
	}
	join(t, newStore(t, dsn), "other", claim(), lease.Held)
	for _, tc := range []struct {
		dsn  string
		kind driver.Kind
		text string
	}{
		{dsn + "?autocommit=0", driver.Refused, "autocommit is off"},
		{dsn + "?completion_type=CHAIN", driver.Refused, "completion_type"},
		{dsn + readOnly, driver.Unavailable, "connect to the primary"},
		{dsn + readOnly + "&rejectReadOnly=true", driver.Unavailable, "bad connection"},
		{dsn + "?tls=true", driver.Unavailable, "TLS"},
		{dsn + "?no_such_variable=1", driver.Unavailable, "no_such_variable"},
		{server.DSN(""), driver.Refused, "no database is selected"},
		{server.DSN("missing"), driver.Refused, "Unknown database"},
		{strings.Replace(dsn, "@", ":wrong@", 1), driver.Denied, "Access denied"},
	} {
		refused(t, tryJoin(t, newStore(t, tc.dsn)), tc.kind, tc.text)
	}
	join(t, newStore(t, dsn), "report", claim(), lease.Held)
}

func TestUnreachableServerIsAnOutage(t *testing.T) {
	t.Parallel()
	if err := tryJoin(t, newStore(t, "root@unix("+t.TempDir()+"/missing)/test")); !driver.Outage(err) {
		t.Errorf("got %v, want an outage", err)
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	if _, err := New(nil, Options{}); err == nil {
		t.Error("a nil DB was accepted")
	}
	db := openDB(t, server.DSN("test"))
	for _, o := range []Options{{Poll: -1}, {Table: "a.b"}, {Table: "a'b"}, {Table: "a`b"}, {Table: strings.Repeat("a", 65)}} {
		if _, err := New(db, o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}
