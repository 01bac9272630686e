//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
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
