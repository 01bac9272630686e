package pgstore

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// A notification is lost while the listener reconnects, and the next periodic poll is backupPoll away.
func TestWaitersPollWhenListeningStopsOrResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(Store)
		s.listener.attempted = make(chan struct{})
		polls := make(chan string, 2)
		names := []string{"a", "b"}
		for _, name := range names {
			go func() {
				_, _ = s.waiting.Wait(t.Context(), name, lease.NewID(), 0, func(context.Context) (lease.Standing, time.Duration, error) {
					polls <- name
					return lease.Standing{}, backupPoll, nil
				})
			}()
			<-polls
		}
		for _, status := range []error{nil, errConnLost, nil} {
			s.setListening(status)
			synctest.Wait()
			if len(polls) != len(names) {
				t.Fatalf("%d of %d waiters polled when the listener's status became %v", len(polls), len(names), status)
			}
			for range names {
				<-polls
			}
		}
	})
}

// The server is real, but the clock is virtual. It stands still while a socket is being read.
func TestListeningResetsTheBackoff(t *testing.T) {
	t.Parallel()
	config, err := pgxpool.ParseConfig(postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		outageEnd := time.Now().Add(10 * pingInterval)
		sockets := make(chan net.Conn, 2) // of the first subscription and the second
		config.BeforeConnect = func(context.Context, *pgx.ConnConfig) error {
			if time.Now().Before(outageEnd) {
				return errors.New("connection refused")
			}
			return nil
		}
		config.AfterConnect = func(_ context.Context, c *pgx.Conn) error {
			sockets <- c.PgConn().Conn()
			return nil
		}
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		s := storeOn(t, pool, Options{SingleConnection: true})
		if s.Listening(t.Context()) == nil {
			t.Fatal("the Store is listening during the outage")
		}

		// Only a waiter is notified when the listener's status changes.
		ctx, stopWaiting := context.WithCancel(t.Context())
		defer stopWaiting()
		_, _ = s.waiting.Wait(ctx, "a", lease.NewID(), 0, func(context.Context) (lease.Standing, time.Duration, error) {
			if s.listener.status() == nil {
				stopWaiting()
			}
			return lease.Standing{}, never, nil
		})

		lost := time.Now()
		_ = (<-sockets).Close()
		<-sockets
		if delay := time.Since(lost); delay != listenBackoff {
			t.Errorf("the Store connected again after %v, want %v", delay, listenBackoff)
		}
	})
}

func TestWaiterWithoutNotificationsPacesItsPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{o: Options{Poll: defaultPoll}}
		s.listener.attempted = make(chan struct{})
		s.setListening(errNoNotifications)
		w := s.newWaiter("n", lease.NewID())
		var next result
		next.Ahead = 1
		if delay := w.delayAfter(next); delay > 5*time.Millisecond {
			t.Errorf("the first waiter's first interval is %v", delay)
		}
		longHold, sealed := next, next
		longHold.sinceGrant = 2 * time.Second
		sealed.Seal.For = time.Minute
		for _, res := range []result{longHold, sealed} {
			if delay := s.newWaiter("n", lease.NewID()).delayAfter(res); delay != defaultPoll {
				t.Errorf("the first interval of a new wait behind %+v is %v", res, delay)
			}
		}
		time.Sleep(2 * time.Second)
		if delay := w.delayAfter(next); delay != defaultPoll {
			t.Errorf("during a long hold, the interval is %v", delay)
		}
		s.setListening(nil)
		if delay := w.delayAfter(next); delay != backupPoll {
			t.Errorf("with notifications, the interval is %v", delay)
		}
	})
}

func TestWaiterPollsLessOftenForEachTurnAhead(t *testing.T) {
	const holdAge = 160 * time.Millisecond
	first := waitlist.NewPacer(defaultPoll).WhileStalled(holdAge)
	resultWaiter := func() lease.Claim {
		c := claim(long)
		c.OnSeal = lease.SealFail
		return c
	}
	for _, tt := range []struct {
		name  string
		ahead []lease.Claim
		want  time.Duration
	}{
		{"first", nil, first},
		{"third", []lease.Claim{claim(long), claim(long)}, 3 * first},
		{"behind readers, who share a turn", []lease.Claim{reader(), reader(), reader()}, first},
		{"behind waiters for one result", []lease.Claim{resultWaiter(), resultWaiter(), resultWaiter()}, first},
		{"far back", claims(20), defaultPoll},
	} {
		var q lease.Queue
		start := time.Now()
		for _, c := range append(claims(1), tt.ahead...) {
			if _, err := q.Join(c, start); err != nil {
				t.Fatal(err)
			}
		}
		c := claim(long)
		st, err := q.Join(c, start.Add(holdAge))
		if err != nil {
			t.Fatal(err)
		}
		res := result{pace: paceOf(&q)}
		res.Standing = st
		synctest.Test(t, func(t *testing.T) {
			s := &Store{o: Options{Poll: defaultPoll}}
			if delay := s.newWaiter("n", c.ID).pacedDelay(res); delay != tt.want {
				t.Errorf("%s: the interval is %v, want %v", tt.name, delay, tt.want)
			}
		})
	}
}

func claims(n int) []lease.Claim {
	all := make([]lease.Claim, n)
	for i := range all {
		all[i] = claim(long)
	}
	return all
}
