package mysqlstore

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/engine"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/servertimeout"
	"github.com/redlatch/redlatch/internal/sqlpool"
)

// Options configures a Store. The zero value is the default.
type Options struct {
	// Table is the name of the table, in the database that the DB's connections select. It has 1 to
	// 64 ASCII letters, digits and underscores. The default is redlatch_locks.
	Table string

	// NoCreate makes every call fail with [ErrNoTable] until an operator has run [Schema].
	NoCreate bool

	// Poll is the longest time between two polls for a name that has waiters. The default is 125 ms.
	// Polls are more frequent just after the queue has moved.
	Poll time.Duration
}

// Store is a [driver.Store] in a MySQL or MariaDB database. Clients exclude each other if they use
// the same table. A Store keeps using its first table even if a connection selects another database.
type Store struct {
	*engineStore

	backend *backend
}

type engineStore = engine.Store // embedded without exporting a field

var _ driver.Store = (*Store)(nil)

var _ engine.Reserver = (*backend)(nil)

// backend is the engine.Backend of a Store.
type backend struct {
	db           *sql.DB
	pool         *sqlpool.Pool // lends the connections of db
	o            Options
	tasks        *batch.Tasks
	groupLimits  batch.Limits
	sweepTimeout time.Duration // of one step

	table   atomic.Pointer[table] // nil until found
	lookups *batch.Batcher[bool, struct{}, *table]

	onWarning func(message string) // may be nil

	unusable atomic.Bool // see withUsableConn
	pruning  atomic.Bool

	serverTimeout servertimeout.Latest
}

// New returns a Store in db's database. It does not connect. Set db's connection limit first.
func New(db *sql.DB, o Options) (*Store, error) {
	if db == nil {
		return nil, errors.New("mysqlstore: the DB is nil")
	}
	return open(db, o, batch.LimitsFor(db.Stats().MaxOpenConnections))
}

func open(db *sql.DB, o Options, groupLimits batch.Limits) (*Store, error) {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
	const maxIdentifier = 64
	o.Table = cmp.Or(o.Table, defaultTable)
	if len(o.Table) > maxIdentifier || strings.Trim(o.Table, letters) != "" {
		return nil, fmt.Errorf("mysqlstore: invalid table name %q: use up to %d ASCII letters, digits and underscores", o.Table, maxIdentifier)
	}
	b := &backend{db: db, o: o, tasks: batch.NewTasks(), groupLimits: groupLimits, sweepTimeout: sweepStepTimeout}
	b.pool = sqlpool.New(db, b.tasks)
	b.lookups = batch.NewCoalescer(b.tasks, batch.Options{Service: "MySQL", Stall: pingTimeout / 2}, b.lookUp)
	s, err := engine.New(b, engine.Options{
		Poll:     o.Poll,
		MaxCalls: db.Stats().MaxOpenConnections,
		SlowWrite: "the server responds, but a write to " + o.Table + " did not finish; " +
			"if mysqldump has locked the table, dump with --single-transaction",
	})
	if err != nil {
		return nil, fmt.Errorf("mysqlstore: %w", err)
	}
	return &Store{engineStore: s, backend: b}, nil
}

// PoolUsage lets the engine name an exhausted pool in its errors.
func (b *backend) PoolUsage() (used, limit int) { return b.pool.Usage() }

// Close stops the Store's goroutines. If the Store has written rows since it last deleted expired
// ones, it does that first. The DB stays open, and claims remain until they are released or expire.
func (s *Store) Close() error {
	defer s.backend.tasks.Close()
	return s.engineStore.Close()
}
