package servertest

import (
	"testing"
)

func TestPostgresDataSurvivesKill(t *testing.T) {
	t.Parallel()
	s := Postgres(t)
	s.Query("CREATE TABLE t (k text, n int); INSERT INTO t VALUES ('a', 1), ('b', 2)")
	s.Kill()
	for range 2 { // the second restart is of a running server
		s.Restart()
		if got := s.Query("SELECT * FROM t ORDER BY k"); got != "a|1\nb|2" {
			t.Errorf("rows after a restart: %q", got)
		}
	}
}

func TestPostgresReplication(t *testing.T) {
	t.Parallel()
	s := Postgres(t)
	s.Query("CREATE TABLE t AS SELECT 1 AS n")
	r := s.Replica()
	s.Query("INSERT INTO t VALUES (2)")
	Eventually(t, Patience, "the replica to catch up", func() bool { return r.Query("SELECT sum(n) FROM t") == "3" })
}
