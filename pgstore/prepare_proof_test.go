//go:build proof

package pgstore

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestPlansForAnEmptyTableServeAMillionRows(t *testing.T) { checkPlansAfterGrowth(t, 1_000_000) }

func TestSessionsOfPoolersAreUnchanged(t *testing.T) {
	server := servertest.Postgres(t)
	execute(t, server.URL(), Schema)
	addresses := map[string]string{
		"HAProxy": strings.Replace(server.URL(), server.Addr(), servertest.HAProxy(t, "", server.Addr()).Addr(), 1),
		// Pgpool-II reports the process ID of its last server, so that one is the primary here.
		"Pgpool-II":         server.Replica().Pgpool(server, ""),
		"pgbouncer/session": server.SessionBouncer(t),
	}
	for _, mode := range []string{"transaction", "statement"} {
		addresses["pgbouncer/"+mode] = server.BouncerWith(t, "default_pool_size = 1\npool_mode = "+mode)
	}
	for name, address := range addresses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantUnchangedSession(t, agentStore(t, address))
		})
	}
}
