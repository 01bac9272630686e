package pgstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func kindOf(t *testing.T, err error) driver.Kind {
	t.Helper()
	var f *driver.Fault
	if !errors.As(err, &f) {
		t.Fatalf("%v is not a *driver.Fault", err)
	}
	return f.Kind
}

// with adds parameters to a URL.
func with(address, parameters string) string { return address + "&" + parameters }

// execute runs SQL in the database at address.
func execute(t *testing.T, address, text string) {
	t.Helper()
	if _, err := newPool(t, address).Exec(t.Context(), text); err != nil {
		t.Fatal(err)
	}
}

// calls calls each Store method once and returns the errors.
func calls(ctx context.Context, s *Store) map[string]error {
	errs := make(map[string]error)
	_, errs["join"] = s.Join(ctx, "n", claim(long))
	errs["renew"] = s.Renew(ctx, []driver.Ref{{Name: "n", Token: lease.Token{ID: lease.NewID(), Ticket: 1}, TTL: long}})[0].Err
	_, errs["leave"] = s.Leave(ctx, "n", lease.NewID(), 0, lease.Seal{})
	_, errs["wait"] = s.Wait(ctx, "n", lease.NewID(), 0)
	_, errs["inspect"] = s.Inspect(ctx, "n")
	for _, err := range s.Names(ctx, "") {
		errs["names"] = err
	}
	return errs
}

func TestCallsToHungDatabaseTimeOut(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	s := newStore(t, address, Options{})
	join(t, s, "n", claim(long), lease.Held)
	tx, err := newPool(t, address).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), "LOCK TABLE redlatch_locks"); err != nil {
		t.Fatal(err)
	}
	hole := relay.Start(t, postgres.Addr())
	hole.Blackhole(true)
	for what, s := range map[string]*Store{
		"locked table":        s,
		"unresponsive server": newStore(t, strings.Replace(address, postgres.Addr(), hole.Addr(), 1), Options{}),
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		for call, err := range calls(ctx, s) {
			if !errors.Is(err, context.DeadlineExceeded) || kindOf(t, err) != driver.Unavailable {
				t.Errorf("%s: %s: %v, want a timeout", what, call, err)
			}
		}
	}
	_ = tx.Rollback(t.Context())
	join(t, s, "after", claim(long), lease.Held)
}

// lossyConn drops writes without an error, like a connection whose NAT entry has expired.
type lossyConn struct {
	net.Conn
	lost func() bool
}

func (d lossyConn) Write(p []byte) (int, error) {
	if d.lost() {
		return len(p), nil
	}
	return d.Conn.Write(p)
}

func TestWaiterSurvivesDeadConnection(t *testing.T) {
	t.Parallel()
	config, err := pgxpool.ParseConfig(postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	var drop atomic.Bool
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(t.Context(), func() { conn.Close() }) // otherwise the pool takes 15 s to close
		late := drop.Load()
		return lossyConn{conn, func() bool { return drop.Load() && !late }}, nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	b, err := New(pool, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	b.sweeper.interval = never // a sweep could add a second dead connection to the pool
	a := newStore(t, postgres.URL(), Options{})
	mine, next := claim(long), claim(long)
	join(t, a, t.Name(), mine, lease.Held)
	st := join(t, b, t.Name(), next, lease.Waiting)
	awaitListening(t, b)
	drop.Store(true)
	defer drop.Store(false) // otherwise closing the connection is slow
	leave(t, a, t.Name(), mine, lease.Held)
	awaitGrant(t, b, t.Name(), next, st)
}

func TestFullDiskIsReported(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	s := newStore(t, address, Options{})
	mine := claim(long)
	join(t, s, "n", mine, lease.Held)
	execute(t, address, `CREATE FUNCTION full_disk() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		RAISE 'could not extend file' USING ERRCODE = 'disk_full'; END $$;
		CREATE TRIGGER full_disk BEFORE INSERT OR UPDATE ON redlatch_locks FOR EACH ROW EXECUTE PROCEDURE full_disk()`)
	_, err := s.Join(t.Context(), "other", claim(long))
	if err == nil || kindOf(t, err) != driver.Unavailable || !strings.Contains(err.Error(), "disk space") {
		t.Errorf("join: %v", err)
	}
	execute(t, address, "DROP TRIGGER full_disk ON redlatch_locks")
	leave(t, s, "n", mine, lease.Held)
}

func TestMissingPrivilegesAreExplained(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	role := nameOf(t, address) // roles are shared by all databases, so the name must be unique
	execute(t, address, "CREATE ROLE "+role+" LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	s := newStore(t, strings.Replace(address, "postgres@", role+"@", 1), Options{})
	_, err := s.Join(t.Context(), "n", claim(long))
	if err == nil || kindOf(t, err) != driver.Denied || !strings.Contains(err.Error(), Schema) {
		t.Fatalf("join: %v, want the SQL that creates the table", err)
	}
	execute(t, address, Schema)
	_, err = s.Join(t.Context(), "n", claim(long))
	if err == nil || kindOf(t, err) != driver.Denied || !strings.Contains(err.Error(), "needs SELECT, INSERT, UPDATE and DELETE") {
		t.Fatalf("join: %v, want the missing privileges", err)
	}
	execute(t, address, "GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks TO "+role)
	mine, next := claim(long), claim(long)
	join(t, s, "n", mine, lease.Held)
	st := join(t, s, "n", next, lease.Waiting)
	leave(t, s, "n", mine, lease.Held)
	awaitGrant(t, s, "n", next, st)
	if err := s.sweep(t.Context()); err != nil {
		t.Error(err)
	}
}

func nameOf(t *testing.T, address string) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(u.Path, "/")
}

func TestFailedLoginIsDenied(t *testing.T) {
	t.Parallel()
	s := newStore(t, strings.Replace(postgres.URL(), "postgres@", "stranger:hunter2@", 1), Options{})
	_, err := s.Join(t.Context(), "n", claim(long))
	if err == nil || kindOf(t, err) != driver.Denied || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("join: %v", err)
	}
}

// With sslmode=prefer, the first attempt fails on a server without TLS, whatever else is wrong.
func TestConnectErrorNamesOnlyItsCause(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"stranger@" + postgres.Addr() + "/postgres?sslmode=prefer":  `role "stranger" does not exist`,
		"postgres@" + postgres.Addr() + "/shpo?sslmode=prefer":      `database "shpo" does not exist`,
		"postgres@" + postgres.Addr() + "/postgres?sslmode=require": "server refused TLS connection",
	} {
		_, err := newStore(t, "postgres://"+address, Options{}).Join(t.Context(), "n", claim(long))
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Count(text, "(127.0.0.1)") != 1 {
			t.Errorf("%s: %v; want only %s", address, err, want)
		}
	}
}

// A read-only session fails with the same SQLSTATE as a standby.
func TestReadOnlyServerIsExplained(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	execute(t, address, Schema)
	s := newStore(t, with(address, "default_transaction_read_only=on"), Options{})
	_, err := s.Join(t.Context(), "n", claim(long))
	if err == nil || kindOf(t, err) != driver.Unavailable || !strings.Contains(err.Error(), "target_session_attrs=read-write") {
		t.Errorf("join: %v", err)
	}
}

func TestRenewalsSurviveExhaustedPool(t *testing.T) {
	t.Parallel()
	app := newPool(t, with(postgres.URL(), "pool_max_conns=1"))
	s, err := New(app, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	mine := claim(long)
	st := join(t, s, t.Name(), mine, lease.Held)
	c, err := app.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Release()
	renew(t, s, testHold{t.Name(), mine, st})
}

func renew(t *testing.T, s *Store, h testHold) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	out := s.Renew(ctx, []driver.Ref{{Name: h.name, Token: h.token(), TTL: 2 * long}})[0]
	if out.Err != nil || out.State != lease.Held || out.Lease <= long {
		t.Fatalf("renewed for %v: %v for %v, error %v", 2*long, out.State, out.Lease, out.Err)
	}
}

// The connection limit prevents the Store from opening its own connections.
func TestRenewalsFallBackToApplicationPool(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	role := nameOf(t, address)
	execute(t, address, Schema+"; CREATE ROLE "+role+" LOGIN CONNECTION LIMIT 1; GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks TO "+role)
	s := newStore(t, with(strings.Replace(address, "postgres@", role+"@", 1), "pool_max_conns=1"), Options{})
	mine := claim(long)
	renew(t, s, testHold{"n", mine, join(t, s, "n", mine, lease.Held)})
}

func TestLockedRowDoesNotDelayOtherRenewals(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	refs := make([]driver.Ref, 3)
	for i := range refs {
		h := testHold{name: t.Name() + string(rune('a'+i)), claim: claim(long)}
		h.st = join(t, s, h.name, h.claim, lease.Held)
		refs[i] = driver.Ref{Name: h.name, Token: h.token(), TTL: 2 * long}
	}
	tx, err := newPool(t, postgres.URL()).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), "SELECT FROM redlatch_locks WHERE name = $1 FOR UPDATE", refs[1].Name); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	renewed := make(chan []driver.Outcome, 1)
	go func() { renewed <- s.Renew(ctx, refs) }()
	for _, i := range []int{0, 2} {
		servertest.Eventually(t, servertest.Patience, "the renewal of an unlocked row", func() bool {
			q, err := s.Inspect(t.Context(), refs[i].Name)
			if err != nil || len(q.Claims) != 1 {
				t.Fatalf("%s has %+v (%v)", refs[i].Name, q.Claims, err)
			}
			return q.Claims[0].Expires.Sub(q.Now) > long
		})
	}
	cancel()
	if out := <-renewed; out[1].Err == nil {
		t.Errorf("the locked row was changed: %v", out[1].State)
	}
	_ = tx.Rollback(t.Context())
}

// The server disconnects a process that stalls with the row locked.
func TestStalledUpdateIsTerminated(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	mine := claim(long)
	h := testHold{t.Name(), mine, join(t, s, t.Name(), mine, lease.Held)}
	stalled := s.db.transact(t.Context(), func(q querier) error {
		if err := q.query(t.Context(), ignore, s.table.Load().lock, target{s.db, s.table.Load(), h.name}.lockArgs(false)...); err != nil {
			return err
		}
		renew(t, s, h)
		return q.query(t.Context(), ignore, "SELECT 1")
	})
	if stalled == nil {
		t.Error("the stalled transaction was not terminated")
	}
}

// A terminated update has no effect, so the Store can retry it.
func TestTerminatedUpdateIsRetried(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	mine, next := claim(long), claim(long)
	h := testHold{t.Name(), mine, join(t, s, t.Name(), mine, lease.Held)}
	attempts := 0
	var st lease.Standing
	_, err := s.update(t.Context(), target{s.db, s.table.Load(), h.name}, shortcut{}, []operation{func(r *record) (_ lease.Standing, err error) {
		if attempts++; attempts <= optimisticAttempts+1 {
			renew(t, s, h) // causes a conflict or, once the row is locked, blocks until the update is terminated
		}
		st, err = r.queue.Join(next, r.now())
		return st, err
	}})
	if err != nil || st.State != lease.Waiting || attempts < optimisticAttempts+2 {
		t.Errorf("after %d attempts: state %v, error %v", attempts, st.State, err)
	}
	leave(t, s, h.name, next, lease.Waiting)
}

// contend has several Stores compete for a lock, and fails if two hold it at the same time.
func contend(t *testing.T, address, name string) {
	t.Helper()
	inside := make(chan struct{}, 1)
	done := make(chan struct{})
	const processes, turns = 4, 8
	for i := range processes {
		s := newStore(t, address, Options{SingleConnection: i%2 == 0})
		go func() {
			defer func() { done <- struct{}{} }()
			for range turns {
				c := claim(long)
				st, err := s.Join(t.Context(), name, c)
				for err == nil && st.State == lease.Waiting {
					st, err = s.Wait(t.Context(), name, c.ID, st.Rev)
				}
				if err != nil || st.State != lease.Held {
					t.Errorf("%v (%v)", st.State, err)
					return
				}
				select {
				case inside <- struct{}{}:
				default:
					t.Error("two clients hold the lock")
				}
				<-inside
				if _, err := s.Leave(t.Context(), name, c.ID, st.Ticket, lease.Seal{}); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	for range processes {
		<-done
	}
}

// The server is killed right after it responds to a session with synchronous_commit off.
func TestLockSurvivesServerCrash(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	s := newStore(t, with(server.URL(), "synchronous_commit=off"), Options{})
	join(t, s, "first", claim(long), lease.Held) // creates the table
	awaitListening(t, s)
	mine, next := claim(long), claim(long)
	h := testHold{"n", mine, join(t, s, "n", mine, lease.Held)}
	waits := join(t, s, "n", next, lease.Waiting)
	server.Kill()
	servertest.Eventually(t, servertest.Patience, "the server's remaining processes to exit", func() bool {
		_, err := s.Inspect(t.Context(), "n")
		return err != nil && kindOf(t, err) == driver.Unavailable
	})
	server.Restart()
	servertest.Eventually(t, servertest.Patience, "the server to respond", func() bool {
		_, err := s.Inspect(t.Context(), "n")
		return err == nil
	})
	renew(t, s, h)
	if st := join(t, s, "n", next, lease.Waiting); st.Ticket != waits.Ticket {
		t.Errorf("the waiter's ticket is %d after the restart, want %d", st.Ticket, waits.Ticket)
	}
	awaitListening(t, s)
	leave(t, s, "n", mine, lease.Held)
	awaitGrant(t, s, "n", next, waits)
}

func TestPgbouncer(t *testing.T) {
	t.Parallel()
	bouncer := postgres.Bouncer(t)
	s := newStore(t, bouncer, Options{})
	servertest.Eventually(t, servertest.Patience, "the Store to detect that notifications do not arrive", func() bool {
		return errors.Is(s.Listening(t.Context()), errNoNotifications)
	})
	contend(t, bouncer, t.Name())
	for range 20 {
		mine := claim(long)
		h := testHold{t.Name() + "/kept", mine, join(t, s, t.Name()+"/kept", mine, lease.Held)}
		renew(t, s, h)
		leave(t, s, h.name, mine, lease.Held)
	}
}

// pgbouncer uses one SQLSTATE for both permanent and temporary errors.
func TestPgbouncerErrorsAreClassified(t *testing.T) {
	t.Parallel()
	bouncer := postgres.Bouncer(t)
	for address, want := range map[string]driver.Kind{
		strings.Replace(bouncer, "/postgres?", "/nowhere?", 1): driver.Refused,
		with(bouncer, "search_path=locks"):                     driver.Refused,
	} {
		if _, err := newStore(t, address, Options{}).Join(t.Context(), "n", claim(long)); err == nil || kindOf(t, err) != want {
			t.Errorf("%s: %v, want kind %v", address, err, want)
		}
	}
	for message, want := range map[string]driver.Kind{
		"SASL authentication failed":                     driver.Denied,
		"password authentication failed":                 driver.Denied,
		"no such user: ann":                              driver.Denied,
		"no such database: shop":                         driver.Refused,
		"no more connections allowed (max_client_conn)":  driver.Unavailable,
		"server login has been failing, try again later": driver.Unavailable,
	} {
		err := (&Store{}).fault(t.Context(), &pgconn.PgError{Code: "08P01", Message: message})
		if kindOf(t, err) != want {
			t.Errorf("%v: kind %v, want %v", err, kindOf(t, err), want)
		}
	}
}

// Behind pgbouncer, another client may already have prepared a statement with the same name.
func TestTableIsCreatedDespitePreparedStatementConflict(t *testing.T) {
	t.Parallel()
	config, err := pgxpool.ParseConfig(newDatabase(t))
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte(schemaLock))
	config.AfterConnect = func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, fmt.Sprintf("PREPARE stmtcache_%x AS SELECT 1", sum[:24]), pgx.QueryExecModeSimpleProtocol)
		return err
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	s, err := New(pool, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	join(t, s, "n", claim(long), lease.Held)
}

// Closing a pool blocks until all of its connections are released.
func TestCloseDoesNotWaitForHungConnection(t *testing.T) {
	t.Parallel()
	s := newStore(t, newDatabase(t), Options{})
	join(t, s, "n", claim(long), lease.Held)
	busy, err := s.conns.Load().private[0].pool.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	busy.Release()
}

func TestEndlessConflictsEndTheCall(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	execute(t, address, Schema+`;
		CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE serialization_failure; END $$;
		CREATE TRIGGER reject BEFORE INSERT ON redlatch_locks FOR EACH ROW EXECUTE PROCEDURE reject()`)
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if _, err := newStore(t, address, Options{}).Join(ctx, "n", claim(long)); state(err) != notSerializable || driver.Outage(err) {
		t.Errorf("error %v (outage: %v), want the server's error", err, driver.Outage(err))
	}
}
