package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// sessionChecks is how often a probe compares sessions. A busy transaction pooler passes one check by chance.
const sessionChecks = 4

var (
	errNoNotifications = errors.New("notifications do not arrive, as with pgbouncer in transaction mode: waiters poll instead")
	errSharedSession   = fmt.Errorf("a pooler shares its sessions, so %w", errNoNotifications)
	errPoolerBypassed  = errors.New("only some connections lead through a pooler, so notifications cannot be checked: waiters poll instead")
)

// probe checks that notifications pass through the pooler to which p leads.
//
// It receives on a connection that runs no statements meanwhile. Even a transaction pooler can deliver
// a notification with a statement's response, or just after it.
func (s *Store) probe(ctx context.Context, p *privatePool) error {
	receivers := p
	if s.o.SingleConnection {
		temporary, err := newPrivatePool(p.pool.Config(), 1, s.onNotification)
		if err != nil {
			return err
		}
		defer temporary.pool.Close()
		receivers = temporary
	}
	return receivers.withConn(ctx, func(receiver *pgx.Conn) error {
		if err := s.checkOwnSession(ctx, receiver); err != nil {
			return err
		}
		return s.checkDelivery(ctx, receiver)
	})
}

// checkOwnSession returns an error if c changes its session, or shares it with the Store's statements.
// LISTEN would outlive c in such a session, and send notifications to the pooler's other clients.
func (s *Store) checkOwnSession(ctx context.Context, c *pgx.Conn) error {
	q := pgxQuerier{conn: c, unprepared: true}
	session, err := sessionOf(ctx, q)
	if err != nil {
		return err
	}
	if isDirect(c, session) {
		return errPoolerBypassed
	}
	for range sessionChecks {
		var other int64
		err := s.retry(ctx, s.db, func(q querier, _ bool) (err error) {
			other, err = sessionOf(ctx, q)
			return err
		})
		if err != nil {
			return err
		}
		current, err := sessionOf(ctx, q)
		if err != nil {
			return err
		}
		if other == session || current != session {
			return errSharedSession
		}
	}
	return nil
}

// checkDelivery sends a notification, and waits until c receives it. Its channel is used only once, so a
// shared session that passed checkOwnSession receives nothing else.
func (s *Store) checkDelivery(ctx context.Context, c *pgx.Conn) error {
	channel := newChannel()
	if err := listenOn(ctx, c, channel); err != nil {
		return err
	}
	err := s.retry(ctx, s.db, func(q querier, _ bool) error {
		return q.query(ctx, ignore, "SELECT pg_notify($1, '')", channel)
	})
	if err != nil {
		return err
	}
	for c.PgConn().CustomData()[otherChannelKey] != channel {
		err := c.PgConn().WaitForNotification(ctx)
		if err != nil && ctx.Err() != nil {
			return errNoNotifications
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reportsSharedSessions reports whether a pooler has made a probe unnecessary. pgbouncer states its mode at
// login from version 1.26.
func reportsSharedSessions(c *pgx.Conn) bool {
	mode := c.PgConn().ParameterStatus("pgbouncer.pool_mode")
	return mode == "transaction" || mode == "statement"
}

// sessionOf returns the ID of the server process that runs a statement of q.
func sessionOf(ctx context.Context, q querier) (int64, error) {
	return collectOne(ctx, q, column[int64], "SELECT pg_backend_pid()")
}

// isDirect reports whether c logged in to the given session. pgbouncer reports a made-up process ID.
func isDirect(c *pgx.Conn, session int64) bool { return session == int64(c.PgConn().PID()) }
