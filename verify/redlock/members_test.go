package redlock

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
)

var patient = quorum.Options{NodeTimeout: servertest.Patience}

// The third server is down, so only both addresses of the first could form a majority.
func TestServerWithTwoAddressesHasOneVote(t *testing.T) {
	all := servers(t, 2)
	members := []interface{ Addr() string }{all[0], relay.Start(t, all[0].Addr()), all[1]}
	all[1].Kill()
	_, err := locker(t, members, patient).TryLock(t.Context(), "x", redlatch.Options{})
	if err == nil || !strings.Contains(err.Error(), "same server") {
		t.Errorf("TryLock = %v, want an error about the same server", err)
	}
	released(t, all[:1])
}

func TestReplicaIsReportedAndDoesNotVote(t *testing.T) {
	all := servers(t, 3)
	master, replica := all[0], all[1]
	host, port, _ := strings.Cut(master.Addr(), ":")
	servertest.MustDo(t, replica, "REPLICAOF", host, port)
	all[2].Kill()
	_, err := locker(t, all, patient).TryLock(t.Context(), "x", redlatch.Options{})
	if !errors.Is(err, redlatch.ErrUnavailable) || !strings.Contains(err.Error(), replica.Addr()) || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("TryLock = %v, want ErrUnavailable with the replica's address and READONLY", err)
	}
}

func TestNodesOfAClusterAreNotAQuorum(t *testing.T) {
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Hour})
	_, err := locker(t, cluster.Nodes, patient).TryLock(t.Context(), "x", redlatch.Options{})
	if err == nil || !strings.Contains(err.Error(), "MOVED") {
		t.Errorf("TryLock = %v, want an error with MOVED", err)
	}
}
