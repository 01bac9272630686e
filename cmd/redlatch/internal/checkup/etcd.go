package checkup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/rpctext"
)

// member is the status of one etcd member.
type member struct {
	addr   string
	status *clientv3.StatusResponse
	err    error
}

// etcdFacts holds the data that the etcd checks evaluate.
type etcdFacts struct {
	members []member
	alarms  []pb.AlarmType
	denied  error // from listing the alarms
	trial   error
}

// Etcd checks each of the client's members and acquires a trial lock. lost is the error if the
// cluster is unreachable or denies access.
func Etcd(ctx context.Context, client *clientv3.Client, store driver.Store) (found []Finding, lost error) {
	f := etcdFacts{members: make([]member, len(client.Endpoints()))}
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	var work sync.WaitGroup
	for i, addr := range client.Endpoints() {
		work.Go(func() {
			status, err := client.Status(ctx, addr)
			f.members[i] = member{addr: addr, status: status, err: rpctext.Plain(err)}
		})
	}
	work.Go(func() {
		resp, err := client.AlarmList(ctx)
		f.denied = rpctext.Plain(err)
		if err == nil {
			for _, a := range resp.Alarms {
				f.alarms = append(f.alarms, a.Alarm)
			}
		}
	})
	work.Go(func() { f.trial = tryLock(ctx, store, trialTTL, time.Second) })
	work.Wait()
	for _, m := range f.members {
		found = append(found, m.check()...)
	}
	space, lock := f.space(), checkTrial(f.trial)
	space.Check, lock.Check = "space", trial
	var fault *driver.Fault
	if errors.As(f.trial, &fault) && (fault.Kind == driver.Denied || f.unreachable()) {
		lost = f.trial
	}
	return append(found, space, lock), lost
}

func (f *etcdFacts) unreachable() bool {
	for _, m := range f.members {
		if m.err == nil {
			return false
		}
	}
	return true
}

func (m member) check() []Finding {
	one := func(check string, f Finding) Finding {
		f.Check, f.Server = check, m.addr
		return f
	}
	switch {
	case m.err != nil:
		return []Finding{one("member", warn("start it, or remove it from the URL", "unreachable: %v", m.err))}
	case m.status.Leader == 0:
		return []Finding{one("member", fail("check its log and its connections to the other members", "no leader: the member is isolated, or a majority is down"))}
	}
	return []Finding{one("member", ok("reachable and has a leader")), one("version", checkEtcdVersion(m.status.Version))}
}

// checkEtcdVersion warns about untested releases and those that lose watch events.
func checkEtcdVersion(version string) Finding {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return unknown("", "etcd %s", version)
	}
	if major == 3 && minor == 4 && patch < 38 {
		return warn("upgrade to 3.5 or later", "etcd %s can lose watch events after a compaction, so a waiter may acquire its lock up to 10 s late", version)
	}
	if major < 3 || (major == 3 && minor < 4) {
		return warn("upgrade", "etcd %s is older than 3.4, the oldest tested release", version)
	}
	return ok("etcd %s", version)
}

func (f *etcdFacts) space() Finding {
	for _, a := range f.alarms {
		if a == pb.AlarmType_NOSPACE {
			return fail("etcdctl compact, etcdctl defrag, etcdctl alarm disarm; and set --auto-compaction-retention",
				"etcd has no space left: locks can be renewed and released, but not acquired")
		}
	}
	var errs []string
	for _, m := range f.members {
		if m.err == nil && len(m.status.Errors) > 0 {
			errs = append(errs, m.addr+": "+strings.Join(m.status.Errors, ", "))
		}
	}
	switch {
	case len(errs) > 0:
		return warn("", "%s", strings.Join(errs, "; "))
	case f.denied != nil:
		return unknown("", "cannot list the alarms: %v", f.denied)
	case f.unreachable():
		return unknown("", "no member reported its database size")
	}
	var size int64
	for _, m := range f.members {
		if m.err == nil {
			size = max(size, m.status.DbSize)
		}
	}
	return ok("no alarm; the database uses %d MB", size>>20)
}
