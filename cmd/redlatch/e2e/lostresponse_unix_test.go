//go:build unix

package e2e

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/stores"
)

// losingResponse returns a URL for the store at addr, through which the response to the write that
// frees name is lost.
func losingResponse(t *testing.T, store, addr, name string) string {
	direct, err := stores.Open(t.Context(), store, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = direct.Close() })
	link := servertest.NewLink(t, addr, 0)
	link.LoseResponse(func() bool {
		q, err := direct.Inspect(t.Context(), name)
		return err == nil && len(q.Holders()) == 0
	})
	return strings.Replace(store, addr, link.Addr(), 1)
}

func TestLostResponseIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) (store, addr string){
		"redis":    func(t *testing.T) (string, string) { return redisURL(t), shared.Addr() },
		"postgres": func(t *testing.T) (string, string) { return postgresURL(t), database().Addr() },
		"mysql":    func(t *testing.T) (string, string) { return mysqlURL(t), mysqlServer().Addr() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store, addr := open(t)
			unknown := func(name string, args ...string) string {
				t.Helper()
				return start(t, losingResponse(t, store, addr, name), args...).want(codeUnavailable).err.String()
			}
			wantAudited := func(name, outcome, message string) {
				t.Helper()
				doc := document(t, start(t, store, "audit", "--json", name).want(0).out.String())
				if doc["outcome"] != outcome || doc["unconfirmed"] != true {
					t.Fatalf("record = %v, want an unconfirmed %q", doc, outcome)
				}
				wantContains(t, message, "the outcome is unknown", doc["id"].(string))
				wantContains(t, start(t, store, "audit", name).want(0).out.String(), "outcome unknown")
			}

			acquired(t, store, "--ttl", "1h", "stuck")
			message := unknown("stuck", "break", "--now", "--yes", "--reason", "r", "stuck")
			wantContains(t, message, "possible overlap: the previous holder may keep running for")
			wantAudited("stuck", "broken", message)

			start(t, store, "hold", "--for", "1h", "reserved").want(0)
			wantAudited("reserved", "released", unknown("reserved", "hold", "--end", "reserved"))

			token := acquired(t, store, "--ttl", "1h", "mine")
			unknown("mine", "release", "mine", token)
			wantContains(t, start(t, store, "release", "mine", token).want(0).err.String(), "was no longer held")
		})
	}
}

func TestDeniedResultIsReportedAsNotRecorded(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-@hash"); err != nil {
		t.Fatal(err)
	}
	store := "redis://app:secret@" + server.Addr()
	wantContains(t, start(t, store, "once", "--every", "1h", "--ttl", longTTL, "command", "true").want(0).err.String(), "NOT RECORDED")

	opened, err := stores.Open(t.Context(), store, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = opened.Close() }()
	locks, err := redlatch.New(opened, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(t.Context()) }()
	_, err = once.Do(t.Context(), locks, "function", once.Every(time.Hour), once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", nil })
	if !errors.Is(err, redlatch.ErrDenied) {
		t.Fatalf("Do = %v, want ErrDenied", err)
	}
	wantContains(t, err.Error(), "NOT RECORDED")
}

// Each round loses the response to a later request, until the action has no more requests.
func TestActionIsAuditedWhicheverResponseIsLost(t *testing.T) {
	t.Parallel()
	for outcome, c := range map[string]struct{ setup, action string }{
		"broken":   {"acquire --ttl 1h x", "break --yes --reason r x"},
		"reset":    {"once --every 1h x true", "once --every 1h --reset --yes x"},
		"reserved": {"who x", "hold --for 1h x"},
	} {
		t.Run(outcome, func(t *testing.T) {
			t.Parallel()
			for lost := int64(1); ; lost++ {
				store := redisURL(t)
				state := func() any { return document(t, start(t, store, "who", "--json", "x").want(0).out.String())["state"] }
				start(t, store, strings.Fields(c.setup)...).want(0)
				before := state()
				var requests atomic.Int64
				r := relay.Start(t, shared.Addr())
				r.CutReply(func([]string) bool { return requests.Add(1) == lost })
				p := start(t, strings.Replace(store, shared.Addr(), r.Addr(), 1), strings.Fields(c.action)...)
				mayHaveApplied := p.code() == 0 || state() != before
				trail := start(t, store, "audit", "--json").want(0).out.String()
				if mayHaveApplied && !strings.Contains(trail, outcome) {
					t.Errorf("response %d was lost, and the trail is %q after: %s", lost, trail, p.err.String())
				}
				if requests.Load() < lost {
					return
				}
			}
		})
	}
}
