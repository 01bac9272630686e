package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/rpctext"
	"github.com/redlatch/redlatch/lease"
)

// An EtcdDialer opens the store through only one of the URL's hosts. Each connection logs in
// separately, because a token is valid in only one cluster.
type EtcdDialer func(ctx context.Context, host string) (*opener.Conn, error)

// A hostRole is what answers at an address in an etcd URL.
type hostRole int

const (
	roleUnknown hostRole = iota
	roleVoter
	roleLearner
	roleProxy
)

// probeRole sends a keep-alive for a lease that cannot exist, as etcdstore does. A member responds
// with a TTL of 0, and the gRPC proxy with -1. The request needs no permissions.
func probeRole(ctx context.Context, client *clientv3.Client) (hostRole, error) {
	const absentLease = -1
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	var resp *pb.LeaseKeepAliveResponse
	stream, err := pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(ctx)
	if err == nil {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: absentLease}) // Recv returns the stream's error
		resp, err = stream.Recv()
	}
	switch {
	case err == nil && resp.TTL == 0:
		return roleVoter, nil
	case err == nil:
		return roleProxy, nil
	case rejectedByLearner(err):
		return roleLearner, nil
	}
	return roleUnknown, rpctext.Plain(err)
}

// rejectedByLearner matches the error's text, because its code differs between releases of etcd.
func rejectedByLearner(err error) bool {
	return err != nil && strings.Contains(err.Error(), "not supported for learner")
}

// checkProxies warns about a URL that lists both gRPC proxies and members.
func checkProxies(hosts []etcdHost) Finding {
	var proxies, members, unchecked []string
	for _, h := range hosts {
		switch h.role {
		case roleProxy:
			proxies = append(proxies, h.addr)
		case roleVoter, roleLearner:
			members = append(members, h.addr)
		case roleUnknown:
			unchecked = append(unchecked, fmt.Sprintf("%s: %v", h.addr, h.roleErr))
		}
	}
	switch {
	case len(proxies) > 0 && len(members) > 0:
		return warn("remove "+strings.Join(proxies, ", ")+" from the URL", "the URL mixes gRPC proxies with members, so the proxy's limits apply to all locks")
	case len(unchecked) > 0:
		return unknown("", "cannot tell whether every host is a member or a gRPC proxy: %s", strings.Join(unchecked, "; "))
	case len(proxies) > 0:
		return ok("all hosts are gRPC proxies")
	}
	return ok("no host is a gRPC proxy")
}

// separateHosts returns the hosts that are not in the cluster of the first usable one. The error
// describes the hosts that could not be checked.
//
// Servers that were each started with the default peer URL have the same cluster ID. Unless the IDs
// differ, separateHosts therefore acquires a lock and looks for it through each host.
func separateHosts(ctx context.Context, hosts []etcdHost) ([]string, error) {
	first := slices.IndexFunc(hosts, etcdHost.servesLocks)
	if first < 0 {
		return nil, errors.New("no voting member responds")
	}
	origin := hosts[first]
	var separate []string
	for _, h := range hosts {
		bothKnown := h.status != nil && origin.status != nil
		if bothKnown && h.status.Header.GetClusterId() != origin.status.Header.GetClusterId() {
			separate = append(separate, h.addr)
		}
	}
	if len(separate) > 0 {
		return separate, nil
	}
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	err := withTrialLock(ctx, origin.conn.Store, 2*gatherTimeout, func(ref driver.Ref) (err error) { // the lock outlasts ctx
		separate, err = hostsWithout(ctx, hosts, ref.Name)
		return err
	})
	return separate, err
}

// hostsWithout returns the hosts through which the named lock appears to be free.
func hostsWithout(ctx context.Context, hosts []etcdHost, name string) (without []string, err error) {
	queues, errs := make([]lease.Queue, len(hosts)), make([]error, len(hosts))
	var work sync.WaitGroup
	for i, h := range hosts {
		errs[i] = h.roleErr
		if h.servesLocks() {
			work.Go(func() { queues[i], errs[i] = h.conn.Store.Inspect(ctx, name) })
		}
	}
	work.Wait()
	for i, h := range hosts {
		switch {
		case errs[i] != nil:
			errs[i] = fmt.Errorf("%s: %w", h.addr, errs[i])
		case h.servesLocks() && !queues[i].Used():
			without = append(without, h.addr)
		}
	}
	return without, errors.Join(errs...)
}

func (h etcdHost) servesLocks() bool { return h.role == roleVoter || h.role == roleProxy }
