package checkup

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/mysqlstore"
	"github.com/redlatch/redlatch/pgstore"
	"github.com/redlatch/redlatch/zkstore"
)

const (
	// addressProbes is the number of connections that Address opens. It misses a second server that
	// gets half of all connections once in a thousand runs.
	addressProbes = 11

	// addressTime limits the check on a slow network, where it opens fewer connections.
	addressTime = trialTTL / 2
)

// errUninitialized means that a connection leads to a primary that has never stored a lock.
var errUninitialized = errors.New("the store has not been used yet")

// addressFacts holds the results of requesting one test lock through new connections.
type addressFacts struct {
	granted, refused, uninitialized int
	err                             error // of the latest request without such a result
}

// Address checks that new connections lead to one primary, which a load balancer or a host name need
// not ensure. Each connection requests the same test lock. A read would not do, because a lagging
// replica does not see the lock either.
//
// A store from open must not create a table. It must use one connection: with two, a balancer that
// alternates between two servers could send every request for the lock to the same one.
func Address(ctx context.Context, open func() (*opener.Conn, error)) Finding {
	return named("address", checkAddress(gatherAddress(ctx, open)))
}

func checkAddress(f addressFacts) Finding {
	switch {
	case f.granted > 1, f.granted == 1 && f.uninitialized > 0:
		return fail("make the load balancer, Service or host name lead to one primary",
			"a new connection does not see the test lock: the address leads to several servers, so a lock can have two holders")
	case f.err != nil:
		reason, _, _ := strings.Cut(f.err.Error(), "\n")
		return unknown("", "cannot tell whether all connections lead to one server: %s", reason)
	case f.granted == 0:
		return finding(OK, "run doctor again after the first job", "%v, so connections cannot be compared", errUninitialized)
	}
	return ok("%d new connections see the test lock", f.refused)
}

// gatherAddress has at most two connections open: that of the lock's holder, and the latest.
func gatherAddress(ctx context.Context, open func() (*opener.Conn, error)) (f addressFacts) {
	name, began := "doctor/"+rand.Text(), time.Now()
	var holder *addressProbe
	for n := range addressProbes {
		compared := n > 1
		if compared && time.Since(began) > addressTime {
			break
		}
		conn, err := open()
		if err != nil {
			f.err = err
			break
		}
		p := &addressProbe{conn: conn, name: name, id: lease.NewID()}
		granted, err := p.acquire(ctx)
		if granted && holder == nil {
			holder, f.granted = p, 1
			f.uninitialized = 0 // the first job may have created the table since those requests
			defer p.close(ctx)
			continue
		}
		if granted {
			err = holder.confirm(ctx)
		}
		p.close(ctx)
		switch {
		case errors.Is(err, errUninitialized):
			f.uninitialized++
		case err != nil:
			f.err = err
		case granted:
			f.granted++
		default:
			f.refused++
		}
		if fault, ok := errors.AsType[*driver.Fault](err); ok && fault.Kind == driver.Denied {
			break // further failed logins could lock the account
		}
	}
	return f
}

// An addressProbe requests the test lock through its own connection.
type addressProbe struct {
	conn     *opener.Conn
	name, id string
	granted  bool
}

func (p *addressProbe) acquire(ctx context.Context) (granted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	claim := lease.Claim{ID: p.id, TTL: trialTTL, NoWait: true, Owner: trialOwner}
	if store, ok := p.conn.Store.(*zkstore.Store); ok { // a lock would create the root node
		status, err := store.Status(ctx)
		if err != nil || !status.Initialized {
			return false, cmp.Or(err, errUninitialized)
		}
		claim.TTL = min(claim.TTL, status.MaxTTL)
	}
	st, err := p.conn.Store.Join(ctx, p.name, claim)
	lacksTable := errors.Is(err, pgstore.ErrNoTable) || errors.Is(err, mysqlstore.ErrNoTable)
	if lacksTable && isEmptyPrimary(ctx, p.conn.Client) {
		return false, errUninitialized
	}
	p.granted = err == nil && st.State == lease.Held
	return p.granted, err
}

// isEmptyPrimary reports whether a database is writable and has no lock table. It uses one statement,
// because a pooler may send the next to another server.
func isEmptyPrimary(ctx context.Context, client any) (empty bool) {
	switch db := client.(type) { // after an error, empty remains false
	case *pgxpool.Pool:
		_ = db.QueryRow(ctx, "SELECT NOT pg_is_in_recovery() AND to_regclass('redlatch_locks') IS NULL").Scan(&empty)
	case *sql.DB:
		_ = db.QueryRowContext(ctx, `SELECT @@read_only IN (0, 'OFF') AND COUNT(*) = 0 FROM information_schema.tables
			WHERE table_schema = DATABASE() AND table_name = 'redlatch_locks'`).Scan(&empty)
	}
	return empty
}

// confirm returns an error unless the probe still holds the lock. A lock that has expired or was
// evicted does not prove a second server.
func (p *addressProbe) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	q, err := p.conn.Store.Inspect(ctx, p.name)
	if err == nil && !slices.ContainsFunc(q.Holders(), func(e lease.Entry) bool { return e.ID == p.id }) {
		return errors.New("the test lock has disappeared")
	}
	return err
}

// close ignores errors, because the test lock soon expires.
func (p *addressProbe) close(ctx context.Context) {
	if p.granted {
		ctx, cancel := context.WithTimeout(ctx, reachTimeout)
		defer cancel()
		_, _ = p.conn.Store.Leave(ctx, p.name, p.id, 0, lease.Seal{})
	}
	_ = p.conn.Close()
}
