package zkstore

import (
	"strconv"
	"testing"
)

func TestOnlyDeadPeersAreEvicted(t *testing.T) {
	var peers peerSet
	peers.set("live", true)
	for i := range 2 * maxPeers {
		peers.set(strconv.Itoa(i), false)
	}
	if n := len(peers.alive); n > maxPeers+1 {
		t.Errorf("%d peers are remembered, want at most %d", n, maxPeers+1)
	}
	if alive, _ := peers.get("live"); !alive {
		t.Error("a live peer was evicted")
	}
}
