package servecmd

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/access"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/demo"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

// shutdownTimeout is how long requests in flight may continue after a signal.
const shutdownTimeout = 15 * time.Second

// server is the state of one invocation.
type server struct {
	app   *app.App
	o     *options
	store *app.Store
	locks *redlatch.Locker
	cache *snapshot.Cache

	eviction atomic.Value // a []driver.Eviction, after the first check of a store that can evict locks

	pausing sync.Mutex // lets the second of two operators see the pause of the first
}

func run(a *app.App, o *options) error {
	ctx, stop := process.SignalContext("serving")
	defer stop()
	store, err := openStore(a, o)
	if err != nil {
		return err
	}
	defer store.Shutdown()
	locks, err := store.Locker(redlatch.Config{})
	if err != nil {
		return err
	}
	s := &server{app: a, o: o, store: store, locks: locks}
	s.cache = snapshot.NewCache(locks, snapshot.Options{Interval: o.refresh, LongHold: o.longHold, Explain: s.explain, OnOutage: s.logOutage})
	return s.serve(ctx)
}

func openStore(a *app.App, o *options) (*app.Store, error) {
	if !o.demo {
		// App.CreatesNoDirectory would never notice a lock directory that is created later.
		return a.Open()
	}
	store, err := demo.Start()
	if err != nil {
		return nil, err
	}
	return &app.Store{Store: store, Name: "mem:"}, nil
}

// serve handles requests until ctx ends.
func (s *server) serve(ctx context.Context) error {
	listener, err := net.ListenTCP("tcp", s.o.addr)
	if err != nil {
		f := exit.Unavailablef("%v", err)
		f.Hint = "choose another address with --listen"
		return f
	}
	var background sync.WaitGroup
	defer background.Wait()

	// The cache outlasts ctx, because an action in flight waits for a refresh.
	refreshing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	background.Go(func() { s.cache.Run(refreshing) })
	background.Go(func() { s.monitorEviction(ctx) })

	web := access.NewServer(s.handler())
	defer shutdown(web)
	failed := make(chan error, 1)
	background.Go(func() { failed <- web.Serve(listener) })
	s.announce(*listener.Addr().(*net.TCPAddr))
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// monitorEviction checks every server until ctx ends, if the store can evict locks. It is apart from
// the cache, which a server that hangs must not delay.
func (s *server) monitorEviction(ctx context.Context) {
	opened, hasURL := s.store.Store.(*stores.Store)
	if !hasURL {
		return
	}
	store, canEvict := opened.Store.(driver.EvictionReporter)
	for canEvict {
		query, cancel := context.WithTimeout(ctx, lease.CallTimeout)
		s.eviction.Store(store.Eviction(query))
		cancel()
		if !elapsed.Pause(ctx, s.o.refresh) {
			return
		}
	}
}

func shutdown(web *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if web.Shutdown(ctx) != nil {
		_ = web.Close() // the listener is already closed
	}
}

type serveJSON struct {
	Schema     string `json:"schema"`
	URL        string `json:"url"`
	MetricsURL string `json:"metrics_url"`
	Store      string `json:"store"`
	ReadOnly   bool   `json:"read_only"`
	Demo       bool   `json:"demo"`
}

func (s *server) announce(addr net.TCPAddr) {
	if addr.IP.IsUnspecified() {
		addr.IP = net.IPv4(127, 0, 0, 1)
	}
	url := "http://" + addr.String() + s.o.basePath + "/"
	doc := serveJSON{
		Schema: "redlatch.serve/v1", URL: url, MetricsURL: url + "metrics", Store: s.store.Name, ReadOnly: !s.o.allowWrite, Demo: s.o.demo,
	}
	if s.app.JSON {
		s.app.PrintJSON(s.app.Stdout, doc)
		return
	}
	what := doc.Store
	if doc.Demo {
		what = "a demo with sample jobs in memory"
	}
	if doc.ReadOnly {
		what += " (read-only)"
	}
	s.app.Infof("serving %s; metrics are at %s", what, doc.MetricsURL)
	if doc.Demo && doc.ReadOnly {
		s.app.Infof("%s", demoActionsHint)
	}
	fmt.Fprintln(s.app.Stdout, url)
}

// explain describes err for a page or the log, without secrets.
func (s *server) explain(err error) *exit.Error {
	f := diagnose.Explain(s.app.StoreError(err, s.store.Name))
	return &exit.Error{Code: f.Code, Kind: f.Kind, Message: s.app.Redact(f.Message), Hint: s.app.Redact(f.Hint)}
}

func (s *server) logOutage(down *snapshot.Outage) {
	if down == nil {
		s.app.Infof("%s is available again", s.store.Name)
		return
	}
	s.app.Warnf("%s; retrying", down.Message)
	if down.Hint != "" {
		s.app.Infof("%s", down.Hint)
	}
}
