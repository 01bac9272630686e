//go:build unix

package e2e

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// null fails unless each field is present and null.
func null(t *testing.T, doc map[string]any, fields ...string) {
	t.Helper()
	for _, field := range fields {
		if value, there := doc[field]; !there || value != nil {
			t.Errorf("%s is %v (there: %v), want null, in %v", field, value, there, doc)
		}
	}
}

// Consumers can read a field without checking that it exists.
func TestUnknownFieldsAreNull(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		for _, verb := range []string{"who", "is-held"} {
			p := start(t, store, verb, "--json", "never")
			p.code()
			null(t, document(t, p.out.String()), "fence", "mode", "slots", "seal")
		}
		acquired(t, store, "--ttl", "1h", "x")
		doc := document(t, start(t, store, "run", "--json", "x", "--", "true").want(codeHeld).err.String())
		null(t, doc, "fence", "exit_code", "signal", "started_at")
		null(t, document(t, start(t, store, "break", "--json", "--yes", "--reason", "r", "never").want(0).out.String()), "old", "fence")
	})
}

// Another library's lock has only a value and an expiry.
func TestUnknownFieldsOfForeignHolderAreNull(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "SET lock:x 0123456789abcdef PX 3600000")
	unknown := []string{"owner", "host", "pid", "command", "acquired_at", "age_ms", "renewed_at", "ttl_ms", "fence"}
	for _, parameters := range []string{"", "?plain=true"} {
		doc := document(t, start(t, server.URL()+parameters, "who", "--json", "x").want(0).out.String())
		null(t, doc["holders"].([]any)[0].(map[string]any), unknown...)
		doc = document(t, start(t, server.URL()+parameters, "run", "--json", "x", "--", "true").want(codeHeld).err.String())
		null(t, doc["holder"].(map[string]any), unknown...)
	}
}

func TestRenewReportsExpiry(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		token := acquired(t, store, "--ttl", "1h", "x")
		doc := document(t, start(t, store, "renew", "--json", "--ttl", longTTL, "x", token).want(0).out.String())
		end, err := time.Parse(time.RFC3339, doc["expires_at"].(string))
		if left := time.Until(end); err != nil || left < 50*time.Minute || left > time.Hour {
			t.Errorf("expires in %v, error %v; renewal must not shorten the lease", left, err)
		}
	})
}
