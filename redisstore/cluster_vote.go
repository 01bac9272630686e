package redisstore

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// maxPongDelay is how long a Cluster's node that is in reach may take to reply to a ping.
const maxPongDelay = 2 * time.Second

// A clusterReport is what one master knows about a Cluster. It is empty if the master did not respond.
type clusterReport struct {
	self  string                 // its ID
	nodes map[string]clusterNode // by ID, including itself
}

// A clusterNode is one line of CLUSTER NODES.
type clusterNode struct {
	follows string // the ID of its master, if it is a replica

	votes bool   // it owns a slot, so it votes on failovers
	slot  uint16 // one that it owns

	unreachable bool // the reporting master gets no reply from it
	failed      bool // a majority of the masters agreed on that
}

// newClusterReport reads a response to CLUSTER NODES. clock is the time of the master that sent it.
func newClusterReport(nodes string, clock time.Time) clusterReport {
	const idField, flagsField, masterField, pingField, slotsField = 0, 2, 3, 4, 8
	r := clusterReport{nodes: make(map[string]clusterNode)}
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line)
		if len(fields) < slotsField {
			continue
		}
		flags := strings.Split(fields[flagsField], ",")
		if slices.Contains(flags, "myself") {
			r.self = fields[idField]
		}
		node := clusterNode{follows: fields[masterField], failed: slices.Contains(flags, "fail")}
		if len(fields) > slotsField {
			first, _, _ := strings.Cut(fields[slotsField], "-")
			slot, err := strconv.ParseUint(first, 10, 16) // a slot that is being imported has brackets
			node.votes = err == nil && slot < slots
			node.slot = uint16(slot)
		}
		pingSent := milliseconds(fields[pingField]) // 0 unless a ping awaits its reply
		pongIsOverdue := pingSent != 0 && clock.Sub(time.Unix(0, 0).Add(pingSent)) > maxPongDelay
		node.unreachable = pongIsOverdue || node.failed || slices.Contains(flags, "fail?")
		r.nodes[fields[idField]] = node
	}
	return r
}

// replicasOf returns the IDs of a master's replicas.
func (r clusterReport) replicasOf(master string) (ids []string) {
	for id, node := range r.nodes {
		if node.follows == master {
			ids = append(ids, id)
		}
	}
	return ids
}

// reachesOnlyMaster reports whether r reaches a master that still owns slots, but none of its replicas.
func (r clusterReport) reachesOnlyMaster(master string, replicas []string) bool {
	mayReach := func(id string) bool { return !r.nodes[id].unreachable }
	return r.nodes[master].votes && mayReach(master) && !slices.ContainsFunc(replicas, mayReach)
}

// clusterVote returns the opinion of a Cluster on the master that reported own. others has the reports of
// the other masters that responded.
//
// A replica gets the flag "fail" only from a majority of the masters, so a master that is cut off never
// sets it.
func clusterVote(own clusterReport, others []clusterReport) opinion {
	replicas := own.replicasOf(own.self)
	if len(replicas) == 0 {
		return opinion{}
	}
	reports := map[string]clusterReport{own.self: own} // an outdated slot map can lead to one master twice
	for _, r := range others {
		reports[r.self] = r
	}
	var voters, unreachableVotes int
	for id, node := range own.nodes {
		if !node.votes {
			continue
		}
		voters++
		if reports[id].reachesOnlyMaster(own.self, replicas) {
			unreachableVotes++
		}
	}
	hasNotFailed := func(id string) bool { return !own.nodes[id].failed }
	return opinion{
		replicasFailed:      !slices.ContainsFunc(replicas, hasNotFailed),
		replicasUnreachable: isMajority(unreachableVotes, voters),
	}
}

// askCluster returns the opinion of a Cluster on a master whose replicas are silent. That master cannot
// tell their failure from a partition, so the others are asked too.
func askCluster(ctx context.Context, cluster *redis.ClusterClient, master *redis.Client) opinion {
	own := queryMaster(ctx, master)
	o := clusterVote(own, nil)
	if o.replicasFailed {
		return o
	}
	responses := make(chan clusterReport, len(own.nodes))
	asked := 0
	for id, node := range own.nodes {
		if node.votes && id != own.self {
			asked++
			go func() { responses <- querySlotOwner(ctx, cluster, node.slot) }()
		}
	}
	timeout := time.After(stragglerTimeout)
	var others []clusterReport
	for len(others) < asked && !o.replicasUnreachable {
		select {
		case r := <-responses:
			others = append(others, r)
			o = clusterVote(own, others)
		case <-timeout:
			return o
		}
	}
	return o
}

// querySlotOwner uses the client's slot map as it is. ForEachMaster would load it again, perhaps from the
// replica that hangs.
func querySlotOwner(ctx context.Context, cluster *redis.ClusterClient, slot uint16) clusterReport {
	owner, err := cluster.MasterForKey(ctx, slotTag(slot))
	if err != nil {
		return clusterReport{}
	}
	return queryMaster(ctx, owner)
}

func queryMaster(ctx context.Context, master *redis.Client) clusterReport {
	pipe := master.Pipeline()
	clock := pipe.Time(ctx) // it comes first, so that a delay makes no ping look older
	nodes := pipe.ClusterNodes(ctx)
	if _, err := pipe.Exec(ctx); err != nil {
		return clusterReport{}
	}
	return newClusterReport(nodes.Val(), clock.Val())
}
