//go:build unix

package servertest

import (
	"fmt"
	"time"
)

// connectPeers creates a link from every server to the quorum port of every other one, if the
// configuration has a latency. Elections bypass the links, but a server cannot serve clients
// without a connection to the leader's quorum port.
func (z *ZooKeeperEnsemble) connectPeers() {
	if z.config.Latency == 0 {
		return
	}
	z.links = make(map[[2]int]*Link)
	for from := range z.members {
		for to, m := range z.members {
			if from != to {
				z.links[[2]int{from, to}] = NewLink(z.t, fmt.Sprint("127.0.0.1:", m.peer), z.config.Latency)
			}
		}
	}
}

// peerPort returns the port at which one server reaches the quorum port of another.
func (z *ZooKeeperEnsemble) peerPort(from, to int) int {
	if link, ok := z.links[[2]int{from, to}]; ok {
		return link.Port()
	}
	return z.members[to].peer
}

// Isolate partitions a server from its peers until Rejoin. Clients can still reach it. Isolate
// requires ZooKeeperConfig.Latency.
func (z *ZooKeeperEnsemble) Isolate(i int) { z.eachLink(i, (*Link).Block) }

// Rejoin ends a server's partition and waits until it serves clients.
func (z *ZooKeeperEnsemble) Rejoin(i int) {
	z.t.Helper()
	z.eachLink(i, (*Link).Unblock)
	if err := z.awaitReady(i); err != nil {
		z.t.Fatal(err)
	}
}

// Serving reports whether a server responds as a member of a quorum.
func (z *ZooKeeperEnsemble) Serving(i int) bool { return z.mode(i, 10*time.Second) != "" }

func (z *ZooKeeperEnsemble) eachLink(i int, f func(*Link)) {
	if z.links == nil {
		z.t.Fatal("a partition requires ZooKeeperConfig.Latency")
	}
	for ends, link := range z.links {
		if ends[0] == i || ends[1] == i {
			f(link)
		}
	}
}
