//go:build unix

// Package fenced checks that PostgreSQL and MySQL reject writes from stale holders, using both the
// documented SQL and the guards of package fence.
package fenced

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/fence"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/verify/client"
)

// A write updates a row of the reports table under a fencing token. It returns ErrStale if the
// token is rejected.
type write func(ctx context.Context, db *sql.DB, id, body string, token fence.Token) error

// sqlBlocks returns the SQL blocks under a heading of docs/fencing.md.
func sqlBlocks(heading string, want int) ([]string, error) {
	text, err := os.ReadFile("../../docs/fencing.md")
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		return nil, fmt.Errorf("%q in docs/fencing.md has %d SQL blocks, want %d", heading, len(blocks), want)
	}
	return blocks, nil
}

// page holds the statements for one row of PostgreSQL in docs/fencing.md.
type page struct {
	columns        string // adds the fencing columns
	update, insert string // the two ways to write the row
}

func read() (page, error) {
	blocks, err := sqlBlocks("One row", 3)
	if err != nil {
		return page{}, err
	}
	return page{columns: blocks[0], update: blocks[1], insert: blocks[2]}, nil
}

// replicaQuery returns the query in GuardTx's comment, which checks whether a replica has a fence.
func replicaQuery(t *testing.T) string {
	t.Helper()
	source, err := os.ReadFile("../../fence/sql.go")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`(?m)^//\t(SELECT .*)$`).FindSubmatch(source)
	if match == nil {
		t.Fatal("the comment of GuardTx has no query")
	}
	return string(match[1])
}

// methods returns the documented ways to make a fenced write.
func methods() (map[string]write, error) {
	p, err := read()
	return map[string]write{
		"update":       statement(p.update),
		"insert":       statement(p.insert),
		"transaction":  transaction(sql.LevelDefault),
		"pgx":          pgxTransaction,
		"serializable": transaction(sql.LevelSerializable),
	}, err
}

func statement(text string) write {
	return func(ctx context.Context, db *sql.DB, id, body string, token fence.Token) error {
		res, err := db.ExecContext(ctx, text, body, token.Fence, token.Holder, id)
		if err != nil {
			return err
		}
		if changed, err := res.RowsAffected(); err != nil || changed == 1 {
			return err
		}
		return fence.ErrStale
	}
}

func transaction(level sql.IsolationLevel) write {
	once := func(ctx context.Context, db *sql.DB, id, body string, token fence.Token) error {
		tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()
		if err := fence.GuardTx(ctx, tx, id, token); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE reports SET body = $1, fence = $2, holder = $3 WHERE id = $4", body, token.Fence, token.Holder, id); err != nil {
			return err
		}
		return tx.Commit()
	}
	return func(ctx context.Context, db *sql.DB, id, body string, token fence.Token) error {
		for {
			err := once(ctx, db, id, body, token)
			if pgErr, ok := errors.AsType[*pgconn.PgError](err); !ok || pgErr.Code != "40001" {
				return err
			} // retry serialization failures
		}
	}
}

func pgxTransaction(ctx context.Context, db *sql.DB, id, body string, token fence.Token) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Raw(func(native any) error {
		return pgx.BeginFunc(ctx, native.(*stdlib.Conn).Conn(), func(tx pgx.Tx) error {
			if err := fence.GuardPgxTx(ctx, tx, id, token); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "UPDATE reports SET body = $1, fence = $2, holder = $3 WHERE id = $4", body, token.Fence, token.Holder, id)
			return err
		})
	})
}

// reports creates the reports table, with a row per method, and a trigger that logs every write.
func reports(t *testing.T, server database) (*sql.DB, map[string]write) {
	t.Helper()
	p, err := read()
	if err != nil {
		t.Fatal(err)
	}
	methods, err := methods()
	if err != nil {
		t.Fatal(err)
	}
	server.Query("CREATE TABLE reports (id text PRIMARY KEY, body text NOT NULL)")
	server.Query("INSERT INTO reports VALUES ('update', ''), ('transaction', ''), ('serializable', ''), ('pgx', '')")
	server.Query(p.columns)
	server.Query(fence.Schema + fence.Schema) // the schema is idempotent
	server.Query(`CREATE TABLE log (n serial, id text, fence bigint, holder text, body text);
		CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS $$
			BEGIN INSERT INTO log (id, fence, holder, body) VALUES (new.id, new.fence, new.holder, new.body); RETURN NULL; END $$;
		CREATE TRIGGER log AFTER INSERT OR UPDATE ON reports FOR EACH ROW EXECUTE FUNCTION log()`)
	return open(t, server.url), methods
}

func open(t *testing.T, url string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// eachMethod runs a subtest for each write method on one database.
func eachMethod(t *testing.T, test func(t *testing.T, server database, db *sql.DB, id string, write write)) {
	t.Helper()
	t.Parallel()
	server := newDatabase(t)
	db, methods := reports(t, server)
	for id, write := range methods {
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			test(t, server, db, id, write)
		})
	}
}

func token(n uint64, holder int) fence.Token {
	return fence.Token{Fence: n, Holder: fmt.Sprintf("%016x", holder)}
}

// childConfig configures the holder subprocess that the test pauses.
type childConfig struct{ Redis, Postgres, Method string }

const childEnv = "REDLATCH_FENCED_PART"

func TestMain(m *testing.M) {
	if text, ok := os.LookupEnv(childEnv); ok {
		if err := hold(text); err != nil {
			fmt.Println("error:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(servertest.ForAll(m, func(t testing.TB) {
		postgres = servertest.Postgres(t)
		mysqlServer = servertest.MySQL(t, servertest.MySQLConfig{})
	}))
}

func locker(addr string) (*redlatch.Locker, error) {
	c, err := client.NewUnhurried(addr, "holder")
	if err != nil {
		return nil, err
	}
	return c.Locks, nil
}

// hold acquires the lock and writes twice without checking its lease. The test pauses it between
// the writes.
func hold(text string) error {
	var p childConfig
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return err
	}
	methods, err := methods()
	if err != nil {
		return err
	}
	db, err := sql.Open("pgx", p.Postgres)
	if err != nil {
		return err
	}
	locks, err := locker(p.Redis)
	if err != nil {
		return err
	}
	held, err := client.Lock(context.Background(), locks, p.Method, redlatch.Options{TTL: 3 * time.Second})
	if err != nil {
		return err
	}
	fmt.Println("first", methods[p.Method](context.Background(), db, p.Method, "first", fence.Of(held)))
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}
	err = methods[p.Method](context.Background(), db, p.Method, "late", fence.Of(held))
	fmt.Println("late", errors.Is(err, fence.ErrStale), err)
	return nil
}

func TestPausedHolderWriteIsRejected(t *testing.T) {
	redisServer := servertest.Redis(t, servertest.RedisConfig{})
	eachMethod(t, func(t *testing.T, server database, db *sql.DB, id string, write write) {
		text, err := json.Marshal(childConfig{redisServer.Addr(), server.url, id})
		if err != nil {
			t.Fatal(err)
		}
		group, err := servertest.NewGroup("")
		if err != nil {
			t.Fatal(err)
		}
		defer group.End()
		holder := exec.Command(os.Args[0])
		holder.Env = append(os.Environ(), childEnv+"="+string(text))
		holder.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group.ID()}
		in, err := holder.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := holder.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := holder.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(out)
		if lines.Scan(); lines.Text() != "first <nil>" {
			t.Fatalf("first holder printed %q", lines.Text())
		}
		if err := servertest.Signal(holder.Process, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}

		locks, err := locker(redisServer.Addr())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
		defer cancel()
		err = locks.Do(ctx, id, redlatch.Options{Confirm: true}, func(ctx context.Context, held *redlatch.Held) error {
			if err := write(ctx, db, id, "second", fence.Of(held)); err != nil {
				return err
			}
			fmt.Fprintln(in)
			if err := holder.Process.Signal(syscall.SIGCONT); err != nil {
				return err
			}
			if lines.Scan(); !strings.HasPrefix(lines.Text(), "late true ") {
				t.Errorf("resumed holder printed %q", lines.Text())
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		if err := holder.Wait(); err != nil {
			t.Error(err)
		}
		if got := server.Query("SELECT body FROM log WHERE id = '" + id + "' ORDER BY n"); got != "first\nsecond" {
			t.Errorf("unexpected writes: %q", got)
		}
	})
}

func TestDuplicateFenceAdmitsOneHolder(t *testing.T) {
	eachMethod(t, func(t *testing.T, _ database, db *sql.DB, id string, write write) {
		for i, step := range []struct {
			by   fence.Token
			want error
		}{
			{token(7, 2), nil},
			{token(7, 1), fence.ErrStale},
			{token(7, 3), fence.ErrStale},
			{token(7, 2), nil},
			{token(6, 2), fence.ErrStale},
			{token(8, 1), nil},
			{token(7, 2), fence.ErrStale},
			{token(8, 1), nil},
		} {
			if err := write(t.Context(), db, id, "x", step.by); !errors.Is(err, step.want) {
				t.Errorf("step %d, %v: %v, want %v", i, step.by, err, step.want)
			}
		}
	})
}

func TestStaleErrorReportsLatestToken(t *testing.T) {
	t.Parallel()
	server := newDatabase(t)
	db, _ := reports(t, server)
	late, next := token(3, 1), token(1<<62, 2)
	if err := transaction(sql.LevelDefault)(t.Context(), db, "x", "", next); err != nil {
		t.Fatal(err)
	}
	err := transaction(sql.LevelDefault)(t.Context(), db, "x", "", late)
	if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Got != late || stale.Last != next {
		t.Errorf("err = %v, want a StaleError with both tokens", err)
	}
	// A fence that overflows the column must fail instead of wrapping around.
	if err := transaction(sql.LevelDefault)(t.Context(), db, "x", "", token(1<<63, 1)); err == nil || errors.Is(err, fence.ErrStale) {
		t.Errorf("a fence that is too large: %v", err)
	}
}

// Concurrent writers use adjacent fences, two writers per fence, and sometimes a very old one. The
// log must contain exactly the accepted writes, in fence order.
func TestStoredFenceNeverDecreases(t *testing.T) {
	eachMethod(t, func(t *testing.T, server database, db *sql.DB, id string, write write) {
		const writers, each, oldest = 12, 12, 1
		var now atomic.Uint64
		var refused atomic.Int64
		var accepted sync.Map
		var work sync.WaitGroup
		for w := range writers {
			work.Go(func() {
				for i := range each {
					n := now.Add(1)
					body := strconv.FormatUint(n, 10)
					by := token(1+oldest+n/writers+uint64(w/2%3), w%2)
					if i%4 == 3 {
						by = token(oldest, w)
					}
					switch err := write(t.Context(), db, id, body, by); {
					case err == nil:
						accepted.Store(body, true)
					case errors.Is(err, fence.ErrStale):
						refused.Add(1)
					default:
						t.Errorf("writer %d: %v", w, err)
					}
				}
			})
		}
		work.Wait()
		var last fence.Token
		written := 0
		for line := range strings.Lines(server.Query("SELECT fence, holder, body FROM log WHERE id = '" + id + "' ORDER BY n")) {
			fields := strings.Split(strings.TrimSpace(line), "|")
			n, err := strconv.ParseUint(fields[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			next := fence.Token{Fence: n, Holder: fields[1]}
			if next.Fence < last.Fence || next.Fence == last.Fence && next.Holder != last.Holder {
				t.Errorf("%v overwrote %v", next, last)
			}
			if _, ok := accepted.Load(fields[2]); !ok {
				t.Errorf("write by %v was stored but reported as rejected", next)
			}
			last = next
			written++
		}
		if n := writers*each - int(refused.Load()); written != n || written == 0 || refused.Load() < writers*each/4 {
			t.Errorf("%d writes accepted, %d rejected, %d logged", n, refused.Load(), written)
		}
	})
}

// This test is not parallel because it restarts the shared server.
func TestFenceSurvivesDatabaseCrash(t *testing.T) {
	server := newDatabase(t)
	db, methods := reports(t, server)
	for id, write := range methods {
		if err := write(t.Context(), db, id, "x", token(5, 1)); err != nil {
			t.Fatal(err)
		}
	}
	postgres.Kill()
	postgres.Restart()
	db = open(t, server.url)
	for id, write := range methods {
		if err := write(t.Context(), db, id, "x", token(4, 2)); !errors.Is(err, fence.ErrStale) {
			t.Errorf("%s: stale write = %v, want ErrStale", id, err)
		}
		if err := write(t.Context(), db, id, "x", token(5, 1)); err != nil {
			t.Errorf("%s: write with the current token: %v", id, err)
		}
	}
}

// A holder pauses during its transaction. The next holder waits until the server aborts that
// transaction.
func TestPausedTransactionIsAborted(t *testing.T) {
	t.Parallel()
	server := newDatabase(t)
	db, _ := reports(t, server)
	paused, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = paused.Rollback() }()
	if err := fence.GuardTx(t.Context(), paused, "transaction", token(1, 1)); err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{
		"UPDATE reports SET body = 'paused' WHERE id = 'transaction'",
		"SET LOCAL idle_in_transaction_session_timeout = '1s'", // normally set for the whole database
	} {
		if _, err := paused.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if err := transaction(sql.LevelDefault)(ctx, db, "transaction", "next", token(2, 2)); err != nil {
		t.Errorf("next holder: %v", err)
	}
	if err := paused.Commit(); err == nil {
		t.Error("paused transaction committed")
	}
	if got := server.Query("SELECT body FROM log"); got != "next" {
		t.Errorf("unexpected writes: %q", got)
	}
}

// The first holder releases the lock before it commits. The next holder reads stale data unless it
// uses the guard.
func TestTheNextHolderWaitsForTheCommit(t *testing.T) {
	t.Parallel()
	server := newDatabase(t)
	server.Query("CREATE TABLE invoices (number int PRIMARY KEY)")
	server.Query(fence.Schema)
	db := open(t, server.url)
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, guarded := range []bool{false, true} {
		next := func() (*sql.Tx, error) {
			held, err := locks.Lock(t.Context(), "invoices", redlatch.Options{})
			if err != nil {
				return nil, err
			}
			defer func() { _ = held.Unlock() }() // the bug: unlocks before the commit
			tx, err := db.BeginTx(t.Context(), nil)
			if err == nil && guarded {
				err = fence.GuardTx(t.Context(), tx, "invoices", fence.Of(held))
			}
			if err == nil {
				_, err = tx.ExecContext(t.Context(), "INSERT INTO invoices SELECT coalesce(max(number), 0) + 1 FROM invoices")
			}
			return tx, err
		}
		first, err := next()
		if err != nil {
			t.Fatal(err)
		}
		second := make(chan error, 1)
		go func() {
			tx, err := next()
			if err == nil {
				err = tx.Commit()
			}
			second <- err
		}()
		servertest.Eventually(t, servertest.Patience, "the second transaction to block", func() bool {
			return server.Query("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'") == "1"
		})
		if err := first.Commit(); err != nil {
			t.Error(err)
		}
		err = <-second
		if twice, ok := errors.AsType[*pgconn.PgError](err); guarded && err != nil || !guarded && (!ok || twice.Code != "23505") {
			t.Errorf("guarded = %v: second transaction returned %v", guarded, err)
		}
	}
}

// A lagging replica returns stale data. Once it has the holder's own fence, it also has all earlier
// writes.
func TestReplicaWithFenceHasEarlierWrites(t *testing.T) {
	t.Parallel()
	server := newDatabase(t)
	db, _ := reports(t, server)
	replica := server.replica()
	first, next := token(1, 1), token(2, 2)
	write := transaction(sql.LevelDefault)
	replica.Query("SELECT pg_wal_replay_pause()")
	servertest.Eventually(t, servertest.Patience, "the replica to pause", func() bool {
		return replica.Query("SELECT pg_get_wal_replay_pause_state()") == "paused"
	})
	if err := write(t.Context(), db, "transaction", "first", first); err != nil {
		t.Fatal(err)
	}

	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(fence.GuardTx(t.Context(), tx, "transaction", next), tx.Commit()); err != nil {
		t.Fatal(err)
	}
	replicaDB, arrived := open(t, replica.url), replicaQuery(t)
	query := func() (body string, mine bool) {
		if err := replicaDB.QueryRowContext(t.Context(), arrived, "transaction", next.Fence).Scan(&mine); err != nil {
			t.Fatal(err)
		}
		return replica.Query("SELECT body FROM reports WHERE id = 'transaction'"), mine
	}
	if body, mine := query(); body != "" || mine {
		t.Errorf("paused replica has body %q, fence present = %v", body, mine)
	}
	replica.Query("SELECT pg_wal_replay_resume()")
	servertest.Eventually(t, servertest.Patience, "the replica to have the fence", func() bool { _, mine := query(); return mine })
	if body, _ := query(); body != "first" {
		t.Errorf("replica has the fence but stale body %q", body)
	}
}
