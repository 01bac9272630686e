package checkup

import (
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// checkReplicas reports for which replicas locks wait. As in the store, those are the working ones in
// INFO or, if INFO hides them, the ones that respond to WAIT.
func checkReplicas(f *Facts) Finding {
	if f.InfoErr != nil {
		return f.missingInfo("whether it has replicas, because failovers are then unprotected")
	}
	replication := redisinfo.Fields(f.Info).Replication()
	n := int64(len(replication.Replicas))
	var late []string
	for _, replica := range replication.Replicas {
		if !replica.Online {
			late = append(late, lease.Printable(replica.Addr))
		}
	}
	if replication.Hidden {
		n, late = f.Acknowledged, nil
	}
	good, bound := f.Info.number("min_slaves_good_slaves") // present only if min-replicas-to-write is set
	least, _ := f.Config.number("min-replicas-to-write")
	switch {
	case f.Requirements.requiresReplicas():
		return checkStrict(n, f.Requirements)
	case bound && good < max(least, 1):
		return fail("bring the replicas back, or "+f.set("min-replicas-to-write 0"), "%d replicas are healthy, but min-replicas-to-write requires %d: the server rejects writes", good, max(least, 1))
	case replication.Hidden && n == 0:
		return checkUnconfirmedReplicas(f)
	case n == 0:
		return ok("none, so no failover can lose a lock")
	case f.Requirements.quorum():
		return warn("detach the replicas, which Redlock does not need", "%d online: a failover can lose a lock", n)
	case f.Requirements.Plain, f.Requirements.Replicas == redisstore.NoReplicas:
		return checkWaits(fmt.Sprintf("%d online", n), f.Requirements)
	case f.Wait != nil:
		return checkFailedWait(f, fmt.Sprintf("%d online", n))
	case len(late) > 0:
		return warn("see the log of that replica", "%d of %d replicas are not online: %s", len(late), n, strings.Join(late, ", "))
	case !replication.Hidden && len(replication.Working()) == 0:
		return ok("%d online, and locks wait for one as soon as it has acknowledged a write", n)
	case bound && n <= max(least, 1):
		return finding(OK, "connect another replica", "%d online, and locks wait for one; min-replicas-to-write rejects all writes while a replica restarts", n)
	}
	return ok("%d online, and locks wait for one", n)
}

// checkUnconfirmedReplicas applies if INFO hides the replicas, and WAIT has found none.
func checkUnconfirmedReplicas(f *Facts) Finding {
	if f.Wait != nil {
		return checkFailedWait(f, "the server may have replicas")
	}
	if connected, _ := f.Info.number("connected_slaves"); connected > 0 {
		return warn("check the replicas in the server's console", "INFO counts %d, but none responded to WAIT, so failovers are unprotected", connected)
	}
	return unknown("", "none responded to WAIT, so locks wait for none: check in the server's console whether it has replicas")
}

// checkFailedWait applies if WAIT fails. replicas says what is known about them.
func checkFailedWait(f *Facts, replicas string) Finding {
	if redis.HasErrorPrefix(f.Wait, "NOPERM") {
		return warn(f.Grants.fix("+wait"), "%s, but WAIT is denied, so failovers are unprotected", replicas)
	}
	return warn("enable WAIT, or check fences at the protected resource", "%s, but WAIT fails, so failovers are unprotected: %v", replicas, f.Wait)
}

// checkStrict applies when locks require acknowledgement by replicas.
func checkStrict(have int64, t Requirements) Finding {
	want := t.Replicas
	all := want == redisstore.AllReplicas
	switch least := max(int64(want), 1); {
	case have < least:
		return fail("connect more replicas, or lower ?replicas=", "%d connected, but locks wait for %d: no lock can be acquired", have, least)
	case !all && have > least:
		return warn(t.replicasFix(have), "%d connected, but locks wait for %d: a failover can lose a lock", have, least)
	}
	return ok("%d connected, and locks wait for all of them", have)
}
