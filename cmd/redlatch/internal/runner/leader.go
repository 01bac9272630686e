package runner

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/lease"
)

// LeaderStatus is the redlatch.leader/v1 document.
type LeaderStatus struct {
	Schema     string          `json:"schema"`
	Lock       string          `json:"lock"`
	Name       string          `json:"name"` // empty if there is no known leader; sidecar clients expect this field name
	Advertise  *string         `json:"advertise"`
	Fence      *uint64         `json:"fence"`
	Here       bool            `json:"here"`  // this process is the leader
	Until      *view.Time      `json:"until"` // if Here, when leadership ends unless renewed
	Store      string          `json:"store"`
	ObservedAt view.Time       `json:"observed_at"`
	Error      *exit.ErrorJSON `json:"error,omitempty"` // why the leader is unknown; the previous one may still be active
}

// NewLeaderStatus returns the document for one result of [elect.Observe].
func NewLeaderStatus(lock, store string, who elect.Leader, err error) LeaderStatus {
	doc := LeaderStatus{
		Schema: "redlatch.leader/v1", Lock: lock, Name: who.Name, Advertise: view.Optional(who.Value), Fence: view.Optional(who.Fence),
		Store: store, ObservedAt: view.Time{Time: time.Now()},
	}
	if err != nil {
		doc.Error = new(diagnose.Explain(err).JSON())
	}
	return doc
}

func (doc LeaderStatus) String() string {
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

// serve serves the leader status over HTTP until stop is called.
func (e *election) serve() (stop func(), err error) {
	listener, err := net.Listen("tcp", listenAddr(e.o.HTTPAddr))
	if err != nil {
		f := exit.Usagef("--http: %v", err)
		f.Hint = "specify a free port (--http 7651) or host:port; port 0 picks any free port"
		return nil, f
	}
	e.Infof("http://%s reports the leader of %s", listener.Addr(), e.name)
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var last LeaderStatus
	var work sync.WaitGroup
	seen := make(chan struct{})
	work.Go(func() {
		first := sync.OnceFunc(func() { close(seen) })
		defer first()
		for who, err := range elect.Observe(ctx, e.locks, e.name, 0) {
			mu.Lock()
			last = NewLeaderStatus(e.name, e.store.Name, who, err)
			mu.Unlock()
			first()
		}
	})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		doc, ours := e.localStatus()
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
		fmt.Fprintln(w, e.Redact(view.JSON(doc)))
	})
	mux.HandleFunc("GET /leader", func(w http.ResponseWriter, _ *http.Request) {
		if _, ours := e.localStatus(); !ours {
			http.Error(w, "this one does not lead", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "this one leads")
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: app.QueryTimeout, IdleTimeout: time.Minute}
	work.Go(func() { _ = server.Serve(listener) }) // returns on Close
	return func() {
		cancel()
		_ = server.Close()
		work.Wait()
	}, nil
}

// localStatus returns the status if this process is the leader, without querying the store.
func (e *election) localStatus() (LeaderStatus, bool) {
	held := e.held.Load()
	if held == nil || !held.Valid() || e.resigning.Load() {
		return LeaderStatus{}, false
	}
	owner := held.Owner()
	doc := NewLeaderStatus(e.name, e.store.Name, elect.Leader{Name: owner.Name, Value: owner.Note, Fence: held.Fence()}, nil)
	doc.Here, doc.Until = true, &view.Time{Time: held.Until()}
	return doc, true
}

// listenAddr binds a bare port to the loopback address.
func listenAddr(text string) string {
	if port := strings.TrimPrefix(text, ":"); port != "" && strings.Trim(port, "0123456789") == "" {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return text
}
