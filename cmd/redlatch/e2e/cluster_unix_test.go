//go:build unix

package e2e

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Any node may be queried for the slot map. An unresponsive node must not affect locks on the
// others, unless it has the pause table of their namespace.
func TestClusterWithUnresponsiveNode(t *testing.T) {
	t.Parallel()
	c := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute})
	store := "redis+cluster://" + strings.Join(c.Addrs(), ",")
	available := func(name string) bool { return c.Master("lock:"+name) != c.Nodes[0] }
	namespace := "ns"
	for !available(namespace+"/~redlatch/pause.0") || !available(namespace+"/~redlatch/pause.1") {
		namespace += "x"
	}
	var names []string
	for i := 0; len(names) < 8; i++ {
		if name := "n" + strconv.Itoa(i); available(namespace + "/" + name) {
			names = append(names, name)
		}
	}
	c.Nodes[0].Stop()
	defer c.Nodes[0].Continue()
	for _, name := range names {
		start(t, store, "run", "--namespace", namespace, "--retry-start", "40", name, "--", "true").want(0)
	}
}

func TestOutageOfTheListOfNamesDoesNotMeanFree(t *testing.T) {
	t.Parallel()
	c := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute})
	store := "redis+cluster://" + strings.Join(c.Addrs(), ",")
	list, name := c.Master("lock:{\x04names}"), "report"
	for c.Master("lock:"+name) == list {
		name += "x"
	}
	list.Kill()
	var commands []*proc
	for _, args := range [][]string{{"is-held"}, {"wait"}, {"who"}, {"break", "--dry-run"}} {
		commands = append(commands, start(t, store, append(args, name)...))
	}
	for _, p := range commands {
		wantContains(t, p.want(codeUnavailable).err.String(), list.Addr())
	}
}
