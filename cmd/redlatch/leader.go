package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/lease"
)

// leaderJSON is who leads, redlatch.leader/v1.
type leaderJSON struct {
	Schema     string     `json:"schema"`
	Lock       string     `json:"lock"`
	Name       string     `json:"name"` // who leads; "": nobody, or not known. Programs ask sidecars for this field
	Advertise  *string    `json:"advertise"`
	Fence      *uint64    `json:"fence"`
	Here       bool       `json:"here"`  // it is the process that answers
	Until      *stamp     `json:"until"` // here: it leads until then, unless its lease is renewed
	Store      string     `json:"store"`
	ObservedAt stamp      `json:"observed_at"`
	Error      *errorJSON `json:"error,omitempty"` // why it is not known; who led may lead on
}

func leaderOf(lock, store string, who elect.Leader, err error) leaderJSON {
	doc := leaderJSON{
		Schema: "redlatch.leader/v1", Lock: lock, Name: who.Name, Advertise: known(who.Value), Fence: known(who.Fence),
		Store: store, ObservedAt: stamp{time.Now()},
	}
	if err != nil {
		doc.Error = new(explain(err).json())
	}
	return doc
}

func (doc leaderJSON) String() string {
	switch {
	case doc.Error != nil:
		return "leader unknown; the previous leader may still be active: " + doc.Error.Message
	case doc.Name == "":
		return "no leader"
	}
	text := lease.Printable(doc.Name) + " leads"
	if doc.Advertise != nil {
		text += " at " + lease.Printable(*doc.Advertise)
	}
	if doc.Fence != nil {
		text += fmt.Sprintf(", fence %d", *doc.Fence)
	}
	return text
}

// observe prints who leads, and each change, until it is told to end.
func (a *app) observe(name string) error {
	return a.ask(queryTimeout, func(_ context.Context, locks *redlatch.Locker, store string) error {
		ctx, stop := untilSignal("observing")
		defer stop()
		known := false
		for who, err := range elect.Observe(ctx, locks, name, 0) {
			if err != nil && (!known || !errors.Is(err, redlatch.ErrUnavailable)) {
				return err
			}
			known = true
			doc := leaderOf(name, store, who, err)
			if a.json {
				a.document(a.out, doc)
			} else {
				fmt.Fprintf(a.out, "%s  %s: %s\n", doc.ObservedAt.UTC().Format("2006-01-02 15:04:05 UTC"), lease.Printable(name), doc)
			}
			if errors.Is(a.out.err, syscall.EPIPE) {
				a.out.err = nil // whoever read it has seen enough
				return nil
			}
		}
		return context.Cause(ctx)
	})
}

// serve answers HTTP requests for who leads until stop is called.
func (e *election) serve() (stop func(), err error) {
	listener, err := net.Listen("tcp", listenAddr(e.o.http))
	if err != nil {
		f := usage("--http: %v", err)
		f.next = "specify a free port (--http 7651) or host:port; port 0 picks any free port"
		return nil, f
	}
	e.info("http://%s reports the leader of %s", listener.Addr(), e.name)
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var last leaderJSON
	var work sync.WaitGroup
	seen := make(chan struct{})
	work.Go(func() {
		first := sync.OnceFunc(func() { close(seen) })
		defer first()
		for who, err := range elect.Observe(ctx, e.locks, e.name, 0) {
			mu.Lock()
			last = leaderOf(e.name, e.store.name, who, err)
			mu.Unlock()
			first()
		}
	})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		doc, ours := e.ourselves()
		if !ours {
			<-seen
			mu.Lock()
			doc = last
			mu.Unlock()
		}
		w.Header().Set("Content-Type", "application/json")
		if doc.Error != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, e.scrub(encode(doc)))
	})
	mux.HandleFunc("GET /leader", func(w http.ResponseWriter, _ *http.Request) {
		if _, ours := e.ourselves(); !ours {
			http.Error(w, "this one does not lead", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "this one leads")
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: queryTimeout, IdleTimeout: time.Minute}
	work.Go(func() { _ = server.Serve(listener) }) // it ends with Close
	return func() {
		cancel()
		_ = server.Close()
		work.Wait()
	}, nil
}

// ourselves is what this process knows without asking anybody, if it leads.
func (e *election) ourselves() (leaderJSON, bool) {
	held := e.leads.Load()
	if held == nil || !held.Valid() || e.leaving.Load() {
		return leaderJSON{}, false
	}
	owner := held.Owner()
	doc := leaderOf(e.name, e.store.name, elect.Leader{Name: owner.Name, Value: owner.Note, Fence: held.Fence()}, nil)
	doc.Here, doc.Until = true, &stamp{held.Until()}
	return doc, true
}

// listenAddr is one of this host alone where only a port is given.
func listenAddr(text string) string {
	if port := strings.TrimPrefix(text, ":"); port != "" && strings.Trim(port, "0123456789") == "" {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return text
}
