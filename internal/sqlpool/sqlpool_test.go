package sqlpool

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/lease"
)

const (
	shortWait = 100 * time.Millisecond
	forever   = time.Hour
)

// A server is a connector whose logins take a fixed time.
type server struct {
	loginTime time.Duration
	rejection error // the result of each login

	started, inFlight atomic.Int64
	deadline          atomic.Value // of the latest login
}

func (s *server) Connect(ctx context.Context) (sqldriver.Conn, error) {
	deadline, _ := ctx.Deadline()
	s.deadline.Store(deadline)
	s.started.Add(1)
	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	select {
	case <-time.After(s.loginTime):
		return idleConn{}, s.rejection
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (*server) Driver() sqldriver.Driver { return nil }

// An idleConn can only be closed.
type idleConn struct{ sqldriver.Conn }

func (idleConn) Close() error { return nil }

func newPool(t *testing.T, s *server, limit int) *Pool {
	db, tasks := sql.OpenDB(s), batch.NewTasks()
	db.SetMaxOpenConns(limit)
	t.Cleanup(func() {
		tasks.Close()
		_ = db.Close()
	})
	return New(db, tasks)
}

// borrow borrows and returns a connection. It fails the test if that takes longer than wait.
func borrow(t *testing.T, p *Pool, wait time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	start := time.Now()
	conn, err := p.Conn(ctx)
	if took := time.Since(start); took > wait {
		t.Errorf("Conn took %v, want at most %v", took, wait)
	}
	if err != nil {
		return err
	}
	return conn.Close()
}

func TestLoginOutlastsItsCaller(t *testing.T) {
	for _, tt := range []struct {
		limit     int
		loginTime time.Duration
	}{
		{0, 130 * time.Millisecond},
		{0, 4 * time.Second},
		{4, 4 * time.Second},
		{1, 1900 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &server{loginTime: tt.loginTime}
			p := newPool(t, s, tt.limit)
			if err := borrow(t, p, shortWait); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("%+v: the first call returned %v, want a timeout", tt, err)
			}
			time.Sleep(tt.loginTime)
			if err := borrow(t, p, shortWait); err != nil || s.started.Load() != 1 {
				t.Errorf("%+v: the second call returned %v after %d logins, want the first call's connection", tt, err, s.started.Load())
			}
		})
	}
}

func TestLoginOutlastsItsCallerAgainAfterAConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: time.Second}
		p := newPool(t, s, 0)
		for round := range 3 {
			_ = borrow(t, p, shortWait)
			time.Sleep(s.loginTime)
			if idle := p.db.Stats().Idle; idle != 1 {
				t.Fatalf("round %d left %d idle connections, want 1", round, idle)
			}
			p.db.SetMaxIdleConns(0) // closes the connection
			p.db.SetMaxIdleConns(1)
		}
	})
}

func TestPatientCallersLoginIsNotInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t, &server{loginTime: time.Minute}, 1)
		if err := borrow(t, p, forever); err != nil {
			t.Error(err)
		}
	})
}

// Without a deadline, a dialer spends all of its time on a host's first address.
func TestLoginHasADeadlineIfItsCallerDoes(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{shortWait: lease.CallTimeout, time.Minute: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := new(server)
			if err := borrow(t, newPool(t, s, 0), wait); err != nil {
				t.Fatal(err)
			}
			if left := time.Until(s.deadline.Load().(time.Time)); left != want {
				t.Errorf("with a wait of %v, the login had %v, want %v", wait, left, want)
			}
		})
	}
}

func TestHungLoginIsInterrupted(t *testing.T) {
	for limit, want := range map[int]time.Duration{0: lease.CallTimeout, 2: lease.CallTimeout, 1: lease.SwitchTimeout} {
		synctest.Test(t, func(t *testing.T) {
			s := &server{loginTime: forever}
			_ = borrow(t, newPool(t, s, limit), shortWait)
			synctest.Sleep(want - shortWait)
			if s.inFlight.Load() != 0 {
				t.Errorf("with a limit of %d connections, the login continues after %v", limit, want)
			}
		})
	}
}

func TestOutageLeavesOneLoginInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 50
		s := &server{loginTime: forever}
		p := newPool(t, s, 0)
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() { _ = borrow(t, p, shortWait) })
		}
		calls.Wait()
		if inFlight := s.inFlight.Load(); inFlight != 1 {
			t.Errorf("%d logins outlast their callers, want 1", inFlight)
		}
		time.Sleep(time.Minute)
		if started := s.started.Load(); started != callers {
			t.Errorf("%d calls started %d logins, want one each", callers, started)
		}
	})
}

func TestRejectedLoginIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: time.Second, rejection: errors.New("wrong password")}
		p := newPool(t, s, 0)
		_ = borrow(t, p, shortWait)
		time.Sleep(time.Minute)
		if err := borrow(t, p, forever); !errors.Is(err, s.rejection) {
			t.Errorf("a patient call returned %v, want the rejection", err)
		}
		time.Sleep(time.Minute)
		if started := s.started.Load(); started != 2 {
			t.Errorf("two calls started %d logins", started)
		}
	})
}

func TestEndedContextStartsNoLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: time.Second}
		err := borrow(t, newPool(t, s, 0), 0)
		synctest.Wait()
		if err == nil || s.started.Load() != 0 {
			t.Errorf("Conn returned %v after %d logins, want an error and none", err, s.started.Load())
		}
	})
}

func TestCloseInterruptsTheLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: forever}
		p := newPool(t, s, 0)
		result := make(chan error, 1)
		go func() { result <- borrow(t, p, forever) }()
		synctest.Wait()
		start := time.Now()
		p.tasks.Close()
		if took := time.Since(start); took != 0 || s.inFlight.Load() != 0 {
			t.Errorf("Close took %v, and left %d logins in flight", took, s.inFlight.Load())
		}
		if err := <-result; !driver.Closed(err) {
			t.Errorf("Conn = %v, want the error of a closed store", err)
		}
	})
}

// A store deletes its expired rows after it has canceled its tasks.
func TestClosingStoreCanConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t, &server{}, 0)
		p.tasks.Cancel()
		if err := borrow(t, p, shortWait); err != nil {
			t.Error(err)
		}
	})
}

func TestUsageOmitsTheLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t, &server{loginTime: time.Second}, 1)
		_ = borrow(t, p, shortWait)
		if used, limit := p.Usage(); used != 0 || limit != 1 {
			t.Errorf("during the login, Usage = %d, %d; want 0, 1", used, limit)
		}
		conn, err := p.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if used, limit := p.Usage(); used != 1 || limit != 1 {
			t.Errorf("with a borrowed connection, Usage = %d, %d; want 1, 1", used, limit)
		}
	})
}

func TestLoginIsRecentForTwiceItsDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: time.Second}
		p := newPool(t, s, 0)
		if err := borrow(t, p, forever); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2*s.loginTime - time.Millisecond)
		if !p.HasJustLoggedIn() {
			t.Error("the login is no longer recent")
		}
		time.Sleep(time.Millisecond)
		if p.HasJustLoggedIn() {
			t.Error("the login is still recent")
		}
	})
}

func TestSlowLoginIsNeverRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t, &server{loginTime: maxRecentLogin}, 0)
		conn, err := p.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if p.HasJustLoggedIn() {
			t.Error("the login is recent")
		}
	})
}

func TestRefillLogsInOnlyIfNoConnectionIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{loginTime: time.Second}
		p := newPool(t, s, 0)
		for range 2 {
			p.Refill()
			time.Sleep(2 * s.loginTime)
			if idle := p.db.Stats().Idle; idle != 1 || s.started.Load() != 1 {
				t.Errorf("%d connections are idle after %d logins, want one of each", idle, s.started.Load())
			}
		}
	})
}
