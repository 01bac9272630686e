package checkup

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch/zkstore"
)

// ZooKeeper checks an ensemble. The error is non-nil if the ensemble cannot be used at all.
func ZooKeeper(ctx context.Context, store *zkstore.Store, requirements Requirements) ([]Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	status, err := store.Status(ctx)
	if err != nil {
		return []Finding{named(trial, broken(err))}, err
	}
	lock := notInitialized("the data under the root node")
	if status.Initialized {
		err = tryLock(ctx, store, min(trialTTL, status.MaxTTL), time.Second)
		lock = checkTrial(err)
	}
	return []Finding{named(trial, lock), named("session", checkSession(status, requirements.TTL)), named("tick", checkTick(store.Ticks(ctx)))}, err
}

// Ensemble checks that the store's servers are one ensemble.
func Ensemble(ctx context.Context, store *zkstore.Store) Finding {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	return named("cluster", checkOneCluster(store.SeparateServers(ctx)))
}

func checkTick(assumed, estimated time.Duration, err error) Finding {
	switch {
	case err != nil:
		return unknown("make sure that the URL's tick= is the servers' tickTime", "a tick of %v is assumed, but cannot be checked: %v", assumed, err)
	case estimated > assumed:
		return warn(fmt.Sprintf("set the URL's tick= to the servers' tickTime, probably tick=%v", estimated),
			"a tick of %v is assumed, but the shortest session suggests %v: a lock can have two holders", assumed, estimated)
	}
	return ok("a tick of %v is assumed (tick= in the URL), and the shortest session suggests no longer one", assumed)
}

func checkSession(status zkstore.Status, ttl time.Duration) Finding {
	if ttl > status.MaxTTL {
		needed := ttl + status.Session - status.MaxTTL
		fix := fmt.Sprintf("use --ttl %v or less, or raise the servers' maxSessionTimeout and the URL's session= to at least %v", status.MaxTTL, needed)
		return fail(fix, "the session timeout is %v, which is too short for a TTL of %v", status.Session, ttl)
	}
	return ok("the session timeout is %v, which allows a TTL of up to %v", status.Session, status.MaxTTL)
}
