//go:build unix

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/mysqlstore"
)

const getLock = "GET_LOCK" // has no lease: it ends with its connection

// Libraries that wait come first.
var mysqlLibraries = []library{
	{ours, openMySQLStore, true},
	{getLock, openGetLock, true},
	{bareSQL, openBareMySQL, false},
}

// inMySQL measures a load on a new server.
func inMySQL(clients int, workload load, libs []library, about ...metric) scenario {
	return scenario{columns: append(about, roundTrips, waitP50, waitP99, fairness, failed), base: getLock, open: func(s server) ([]contender, error) {
		return s.withMySQL().contenders(libs, clients, workload, func(l load, d time.Duration) (figures, error) {
			before := mysqlRequests.Load()
			result, err := l.run(d)
			if err != nil {
				return nil, err
			}
			f := result.figures()
			if n := result.all(); n > 0 {
				f[roundTrips] = float64(mysqlRequests.Load()-before) / float64(n)
			}
			return f, result.err()
		})
	}}
}

// handoffInMySQL measures the handoff between two processes that alternate.
func handoffInMySQL() scenario {
	return scenario{columns: []metric{idleP50, idleP99, failed}, base: getLock, open: func(s server) (all []contender, err error) {
		s = s.withMySQL()
		for _, lib := range mysqlLibraries[:2] {
			children := make([]*child, 2)
			for i := range children {
				if children[i], err = startChild(childConfig{Library: lib.name, Addr: s.addr, MySQL: true}); err != nil {
					return nil, err
				}
				s.atEnd(children[i].end)
			}
			all = append(all, contender{lib.name, func(d time.Duration) (figures, error) {
				holds, err := runRound[[]timedHold](children, 3*d)
				if err != nil {
					return nil, err
				}
				result, err := mergeHolds(holds)
				if err != nil {
					return nil, err
				}
				return result.figures(), nil
			}})
		}
		return all, nil
	}}
}

// idleInMySQL measures the queries of one client that has waited for several round durations, and
// the handoff to it.
func idleInMySQL() scenario {
	return scenario{columns: []metric{queryRate, idleP50, failed}, base: ours, maxRounds: 5, open: func(s server) ([]contender, error) {
		return s.withMySQL().contenders(mysqlLibraries[:2], 2, load{}, func(l load, d time.Duration) (figures, error) {
			return idleWait(l.lockers[0], l.lockers[1], 4*d)
		})
	}}
}

// idleWait lets waiter settle for d, and then counts its queries for at least as long.
func idleWait(holder, waiter locker, d time.Duration) (figures, error) {
	unlock, err := holder.Lock(context.Background(), "held")
	if err != nil {
		return figures{failed: 1}, err
	}
	var acquired time.Time
	ended := make(chan error, 1)
	go func() {
		unlock, err := waiter.Lock(context.Background(), "held")
		if acquired = time.Now(); err == nil {
			err = unlock()
		}
		ended <- err
	}()
	<-time.After(d)
	before, began := mysqlRequests.Load(), time.Now()
	<-time.After(d + mathrand.N(d/4)) // the release falls anywhere between two polls
	queries, released := mysqlRequests.Load()-before, time.Now()
	if err := errors.Join(unlock(), <-ended); err != nil {
		return figures{failed: 1}, err
	}
	return figures{queryRate: float64(queries) / released.Sub(began).Seconds(), idleP50: float64(acquired.Sub(released)), failed: 0}, nil
}

// withMySQL starts a MySQL server for the duration of the scenario, and returns s with its address.
func (s server) withMySQL() server {
	s.addr = s.startSQL(startMySQL, 0).addr
	return s
}

// mysqlRequests counts the requests that all clients have sent to MySQL, including pings and
// prepares.
var mysqlRequests atomic.Int64

type countingConn struct{ *net.TCPConn }

func (c countingConn) Write(request []byte) (int, error) {
	mysqlRequests.Add(1)
	return c.TCPConn.Write(request)
}

// connectMySQL returns a pool in which a statement with parameters takes one round trip.
func connectMySQL(addr string) (*sql.DB, error) {
	config := mysql.NewConfig()
	config.User, config.Addr, config.DBName, config.InterpolateParams = "root", addr, "test", true
	config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return countingConn{conn.(*net.TCPConn)}, nil
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(16)
	db.SetMaxIdleConns(16)
	return db, nil
}

func openMySQLStore(addr string) (locker, error) {
	db, err := connectMySQL(addr)
	if err != nil {
		return nil, err
	}
	store, err := mysqlstore.New(db, mysqlstore.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, redlatch.Options{}, db)
}

// getLockLocker uses one connection per lock, because a named lock belongs to its session.
type getLockLocker struct{ db *sql.DB }

func openGetLock(addr string) (locker, error) {
	db, err := connectMySQL(addr)
	return getLockLocker{db}, err
}

func (l getLockLocker) Lock(ctx context.Context, name string) (func() error, error) {
	conn, err := l.db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	var held bool
	if err := conn.QueryRowContext(ctx, "SELECT GET_LOCK(?, 3600)", name).Scan(&held); err != nil || !held {
		_ = conn.Close()
		return nil, fmt.Errorf("GET_LOCK: %v, %w", held, err)
	}
	return func() error {
		defer conn.Close()
		err := conn.QueryRowContext(context.Background(), "SELECT RELEASE_LOCK(?)", name).Scan(&held)
		return released(held, err)
	}, nil
}

func (l getLockLocker) Close() { _ = l.db.Close() }

// bareMySQLLocker is a minimal lock in a row. It neither waits nor takes over an expired lease.
type bareMySQLLocker struct {
	db             *sql.DB
	insert, delete *sql.Stmt
}

func openBareMySQL(addr string) (locker, error) {
	db, err := connectMySQL(addr)
	if err != nil {
		return nil, err
	}
	_, err = db.Exec("CREATE TABLE IF NOT EXISTS bare (name VARBINARY(200) PRIMARY KEY, token VARBINARY(32), expires DATETIME(6))")
	insert, err2 := db.Prepare("INSERT INTO bare VALUES (?, ?, UTC_TIMESTAMP(6) + INTERVAL 30 SECOND)")
	remove, err3 := db.Prepare("DELETE FROM bare WHERE name = ? AND token = ?")
	return bareMySQLLocker{db, insert, remove}, errors.Join(err, err2, err3)
}

func (l bareMySQLLocker) Lock(ctx context.Context, name string) (func() error, error) {
	token := rand.Text()
	if _, err := l.insert.ExecContext(ctx, name, token); err != nil {
		return nil, err
	}
	return func() error {
		result, err := l.delete.Exec(name, token)
		if err != nil {
			return err
		}
		n, err := result.RowsAffected()
		return released(n == 1, err)
	}, nil
}

func (l bareMySQLLocker) Close() { _ = l.db.Close() }
