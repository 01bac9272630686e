package checkup

import (
	"strings"
	"time"
)

// Node is one server of several.
type Node struct {
	Name string
	*Facts
}

// Quorum is what is found of servers that are to be independent, besides what is found of
// each.
func Quorum(nodes []Node) []Finding {
	var found []Finding
	for _, c := range []struct {
		name string
		look func([]Node) Finding
	}{
		{"majority", checkMajority},
		{"number", checkNumber},
		{"independent", checkIndependent},
		{"clocks", checkClocks},
	} {
		one := c.look(nodes)
		one.Check = c.name
		found = append(found, one)
	}
	return found
}

// Reachable counts those that answer.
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
		return fail("", "%d of %d servers have a vote, and a lock takes %d", votes, len(nodes), most)
	}
	return ok("%d of %d servers have a vote, and a lock takes %d", votes, len(nodes), most)
}

func checkNumber(nodes []Node) Finding {
	n := len(nodes)
	if n%2 == 0 {
		return warn("leave one out, or add one", "%d servers: no more of them may fail than of %d, and there is one more that can", n, n-1)
	}
	return ok("%d servers, of which %d may fail", n, n/2)
}

// checkIndependent finds one server under two names, and one that repeats another.
func checkIndependent(nodes []Node) Finding {
	var silent []string
	for i, a := range nodes {
		id, known := a.Info["run_id"]
		if !known {
			silent = append(silent, a.Name)
			continue
		}
		if a.Info["role"] == "slave" { // its history may not be its master's yet
			return fail("REPLICAOF NO ONE, on the replica", "%s is a replica, and repeats its master", a.Name)
		}
		for _, b := range nodes[:i] {
			history := a.Info["master_replid"]
			switch {
			case id == b.Info["run_id"]:
				return fail("give each server once", "%s and %s are the same server, which would have two votes", b.Name, a.Name)
			case history != "" && history == b.Info["master_replid"]:
				return fail("REPLICAOF NO ONE, on the replica", "of %s and %s one is a replica of the other, or both of a third", b.Name, a.Name)
			}
		}
	}
	if len(silent) > 0 {
		return unknown("", "who %s is, is not known", strings.Join(silent, " and "))
	}
	return ok("each is another server, and none repeats another")
}

// checkClocks compares the servers' offsets from the local clock.
func checkClocks(nodes []Node) Finding {
	var slow, fast Node
	var least, most, doubt time.Duration
	var unread []string
	for _, n := range nodes {
		if len(n.Clock) == 0 {
			unread = append(unread, n.Name)
			continue
		}
		r := closest(n.Clock)
		doubt = max(doubt, r.rtt)
		if slow.Facts == nil || r.offset() < least {
			slow, least = n, r.offset()
		}
		if fast.Facts == nil || r.offset() > most {
			fast, most = n, r.offset()
		}
	}
	apart := most - least
	switch {
	case apart-doubt > muchOffset:
		return warn("keep the clocks of the servers right (chrony)", "%s is %v ahead of %s", fast.Name, short(apart), slow.Name)
	case len(unread) > 0:
		return unknown("", "cannot read the clock of %s", strings.Join(unread, ", "))
	}
	return ok("%v apart at most, +-%v", short(apart), short(doubt))
}
