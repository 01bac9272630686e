package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/rpctext"
)

// etcdHost holds the facts about one host of the URL.
type etcdHost struct {
	addr string

	status    *clientv3.StatusResponse
	statusErr error

	alarms    *clientv3.AlarmResponse
	alarmsErr error

	// These are set only if the URL has several hosts.
	conn    *opener.Conn // to this host alone
	role    hostRole
	roleErr error
}

// Etcd checks each of the client's hosts and acquires a trial lock. lost is the error if the
// cluster is unreachable or denies access.
func Etcd(ctx context.Context, client *clientv3.Client, store driver.Store, dial EtcdDialer) (found []Finding, lost error) {
	hosts := make([]etcdHost, len(client.Endpoints()))
	limited, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	var work sync.WaitGroup
	for i, addr := range client.Endpoints() {
		h := &hosts[i]
		h.addr = addr
		if len(hosts) == 1 {
			work.Go(func() { h.gather(limited, client) })
		} else {
			work.Go(func() { h.gatherSeparately(limited, dial) })
		}
	}
	trialErr := tryLock(limited, store, trialTTL, time.Second)
	work.Wait()
	for i := range hosts {
		h := &hosts[i]
		if h.conn != nil {
			defer func() { _ = h.conn.Close() }()
		}
		if rejectedByLearner(h.statusErr) { // a learner accepts no login, but the shared client now has a token
			h.gatherStatus(ctx, client)
		}
		found = append(found, h.check()...)
	}
	reachable := slices.ContainsFunc(hosts, etcdHost.reachable)
	if fault, ok := errors.AsType[*driver.Fault](trialErr); ok && (fault.Kind == driver.Denied || !reachable) {
		lost = trialErr
	}
	if len(hosts) > 1 && reachable {
		cluster := checkOneCluster(separateHosts(ctx, hosts))
		if cluster.Result == Fail {
			lost = nil // one cluster denies the other's tokens
		}
		found = append(found, named("cluster", cluster), named("proxies", checkProxies(hosts)))
	}
	return append(found, named("space", checkEtcdSpace(hosts)), named(trial, checkTrial(trialErr))), lost
}

func (h *etcdHost) gatherStatus(ctx context.Context, client *clientv3.Client) {
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	h.status, h.statusErr = client.Status(ctx, h.addr)
}

func (h *etcdHost) gather(ctx context.Context, client *clientv3.Client) {
	h.gatherStatus(ctx, client)
	h.alarms, h.alarmsErr = client.AlarmList(ctx)
}

// gatherSeparately sends the requests that the shared client would send to any of its hosts.
func (h *etcdHost) gatherSeparately(ctx context.Context, dial EtcdDialer) {
	conn, err := dial(ctx, h.addr)
	if err != nil {
		h.statusErr, h.alarmsErr, h.roleErr = err, err, err
		return
	}
	h.conn = conn
	client := conn.Client.(*clientv3.Client)
	h.gather(ctx, client)
	h.role, h.roleErr = probeRole(ctx, client)
}

// reachable counts a denial as a response. Some releases report their status only to root.
func (h etcdHost) reachable() bool {
	return h.statusErr == nil || errors.Is(h.statusErr, rpctypes.ErrPermissionDenied)
}

func (h etcdHost) check() []Finding {
	one := func(check string, f Finding) Finding {
		f.Check, f.Server = check, h.addr
		return f
	}
	switch {
	case !h.reachable():
		return []Finding{one("member", warn("start it, or remove it from the URL", "unreachable: %v", rpctext.Plain(h.statusErr)))}
	case h.statusErr != nil:
		return []Finding{one("member", unknown("run doctor as a user with the role root", "reachable, but this user may not read its status"))}
	case h.status.Leader == 0:
		return []Finding{one("member", fail("check its log and its connections to the other members", "no leader: the member is isolated, or a majority is down"))}
	}
	return []Finding{one("member", ok("reachable and has a leader")), one("version", checkEtcdVersion(h.status.Version))}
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

func checkEtcdSpace(hosts []etcdHost) Finding {
	var errs []string
	var size int64
	revision := "REVISION"
	var listed, full bool
	for _, h := range hosts {
		if h.alarmsErr == nil {
			listed = true
			full = full || slices.ContainsFunc(h.alarms.Alarms, func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_NOSPACE })
		}
		if h.statusErr != nil {
			continue
		}
		size = max(size, h.status.DbSize)
		revision = fmt.Sprint(h.status.Header.GetRevision())
		if len(h.status.Errors) > 0 {
			errs = append(errs, h.addr+": "+strings.Join(h.status.Errors, ", "))
		}
	}
	switch {
	case full:
		return fail("etcdctl compact --physical "+revision+", etcdctl defrag --cluster, etcdctl alarm disarm; and set --auto-compaction-retention",
			"etcd has no space left: locks can be renewed and released, but not acquired")
	case len(errs) > 0:
		return warn("", "%s", strings.Join(errs, "; "))
	case !listed:
		return unknown("", "cannot list the alarms: %v", rpctext.Plain(hosts[0].alarmsErr))
	case size == 0:
		return unknown("", "no member reported its database size")
	}
	return ok("no alarm; the database uses %d MB", size>>20)
}
