package zkstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A session is one ZooKeeper session and the client that carries it across reconnects. When it
// ends, the Store starts a new client, so nothing learned in one session applies to the next.
type session struct {
	store    *Store
	o        Options
	id       string // names the session's ephemeral nodes and binds claims to it
	previous string // ID of the session that this one replaces, if any
	conn     *zk.Conn
	ctx      context.Context // done when the session ends
	end      context.CancelFunc

	dialer  dialer
	trust   trustTracker
	clock   serverClock
	peers   peerSet
	cache   nodeCache
	sweeper *sweeper

	password     atomic.Pointer[string] // the last one loaded; the pointer changes only with the value
	sentPassword atomic.Pointer[string] // the last one sent to a server
	registered   atomic.Bool
	clockDenied  atomic.Bool // the user may read, but may not write to sample the clock

	authCall, registerCall, heartbeatCall, clockCall sharedCall
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// startSession returns a session that connects in the background.
func startSession(store *Store, previous string) (*session, error) {
	s := &session{store: store, o: store.o, id: lease.NewID(), previous: previous}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.dialer.sess, s.trust.tick, s.sweeper = s, s.o.Tick, newSweeper(s)
	var err error
	s.conn, _, err = zk.Connect(store.servers, s.o.Session,
		zk.WithHostProvider(&s.dialer), zk.WithDialer(s.dialer.dial), zk.WithLogger(discardLogger{}), zk.WithLogInfo(false))
	if err != nil {
		s.end()
		return nil, err
	}
	go s.keepAlive()
	context.AfterFunc(s.ctx, s.close)
	return s, nil
}

// close ends the session and waits briefly for the servers to acknowledge that.
func (s *session) close() {
	s.end()
	s.store.dropSession(s)
	s.conn.Close()
}

// keepAlive sends a request every half tick, and ends the session after a session timeout without
// contact. The client would retry forever, but servers that have lost their data reject a client
// that has seen newer transactions.
func (s *session) keepAlive() {
	for elapsed.Pause(s.ctx, s.o.Tick/2) {
		if s.ping() != nil && s.trust.abandonIfStale(elapsed.Now()) {
			s.end()
		}
	}
}

func (s *session) ping() error {
	if err := s.authenticate(); err != nil {
		return err
	}
	sent := elapsed.Now()
	if _, _, err := s.conn.Exists(s.o.Root); err != nil && !errors.Is(err, zk.ErrNoAuth) {
		return err
	}
	s.trust.pinged(roundTrip{sent, elapsed.Now()})
	return nil
}

// loadCredentials updates the password and returns the TLS configuration.
func (s *session) loadCredentials() (*tls.Config, error) {
	password, config, err := s.o.credentials()
	if err != nil {
		return nil, err
	}
	if old := s.password.Load(); old == nil || *old != password {
		s.password.CompareAndSwap(old, &password)
	}
	return config, nil
}

// authenticate sends the password if it is new. The client resends it after each reconnect.
func (s *session) authenticate() error {
	if s.password.Load() == nil {
		if _, err := s.loadCredentials(); err != nil {
			return err
		}
	}
	done := func() bool { return s.o.User == "" || s.sentPassword.Load() == s.password.Load() }
	return s.authCall.until(done, func() error {
		password := s.password.Load()
		if err := s.conn.AddAuth("digest", []byte(s.o.User+":"+*password)); err != nil {
			return err
		}
		s.sentPassword.Store(password)
		return nil
	})
}

// maxTTL returns the longest lease that the session can cover. It is valid after any response.
func (s *session) maxTTL() time.Duration {
	return max(0, min(s.o.Session, s.trust.sessionTimeout())-2*s.o.Tick)
}

// ephemeral returns the path of a session's node in dir.
func (s *session) ephemeral(dir, id string) string { return s.o.Root + dir + "/" + id }

// register creates the session's ephemeral nodes, once. Read-only operations do not need them.
func (s *session) register() error {
	return s.registerCall.until(s.registered.Load, func() error {
		err := s.createEphemerals()
		if errors.Is(err, zk.ErrNoNode) {
			err = s.createDirs()
			if err == nil {
				err = s.createEphemerals()
			}
		}
		if err != nil && !errors.Is(err, zk.ErrNodeExists) { // they exist if a response was lost
			return err
		}
		if s.previous != "" {
			// After an outage, the servers keep an abandoned session for another timeout. Free its
			// locks now. If this fails, they are freed when it expires.
			_ = s.conn.Delete(s.ephemeral(aliveDir, s.previous), -1)
		}
		s.registered.Store(true)
		go s.receive()
		s.sweeper.start()
		return nil
	})
}

func (s *session) createEphemerals() error {
	host, _ := os.Hostname()
	owner := fmt.Appendf(nil, "%s pid %d", host, os.Getpid()) // for operators only
	responses, err := s.conn.Multi(
		&zk.CreateRequest{Path: s.ephemeral(aliveDir, s.id), Data: owner, Acl: s.acl(), Flags: zk.FlagEphemeral},
		&zk.CreateRequest{Path: s.ephemeral(beatDir, s.id), Acl: s.acl(), Flags: zk.FlagEphemeral},
		&zk.CreateRequest{Path: s.ephemeral(wakeDir, s.id), Acl: s.acl(), Flags: zk.FlagEphemeral})
	if len(responses) > 0 && errors.Is(err, zk.ErrSessionExpired) {
		return cmp.Or(s.checkNotLocal(), err)
	}
	return err
}

// checkNotLocal returns the server's error if the session is local. Through a follower, a transaction
// reports such a session as expired, and only a single request gets the real cause. The request
// names a node that always exists, so it creates nothing.
func (s *session) checkNotLocal() error {
	_, err := s.conn.Create("/zookeeper", nil, zk.FlagEphemeral, s.acl())
	if err != nil && strings.Contains(err.Error(), localSessionText) {
		return err
	}
	return nil
}

// confirm ensures that a write sent after t has been acknowledged, by sending a heartbeat if
// necessary. Later reads then see everything that was committed before t.
func (s *session) confirm(t lease.Instant) (proof, error) {
	if err := s.register(); err != nil {
		return proof{}, err
	}
	done := func() bool { return s.trust.latest().sent > t }
	err := s.heartbeatCall.until(done, func() error {
		sent := elapsed.Now()
		responses, err := s.conn.Multi(s.checkAlive(), &zk.SetDataRequest{Path: s.ephemeral(beatDir, s.id), Version: -1})
		if errors.Is(err, zk.ErrNoNode) {
			s.end()
			return errSessionEnded
		}
		if err == nil {
			s.acknowledged(sent, responses[1].Stat)
		}
		return err
	})
	return s.trust.latest(), err
}

// checkAlive returns an operation that fails if other sessions consider this one dead.
func (s *session) checkAlive() *zk.CheckVersionRequest {
	return &zk.CheckVersionRequest{Path: s.ephemeral(aliveDir, s.id), Version: -1}
}

// acknowledged records a committed transaction that included checkAlive. It is the only source of
// trust.
func (s *session) acknowledged(sent lease.Instant, stat *zk.Stat) proof {
	s.clock.set(sent, stat)
	return s.trust.acknowledged(sent)
}
