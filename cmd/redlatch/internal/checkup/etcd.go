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

// member is what one member of an etcd cluster says of itself.
type member struct {
	addr   string
	status *clientv3.StatusResponse
	err    error
}

// etcdFacts are what an etcd cluster tells.
type etcdFacts struct {
	members []member
	alarms  []pb.AlarmType
	denied  error // why the alarms are not known
	trial   error
}

// Etcd looks at each member of the URL, and takes a lock. lost is why none is known, where that is so.
func Etcd(ctx context.Context, client *clientv3.Client, store driver.Store) (found []Finding, lost error) {
	f := etcdFacts{members: make([]member, len(client.Endpoints()))}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var work sync.WaitGroup
	for i, addr := range client.Endpoints() {
		work.Go(func() {
			status, err := client.Status(ctx, addr)
			f.members[i] = member{addr, status, rpctext.Plain(err)}
		})
	}
	work.Go(func() {
		resp, err := client.AlarmList(ctx)
		if f.denied = rpctext.Plain(err); err == nil {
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
	if errors.As(f.trial, &fault) && (fault.Kind == driver.Denied || f.silent()) {
		lost = f.trial
	}
	return append(found, space, lock), lost
}

func (f *etcdFacts) silent() bool {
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
		return []Finding{one("member", warn("start it, or take it out of the URL", "it does not answer: %v", m.err))}
	case m.status.Leader == 0:
		return []Finding{one("member", fail("see its log for why it does not reach the others", "it has no leader: it is cut off, or a majority is away"))}
	}
	return []Finding{one("member", ok("it answers and has a leader")), one("version", checkEtcdVersion(m.status.Version))}
}

// checkEtcdVersion knows releases that lose watches after a compaction, or call a lease renewed that was revoked.
func checkEtcdVersion(version string) Finding {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return unknown("", "etcd %s", version)
	}
	if major == 3 && minor == 4 && patch < 38 {
		return warn("upgrade to 3.5 or later", "etcd %s loses news of a lock after a compaction, so that a waiter may hear of its turn up to 10 s late", version)
	}
	if major < 3 || major == 3 && minor < 4 {
		return warn("upgrade", "etcd %s is older than what redlatch is tested with, 3.4", version)
	}
	return ok("etcd %s", version)
}

func (f *etcdFacts) space() Finding {
	for _, a := range f.alarms {
		if a == pb.AlarmType_NOSPACE {
			return fail("etcdctl compact, etcdctl defrag, etcdctl alarm disarm; and set --auto-compaction-retention",
				"etcd has no space left: locks are renewed and released, and none are got")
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
		return unknown("", "the alarms are not told: %v", f.denied)
	}
	var size int64
	for _, m := range f.members {
		if m.err == nil {
			size = max(size, m.status.DbSize)
		}
	}
	return ok("no alarm; the data take %d MB", size>>20)
}
