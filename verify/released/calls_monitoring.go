//go:build unix

package released

import (
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

func (s *script) records() {
	s.call("no job has run", "history", "--json", "nightly/none")
	s.call("no job has run, --late", "history", "--json", "--late", "nightly/none")
	s.call("free, --expect", "run", "--expect", "25h", "nightly/good", "--", "true")
	s.call("the command ends with 3, --history", "run", "--history", "nightly/bad", "--", "sh", "-c", "exit 3")
	s.call("never, --history", "once", "--history", "--slot", "a", "--keep", "30d", "nightly/bad", "--", "true")
	s.call("all jobs", "history", "--json")
	s.call("one job", "history", "--json", "nightly/bad")
	s.call("on time, --late", "history", "--json", "--late", "nightly/good")

	s.call("not paused", "pause", "--json", "--for", "1h", "--reason", "r", "nightly/")
	s.call("paused", "run", "--json", "nightly/good", "--", "true")
	s.call("paused", "once", "--json", "--slot", "b", "--keep", "30d", "nightly/good", "--", "true")
	s.call("paused", "history", "--json", "nightly/good")
	s.call("paused", "ls", "--json")
	s.call("paused", "resume", "--json", "nightly/")
	s.call("not paused", "resume", "--json", "nightly/")
	s.call("the shared trail", "audit", "--json", "nightly/")
	s.call("--forget", "history", "--json", "--forget", "nightly/bad")

	s.writeSchedule()
	s.call("a schedule and kept output", "history", "--json", "scheduled")
	s.call("failed, --failed", "history", "--json", "--failed", "scheduled")
	s.call("succeeded, --failed", "history", "--json", "--failed", "nightly/good")

	all := []string{"--json", "--namespace", "all", "--owner", "ann", "--all"}
	s.call("--all", append([]string{"pause", "--for", "1h", "--reason", "r"}, all...)...)
	s.call("all are paused", "run", "--json", "--namespace", "all", "job", "--", "true")
	s.call("--all", "wait", "--json", "--namespace", "all", "--all")
	s.call("paused by another owner, --owner", "resume", "--json", "--namespace", "all", "--owner", "bob", "--all")
	s.call("--all", append([]string{"resume"}, all...)...)
}

const serveToken = "a-token-that-is-long-enough"

var (
	metricType  = regexp.MustCompile(`(?m)^# TYPE (redlatch_\w+ \w+)$`)
	metricLabel = regexp.MustCompile(`(?m)^(redlatch_\w+\{\w+=)`)
)

// dashboard records the routes and metrics of serve. It needs the job that records leaves behind.
func (s *script) dashboard() {
	fence := s.invoke(nil, "acquire", "--json", "shown").field("fence")
	serve := []string{"serve", "--json", "--listen", "127.0.0.1:0", "--allow-write", "--long-hold", "1ms"}
	s.env = append(s.env, "REDLATCH_SERVE_TOKEN="+serveToken)
	defer func() { s.env = s.env[:len(s.env)-1] }()
	s.during("}", serve, func(printed string) {
		s.documents("serve", printed)
		base := httpAddress.FindString(printed)
		var metrics string
		s.until("a long hold in the metrics", func() bool {
			_, metrics = s.request(base, http.MethodGet, "/metrics", serveToken, nil)
			return strings.Contains(metrics, `redlatch_long_hold_seconds{name="shown"}`)
		})
		for _, found := range append(metricType.FindAllStringSubmatch(metrics, -1), metricLabel.FindAllStringSubmatch(metrics, -1)...) {
			s.emit("redlatch serve: metric %s", strings.Replace(found[1], "=", "}", 1))
		}

		route := func(method, path, token string, form url.Values) {
			status, _ := s.request(base, method, path, token, form)
			s.emit("redlatch serve: %s %s, token %t: status %d", method, strings.ReplaceAll(path, fence, "FENCE"), token != "", status)
		}
		for _, path := range []string{
			"/", "/?q=shown", "/lock?name=shown", "/jobs", "/job?name=nightly/good", "/audit", "/metrics", "/static/dashboard.css", "/unknown",
			"/pause", "/resume?pattern=nightly/", "/break?name=shown&fence=" + fence,
		} {
			route(http.MethodGet, path, serveToken, nil)
			route(http.MethodGet, path, "", nil)
		}
		route(http.MethodPost, "/sign-in", "", url.Values{"token": {serveToken}})
		route(http.MethodPost, "/sign-out", "", nil)
		route(http.MethodPost, "/pause", serveToken, url.Values{"pattern": {"nightly/"}, "for": {"1h"}, "reason": {"r"}})
		route(http.MethodPost, "/resume?pattern=nightly/", serveToken, nil)
		route(http.MethodPost, "/break?name=shown&fence="+fence, serveToken, url.Values{"reason": {"r"}})
	})
}

// request makes one request, and does not follow redirects.
func (s *script) request(base, method, path, token string, form url.Values) (status int, body string) {
	request, err := http.NewRequestWithContext(s.ctx, method, base+path, strings.NewReader(form.Encode()))
	if err != nil {
		s.end(err)
		return 0, ""
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		s.end(err)
		return 0, ""
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		s.end(err)
	}
	return response.StatusCode, string(text)
}
