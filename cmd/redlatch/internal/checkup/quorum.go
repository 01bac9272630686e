package checkup

import (
	"strings"
	"time"
)

// Node is a named server and its facts.
type Node struct {
	Name string
	*Facts
}

// Quorum returns the findings for a quorum as a whole. [Redis] returns those for each server.
func Quorum(nodes []Node) []Finding {
	var found []Finding
	for _, c := range []struct {
		name string
		run  func([]Node) Finding
	}{
		{"majority", checkMajority},
		{"number", checkNumber},
		{"independent", checkIndependent},
		{"clocks", checkClocks},
	} {
		one := c.run(nodes)
		one.Check = c.name
		found = append(found, one)
	}
	return found
}

// Reachable returns the number of reachable nodes.
func Reachable(nodes []Node) int {
	n := 0
	for _, node := range nodes {
		if node.Reach == nil {
			n++
		}
	}
	return n
}

func checkMajority(nodes []Node) Finding {
	votes := 0
	for _, n := range nodes {
		if n.votes() {
			votes++
		}
	}
	most := len(nodes)/2 + 1
	if votes < most {
		return fail("", "%d of %d servers can vote, and a lock requires %d", votes, len(nodes), most)
	}
	return ok("%d of %d servers can vote, and a lock requires %d", votes, len(nodes), most)
}

func checkNumber(nodes []Node) Finding {
	n := len(nodes)
	if n%2 == 0 {
		return warn("add or remove one server", "%d servers tolerate no more failures than %d", n, n-1)
	}
	return ok("%d servers, of which %d may fail", n, n/2)
}

// checkIndependent detects replicas, and servers that are listed under two names.
func checkIndependent(nodes []Node) Finding {
	var unresponsive []string
	for i, a := range nodes {
		id, known := a.Info["run_id"]
		if !known {
			unresponsive = append(unresponsive, a.Name)
			continue
		}
		if a.Info["role"] == "slave" { // its replication ID may not match its master's yet
			return fail("REPLICAOF NO ONE, on the replica", "%s is a replica, so its vote is not independent", a.Name)
		}
		for _, b := range nodes[:i] {
			history := a.Info["master_replid"]
			switch {
			case id == b.Info["run_id"]:
				return fail("give each server once", "%s and %s are the same server, which would have two votes", b.Name, a.Name)
			case history != "" && history == b.Info["master_replid"]:
				return fail("REPLICAOF NO ONE, on the replica", "%s and %s belong to the same replication group", b.Name, a.Name)
			}
		}
	}
	if len(unresponsive) > 0 {
		return unknown("", "cannot identify %s", strings.Join(unresponsive, " and "))
	}
	return ok("all servers are distinct, and none is a replica")
}

// checkClocks compares the servers' offsets from the local clock.
func checkClocks(nodes []Node) Finding {
	var slow, fast Node
	var least, most, uncertainty time.Duration
	var unread []string
	for _, n := range nodes {
		if len(n.Clock) == 0 {
			unread = append(unread, n.Name)
			continue
		}
		r := closest(n.Clock)
		uncertainty = max(uncertainty, r.rtt)
		if slow.Facts == nil || r.offset() < least {
			slow, least = n, r.offset()
		}
		if fast.Facts == nil || r.offset() > most {
			fast, most = n, r.offset()
		}
	}
	apart := most - least
	switch {
	case apart-uncertainty > maxOffset:
		return warn("synchronize the servers' clocks (chrony)", "%s is %v ahead of %s", fast.Name, short(apart), slow.Name)
	case len(unread) > 0:
		return unknown("", "cannot read the clock of %s", strings.Join(unread, ", "))
	}
	return ok("%v apart at most, +-%v", short(apart), short(uncertainty))
}
