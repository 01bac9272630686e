package dashboard

import (
	"cmp"
	"net/http"
	"net/url"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/access"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
)

const (
	minStaleAge     = 15 * time.Second
	maxPollInterval = 5 * time.Second
)

// page is one request and the data of the template that responds to it.
type page struct {
	Options  *Options
	Snapshot *snapshot.Snapshot // never nil
	Section  string             // the current menu item
	Title    string
	Error    *exit.Error // why the submitted form failed
	Content  any

	w      http.ResponseWriter
	r      *http.Request
	query  url.Values
	status int
}

func newPage(w http.ResponseWriter, r *http.Request, o *Options, section string) *page {
	return &page{
		Options: o, Snapshot: cmp.Or(o.Snapshot(), &snapshot.Snapshot{}), Section: section,
		w: w, r: r, query: r.URL.Query(), status: http.StatusOK,
	}
}

func (p *page) show(template, title string, content any) {
	p.Title, p.Content = title, content
	render(p.w, p.status, template, p)
}

func (p *page) reject(status int, title, advice string) {
	p.status = status
	p.show("error.html", title, advice)
}

// require returns a query parameter. If it is missing, require rejects the request.
func (p *page) require(key string) (value string, ok bool) {
	value = p.query.Get(key)
	if value == "" {
		p.reject(http.StatusBadRequest, "Incomplete address", "The address has no "+key+". Choose a page from the menu.")
	}
	return value, value != ""
}

func (p *page) Writable() bool { return p.Options.Actions != nil }
func (p *page) SignedIn() bool { return access.SignedIn(p.r) }

// Loaded reports whether the store has been read. Until then, an empty list means "unknown".
func (p *page) Loaded() bool { return !p.Snapshot.At.IsZero() }

// Stale reports whether about three refreshes are overdue. After a slow read, the cache waits as
// long as the read took.
func (p *page) Stale() bool {
	cycle := p.Options.Interval + 2*p.Snapshot.Took
	return p.Loaded() && time.Since(p.Snapshot.At) > max(3*cycle, minStaleAge)
}

// PollInterval returns how often the script fetches the page.
func (p *page) PollInterval() time.Duration {
	return min(cmp.Or(p.Options.Interval, maxPollInterval), maxPollInterval)
}

// Notice confirms the action that redirected to this page. The URL selects a fixed message, so a
// link cannot supply its own.
func (p *page) Notice() string {
	switch p.query.Get("done") {
	case "break":
		return "The lock was broken."
	case "pause":
		if len(p.Snapshot.Pauses) == 0 {
			return "" // it has ended since
		}
		return "The pause was set. Runs in progress continue."
	case "resume":
		return "The pause was removed."
	case "forget":
		return "The job was removed."
	}
	return ""
}
