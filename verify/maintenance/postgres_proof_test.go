//go:build unix && proof

package maintenance

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// databaseDowntime is shorter than shortOutage, because a database must also recover from its log.
const databaseDowntime = 3 * time.Second

func restartPostgres(t *testing.T, w *workload, s *servertest.PostgresServer) {
	const startTime = "SELECT pg_postmaster_start_time()"
	before := s.Query(startTime)
	s.Kill()
	w.probeFor(databaseDowntime)
	s.Restart()
	if s.Query(startTime) == before {
		t.Fatal("the server did not restart")
	}
}

func postgresRestart(t *testing.T, w *workload) {
	s := servertest.Postgres(t)
	w.start(s.URL())
	restartPostgres(t, w, s)
}

func postgresFailover(t *testing.T, w *workload) {
	primary := servertest.Postgres(t)
	standby := primary.Replica()
	primary.Query("ALTER SYSTEM SET synchronous_standby_names = '*'")
	primary.Query("SELECT pg_reload_conf()")
	await(t, "a synchronous standby", func() bool { return primary.Query("SELECT sync_state FROM pg_stat_replication") == "sync" })
	w.start(strings.Replace(primary.URL(), "@", "@"+standby.Addr()+",", 1) + "&target_session_attrs=read-write")
	primary.Kill()
	w.probeFor(databaseDowntime)
	standby.Promote() // waits until recovery has ended
}

func postgresBehindBouncer(mode string) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		s := servertest.Postgres(t)
		w.directURL = s.URL()
		w.start(s.BouncerWith(t, "server_login_retry = 1\npool_mode = "+mode)) // as the manual advises
		restartPostgres(t, w, s)
	}
}

// postgresBehindPgpool gives all reads to a standby that has the lock table, but none of the
// workload's locks and records.
func postgresBehindPgpool(cache bool) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		primary := servertest.Postgres(t)
		w.directURL = primary.URL()
		w.startJob("the job that creates the table", w.directURL, "first", shortScript, "run").wantExit(0)
		primary.Query("CREATE TABLE marker AS SELECT 'stale' AS state")
		standby := primary.Replica()
		standby.Query("SELECT pg_wal_replay_pause()")
		await(t, "the standby to pause", func() bool { return standby.Query("SELECT pg_get_wal_replay_pause_state()") == "paused" })
		primary.Query("UPDATE marker SET state = 'fresh'")
		w.start(primary.Pgpool(standby, fmt.Sprint("memory_cache_enabled = ", cache)))
		wantMarker := func(want string) {
			t.Helper()
			output, err := exec.CommandContext(callContext(t), primary.Program("psql"), "-XAtc", "SELECT state FROM marker", w.url).CombinedOutput()
			if got := strings.TrimSpace(string(output)); got != want {
				t.Fatalf("a read through Pgpool-II returned %q, %v; want %q", got, err, want)
			}
		}
		wantMarker("stale")
		w.checkAvailable()
		restartPostgres(t, w, primary)
		if cache {
			standby.Query("SELECT pg_wal_replay_resume()")
			await(t, "the standby to catch up", func() bool { return standby.Query("SELECT state FROM marker") == "fresh" })
		}
		wantMarker("stale")
	}
}
