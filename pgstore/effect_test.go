package pgstore

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A scriptedDB lets a test replace the statements outside transactions. run sends the statement.
type scriptedDB struct {
	database

	intercept func(statement string, run func() error) error
}

func (d *scriptedDB) query(ctx context.Context, row func(scan) error, statement string, args ...any) error {
	return d.intercept(statement, func() error { return d.database.query(ctx, row, statement, args...) })
}

func TestFailedJoinReportsWhetherItHadNoEffect(t *testing.T) {
	t.Parallel()
	url := newSchema(t)
	other := newStore(t, url, Options{})
	type write = func(name string, run func() error) error
	rejected := func(name string, run func() error) error {
		if _, err := other.Join(t.Context(), name, claim(long)); err != nil { // changes the row
			return err
		}
		return run()
	}
	lost := func(_ string, run func() error) error { return errors.Join(run(), errConnLost) }
	for name, tt := range map[string]struct {
		writes   []write // every statement after them fails
		noEffect bool
	}{
		"a failed read":                     {nil, true},
		"a rejected write":                  {[]write{rejected}, true},
		"a lost response":                   {[]write{lost}, false},
		"a rejected write, then a lost one": {[]write{rejected, lost}, false},
		"a lost write, then a rejected one": {[]write{lost, rejected}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, url, Options{})
			s.sweeper.interval = never
			acquire(t, other, name)
			join(t, s, name, claim(long), lease.Waiting) // marks the name as contended
			table, err := s.findTable(t.Context(), createIfMissing)
			if err != nil {
				t.Fatal(err)
			}
			writes := tt.writes
			s.db = &scriptedDB{s.db, func(statement string, run func() error) error {
				if len(writes) == 0 {
					return io.EOF
				}
				if statement == table.read.one {
					return run()
				}
				write := writes[0]
				writes = writes[1:]
				return write(name, run)
			}}
			if st, err := s.Join(t.Context(), name, claim(long)); err == nil || st.NoEffect != tt.noEffect {
				t.Errorf("Join = %v with NoEffect %t", err, st.NoEffect)
			}
		})
	}
}

func TestJoinOnARefusedConnectionHasNoEffect(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	config := newPool(t, newSchema(t)).Config()
	config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if down.Load() {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	s := storeOn(t, pool, Options{})
	s.sweeper.interval = never
	acquire(t, s, "warm")
	down.Store(true)
	pool.Reset()
	if st, err := s.Join(t.Context(), "free", claim(long)); err == nil || !st.NoEffect {
		t.Errorf("Join = %v with NoEffect %t", err, st.NoEffect)
	}
}

// The update continues for the other caller, and reads the row only after the first has given up.
func TestJoinThatReportsNoEffectLeavesItsUpdate(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	s.sweeper.interval, s.writer = never, s.newWriter(long)
	acquire(t, s, "n")
	join(t, s, "n", claim(long), lease.Waiting)
	table, err := s.findTable(t.Context(), createIfMissing)
	if err != nil {
		t.Fatal(err)
	}
	reading, proceed := make(chan struct{}), make(chan struct{})
	s.db = &scriptedDB{s.db, func(statement string, run func() error) error {
		if statement == table.read.one {
			reading <- struct{}{}
			<-proceed
		}
		return run()
	}}
	start := func(ctx context.Context) <-chan lease.Standing {
		result := make(chan lease.Standing, 1)
		go func() {
			st, _ := s.Join(ctx, "n", claim(long))
			result <- st
		}()
		return result
	}
	start(t.Context())
	<-reading
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	canceled := start(ctx)
	servertest.Eventually(t, servertest.Patience, "a call to queue", func() bool { return s.writer.Pending() == 1 })
	patient := start(t.Context())
	servertest.Eventually(t, servertest.Patience, "both calls to queue", func() bool { return s.writer.Pending() == 2 })
	proceed <- struct{}{}
	<-reading
	cancel()
	noEffect := (<-canceled).NoEffect
	proceed <- struct{}{}
	if st := <-patient; !noEffect || st.State != lease.Waiting || st.Ahead != 3 {
		t.Errorf("NoEffect is %t, and the next claim is %v behind %d", noEffect, st.State, st.Ahead)
	}
}
