package checkup

import (
	"strings"
	"testing"
)

func TestMySQLTopologies(t *testing.T) {
	for _, c := range []struct {
		variables string
		facts     MySQLFacts
		check     string
		want      Result
	}{
		{"", MySQLFacts{}, "primary", Unknown},
		{"", MySQLFacts{}, "durability", Unknown},
		{"", MySQLFacts{}, "fail-over", Unknown},
		{"", MySQLFacts{}, "cluster", Unknown},
		{"", MySQLFacts{Grants: errSilent}, "grants", Unknown},
		{"", MySQLFacts{IndexErr: errSilent}, "cleanup", Unknown},
		{"read_only=OFF innodb_read_only=OFF", MySQLFacts{SourcesErr: errSilent}, "primary", Unknown},
		{"read_only=OFF innodb_read_only=OFF", MySQLFacts{Sources: 1}, "primary", Warn},
		{"read_only=OFF", MySQLFacts{}, "primary", Unknown},
		{"read_only=OFF innodb_read_only=ON", MySQLFacts{}, "primary", Fail},
		{"read_only=OFF innodb_read_only=OFF", MySQLFacts{}, "primary", OK},
		{"log_bin=ON", MySQLFacts{ReplicasErr: errSilent}, "fail-over", Unknown},
		{"log_bin=ON", MySQLFacts{Replicas: 1}, "fail-over", Warn},
		{"log_bin=ON rpl_semi_sync_source_status=ON", MySQLFacts{}, "fail-over", Warn},
		{"log_bin=OFF wsrep_cluster_size=3", MySQLFacts{}, "fail-over", Unknown},
		{"read_only=OFF wsrep_cluster_size=3", MySQLFacts{}, "cluster", Fail},
		{"read_only=OFF group_replication_group_name=g group_replication_single_primary_mode=OFF", MySQLFacts{}, "cluster", Fail},
		{"read_only=OFF group_replication_group_name=g group_replication_single_primary_mode=ON", MySQLFacts{}, "cluster", OK},
	} {
		c.facts.Variables = map[string]string{}
		for pair := range strings.FieldsSeq(c.variables) {
			name, value, _ := strings.Cut(pair, "=")
			c.facts.Variables[name] = value
		}
		if got := findingOf(t, MySQL(&c.facts), c.check); got.Result != c.want {
			t.Errorf("%s: got %+v, want %s", c.variables, got, c.want)
		}
	}
}
