package servecmd

import (
	"net/http"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/access"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/dashboard"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/metrics"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
	"github.com/redlatch/redlatch/driver"
)

func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics.Handler(s.snapshot))
	mux.Handle("/", s.dashboard())
	protected := access.Protect(mux, access.Options{
		Token: s.o.token, Hosts: s.o.allowedHosts(), SignInPage: dashboard.SignInPage, Public: []string{dashboard.StaticPath},
	})
	if s.o.basePath == "" {
		return protected
	}
	// The mux redirects /PATH to /PATH/, which the pages' relative links need.
	root := http.NewServeMux()
	root.Handle(s.o.basePath+"/", http.StripPrefix(s.o.basePath, protected))
	return root
}

func (s *server) dashboard() http.Handler {
	o := dashboard.Options{Snapshot: s.snapshot, Interval: s.o.refresh, Demo: s.o.demo}
	o.Store, _, _ = strings.Cut(s.store.Name, " ns=")
	o.Namespace = strings.TrimSuffix(s.store.Namespace, "/")
	if !s.o.demo {
		o.Scope, o.JobScope = s.app.Scope(), s.app.JobScope()
	}
	if s.o.allowWrite {
		o.Actions = s
	}
	return dashboard.New(o)
}

// snapshot returns the cache's latest snapshot with the latest reports of eviction, or nil.
func (s *server) snapshot() *snapshot.Snapshot {
	cached := s.cache.Current()
	if cached == nil {
		return nil
	}
	current := *cached
	current.Eviction, _ = s.eviction.Load().([]driver.Eviction)
	return &current
}
