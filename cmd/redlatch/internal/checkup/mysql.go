package checkup

import (
	"errors"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/mysqlstore"
)

// MySQL returns the findings for a MySQL or MariaDB server.
func MySQL(m *MySQLFacts) []Finding {
	if m.Reach != nil {
		return []Finding{named("connection", broken(m.Reach))}
	}
	return []Finding{
		named("primary", m.checkPrimary()),
		named(trial, m.checkTable()),
		named("grants", m.checkGrants()),
		named("cleanup", m.checkIndex()),
		named("migrations", m.checkMigrations()),
		named("clock", checkClock(&m.Facts)),
		named("durability", m.checkDurability()),
		named("fail-over", m.checkReplicas()),
		named("cluster", m.checkCluster()),
	}
}

func notReported(variable string) Finding {
	return unknown("", "the server does not report %s", variable)
}

func (m *MySQLFacts) checkPrimary() Finding {
	for _, variable := range []string{"read_only", "innodb_read_only"} {
		switch value := m.Variables[variable]; {
		case value == "":
			return notReported(variable)
		case value != "OFF":
			return fail("connect to the primary", "this server is read-only and cannot store locks")
		}
	}
	switch {
	case m.SourcesErr != nil:
		return unknown("run doctor as a user with REPLICATION CLIENT", "this server is writable, but may be a replica: %v", m.SourcesErr)
	case m.Sources > 0:
		return warn("point all clients at one server, and set read_only on the others",
			"this server is writable and also a replica: its clients do not exclude those of its source")
	}
	return ok("this server is writable and is not replicating from another")
}

func (m *MySQLFacts) checkTable() Finding {
	switch {
	case !errors.Is(m.Trial, mysqlstore.ErrNoTable):
		return checkTrial(m.Trial)
	case m.Create == nil && !isTableDenied(m.Grants):
		return notInitialized("the table redlatch_locks")
	case isTableDenied(m.Create), isTableDenied(m.Grants):
		return fail("have an administrator create it, as redlatch run prints, and grant SELECT, INSERT, UPDATE and DELETE on it",
			"the table redlatch_locks is missing or hidden, and this user cannot create and use it")
	}
	return unknown("acquire a lock with redlatch run", "the table redlatch_locks does not exist yet, and the permission to create it is not known: %v", m.Create)
}

func isTableDenied(err error) bool {
	return errors.Is(err, &mysql.MySQLError{Number: mysqlTableDenied})
}

func (m *MySQLFacts) checkGrants() Finding {
	const fix = "GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks to this user"
	switch {
	case m.Grants == nil:
		return ok("this user has SELECT, INSERT, UPDATE and DELETE on redlatch_locks")
	case !isTableDenied(m.Grants):
		return unknown("", "cannot check the privileges: %v", m.Grants)
	case m.Trial == nil:
		return warn(fix, "locking works, but unused rows cannot be cleaned up: %v", m.Grants)
	}
	return fail(fix, "%v", m.Grants)
}

func (m *MySQLFacts) checkIndex() Finding {
	switch {
	case m.IndexErr != nil:
		return unknown("", "cannot list the table's indexes: %v", m.IndexErr)
	case m.Unindexed:
		return warn("ALTER TABLE redlatch_locks ADD INDEX (expires)", "redlatch_locks has no index on expires, so cleanup reads the rows in use too")
	}
	return ok("cleanup reads only expired rows")
}

func (m *MySQLFacts) checkDurability() Finding {
	const flush = "innodb_flush_log_at_trx_commit"
	switch v := m.Variables; {
	case v[flush] == "":
		return notReported(flush)
	case v[flush] != "1" && v[flush] != "3": // 3 is MariaDB's, and flushes more often
		return warn(flush+" = 1", "%s is %s: a crash can lose the locks of the last second", flush, v[flush])
	case v["log_bin"] == "OFF":
		return ok("each commit is flushed to disk")
	case v["sync_binlog"] == "":
		return notReported("sync_binlog")
	case v["sync_binlog"] != "1":
		return warn("sync_binlog = 1", "sync_binlog is %s: after a machine crash, the server or its replicas can lack recent locks", v["sync_binlog"])
	}
	return ok("each commit is flushed to disk, with the binary log")
}

func (m *MySQLFacts) checkReplicas() Finding {
	const fix = "check fences at the resource, or wait one TTL before a promoted replica accepts writes"
	switch v := m.Variables; {
	case m.galera(), v["group_replication_group_name"] != "":
		return unknown(fix, "the cluster's other members and its failover are not checked")
	case v["log_bin"] == "":
		return notReported("log_bin")
	case v["log_bin"] == "OFF":
		return ok("the binary log is off, so the server has no replicas")
	case v["binlog_format"] == "STATEMENT":
		return warn("binlog_format = ROW", "statement-based replication does not copy locks to a read-only replica: a failover loses them all")
	case v["rpl_semi_sync_master_status"] == "ON", v["rpl_semi_sync_source_status"] == "ON":
		return warn(fix, "replication is semisynchronous, and becomes asynchronous after its timeout: a failover can then lose a lock")
	case m.ReplicasErr != nil:
		return unknown("run doctor as a user with REPLICATION SLAVE", "cannot list the replicas; if there are any, a failover can lose a lock: %v", m.ReplicasErr)
	case m.Replicas > 0:
		return warn(fix, "replication is asynchronous: after a failover, a recently acquired lock can have two holders")
	}
	return ok("no replica is connected")
}

func (m *MySQLFacts) galera() bool {
	size := m.Variables["wsrep_cluster_size"]
	return size != "" && size != "0"
}

func (m *MySQLFacts) checkCluster() Finding {
	switch v := m.Variables; {
	case v["read_only"] == "": // the absence of the other variables then proves nothing
		return notReported("its settings")
	case m.galera():
		return fail("keep the locks in a server outside the cluster, or in another store; "+howToMove,
			"Galera is not supported: it can lose commits, and its nodes' clocks differ")
	case v["group_replication_group_name"] == "":
		return ok("the server uses neither Galera nor Group Replication")
	case v["group_replication_single_primary_mode"] != "ON":
		return fail("SELECT group_replication_switch_to_single_primary_mode()", "Group Replication has several primaries, which expire leases by different clocks")
	}
	return ok("Group Replication has a single primary")
}
