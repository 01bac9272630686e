//go:build unix

package servertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// PrometheusServer is a running Prometheus.
type PrometheusServer struct {
	t    testing.TB
	addr string
}

// Prometheus starts Prometheus with the given configuration text. It runs until the test ends.
func Prometheus(t testing.TB, config string) *PrometheusServer {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("starting Prometheus, which `make deps` installs: %v", err)
		}
	}
	dir := t.TempDir()
	check(os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))
	output, err := os.Create(filepath.Join(dir, "log"))
	check(err)
	defer output.Close()
	group, err := NewGroup(dir)
	check(err)
	t.Cleanup(group.End)
	p, err := group.start(output, dir, nil, "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--web.listen-address=127.0.0.1:0", "--scrape.discovery-reload-interval=100ms")
	check(err)
	t.Cleanup(p.kill)

	s := &PrometheusServer{t: t}
	Eventually(t, Patience, "Prometheus to start", func() bool {
		log, err := os.ReadFile(output.Name())
		check(err)
		select {
		case <-p.exited:
			check(fmt.Errorf("it exited:\n%s", log))
		default:
		}
		_, rest, _ := strings.Cut(string(log), `msg="Listening on"`)
		_, rest, _ = strings.Cut(rest, "address=")
		addr, _, listening := strings.Cut(rest, "\n")
		s.addr = addr
		return listening && strings.Contains(string(log), "Server is ready")
	})
	return s
}

// Count returns the number of series that a PromQL expression currently selects.
func (s *PrometheusServer) Count(query string) int {
	s.t.Helper()
	client := http.Client{Timeout: Patience}
	resp, err := client.Get("http://" + s.addr + "/api/v1/query?query=" + url.QueryEscape(query))
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	var body struct {
		Error string
		Data  struct{ Result []json.RawMessage }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		s.t.Fatalf("query %s: %s: %v %s", query, resp.Status, err, body.Error)
	}
	return len(body.Data.Result)
}
