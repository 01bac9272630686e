package checkup

import (
	"fmt"
	"time"

	"github.com/redlatch/redlatch/redisstore"
)

const (
	// rejoinTime is how long Sentinel takes to make a replica of an old master that is running.
	rejoinTime = 20 * time.Second

	// rejoinTTL is the TTL with which a hold outlasts a planned failover if it waits for all replicas.
	rejoinTTL = time.Minute

	// longestAdvisedTTL limits the advice, because a crashed holder keeps its lock for one TTL.
	longestAdvisedTTL = time.Hour
)

// checkFailOver compares the estimated duration of a failover with the outage that a job survives.
// A failover takes the servers' timeout, which timeoutSetting names, and then the time of recovery.
func checkFailOver(timeout, recovery time.Duration, timeoutSetting string, t Requirements) Finding {
	const comparison = "a failover takes about %v, and a job with a TTL of %v survives an outage of about %v"
	takes, survives := timeout+recovery, t.SurvivableOutage(t.TTL).Truncate(time.Second)
	if takes <= survives {
		return ok(comparison, takes, t.TTL, survives)
	}
	lowerTimeout := "lower " + timeoutSetting
	fix := lowerTimeout
	for ttl := time.Minute; ttl <= longestAdvisedTTL; ttl += time.Minute {
		if takes <= t.SurvivableOutage(ttl).Truncate(time.Second) {
			fix = ttlFix(ttl)
			if lowerTimeoutSuffices := recovery < survives; lowerTimeoutSuffices {
				fix += "; or " + lowerTimeout
			}
			break
		}
	}
	return warn(fix, comparison+": a failover can stop running jobs", takes, t.TTL, survives)
}

// survival describes the outage that a job survives, for a store whose failover takes an unknown time.
func (t Requirements) survival() string {
	return fmt.Sprintf("a job with a TTL of %v survives an outage of about %v", t.TTL, t.SurvivableOutage(t.TTL).Truncate(time.Second))
}

func ttlFix(ttl time.Duration) string {
	return fmt.Sprintf("set ttl=%.0fs in the URL, and use no shorter --ttl", ttl.Seconds())
}

// requiresReplicas reports whether the URL sets a minimum number of replicas.
func (t Requirements) requiresReplicas() bool {
	return t.Replicas > 0 || t.Replicas == redisstore.AllReplicas
}

// checkWaits warns if a failover can lose a lock because the URL keeps locks from waiting for replicas.
func checkWaits(what string, t Requirements) Finding {
	const unprotected = "%s, but locks wait for none: after a failover, a lock can have two holders"
	const alternative = "; or check fences at the protected resource"
	switch {
	case t.requiresReplicas():
		return ok("%s, and locks wait for them", what)
	case t.Plain:
		return warn("allow scripts, and remove plain=true"+alternative, unprotected, what)
	case t.Replicas == redisstore.NoReplicas:
		return warn("remove replicas=0"+alternative, unprotected, what)
	}
	return ok("%s, and the URL lets locks wait for one", what)
}

// replicasFix returns the instruction that makes locks wait for replicas, with its cost.
func (t Requirements) replicasFix(replicas int64) string {
	fix := fmt.Sprintf("set replicas=%d", replicas)
	if t.Sentinel {
		fix = "set replicas=all"
	}
	if t.TTL < rejoinTTL {
		fix += fmt.Sprintf("&ttl=%.0fs", rejoinTTL.Seconds())
	}
	fix += " in the URL (locks then fail while a replica is down, but other writes do not)"
	if t.Sentinel {
		fix += ", and run doctor again to check the TTL"
	}
	if t.Cluster {
		fix = fmt.Sprintf("make sure that each master's number of replicas is %d, and %s", replicas, fix)
	}
	return fix
}
