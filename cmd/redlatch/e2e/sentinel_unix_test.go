//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestSentinel(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour}) // prevents failover of a busy master
	hosts := strings.Join(r.SentinelAddrs(), ",")
	store := "redis+sentinel://" + hosts + "/" + servertest.Service
	start(t, store, "run", "x", "--", "sh", "-c", "exit 7").want(7)
	holder := start(t, store, "run", "--ttl", longTTL, "--note", "why", "job", "--", "sh", "-c", "echo started; exec sleep 600")
	holder.waitFor(&holder.out, "started")
	p := start(t, store, "run", "job", "--", "true").want(codeHeld)
	wantContains(t, p.err.String(), "job is held by ")
	held := func() {
		t.Helper()
		servertest.Eventually(t, waitTimeout, "who to name the holder", func() bool { // each server has a one-second timeout
			p := start(t, store, "who", "job")
			return p.code() == 0 && strings.Contains(p.out.String(), "job is HELD") && strings.Contains(p.out.String(), "why")
		})
	}
	held()
	checkOperatorTasks(t, store)

	// The replicas have the lock, so the holder keeps it whichever one is promoted.
	r.Copied()
	old := r.FailOver()
	old.Kill()
	r.Moved(old)
	start(t, store, "run", "-w", shortWait, "job", "--", "true").want(codeHeld)
	held()

	// All replicas are required, and one is now missing. Wait until the other follows the new
	// master and every sentinel agrees, because a late announcement closes connections.
	master := r.Master()
	host, port, _ := strings.Cut(master.Addr(), ":")
	for _, node := range r.Nodes { // the sentinels would take up to 30 seconds to do this
		if node != master && node != old {
			if _, err := node.Do("REPLICAOF", host, port); err != nil {
				t.Fatal(err)
			}
		}
	}
	servertest.Eventually(t, waitTimeout, "the failover to complete", func() bool {
		for _, sentinel := range r.Sentinels {
			addr, err := sentinel.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", servertest.Service)
			if parts, _ := addr.([]any); err != nil || len(parts) != 2 || fmt.Sprintf("%s:%s", parts...) != master.Addr() {
				return false
			}
		}
		n, err := master.Do("WAIT", "1", "100")
		return err == nil && n == int64(1)
	})
	servertest.Eventually(t, waitTimeout, "an error about the missing replica", func() bool { // a connection error may come first
		p = start(t, store+"?replicas=all", "run", "--retry-start", "0", "y", "--", "true").want(codeUnavailable)
		return strings.Contains(p.err.String(), "of 2 required replicas")
	})
	wantContains(t, p.err.String(), "nothing was run", "INFO replication")
	start(t, store+"?replicas=1", "run", "y", "--", "true").want(0)

	p = start(t, "redis+sentinel://"+hosts+"/other", "run", "--retry-start", "0", "x", "--", "true").want(codeUnavailable)
	wantContains(t, p.err.String(), "nothing was run")
}

func TestCluster(t *testing.T) {
	t.Parallel()
	c := servertest.Cluster(t, servertest.ClusterConfig{NodeTimeout: waitTimeout})
	store := "redis+cluster://" + strings.Join(c.Addrs()[:2], ",")
	start(t, store, "run", "x", "--", "sh", "-c", "exit 7").want(7)
	holder := start(t, store, "run", "--note", "why", "job", "--", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	p := start(t, store, "run", "job", "--", "true").want(codeHeld)
	wantContains(t, p.err.String(), "job is held by ")
	wantContains(t, start(t, store, "who", "job").want(0).out.String(), "job is HELD", "why")
	servertest.Eventually(t, waitTimeout, "the list", func() bool {
		return strings.Contains(start(t, store, "ls").want(0).out.String(), "job")
	})
	start(t, store+"?replicas=1", "run", "y", "--", "true").want(0)
	start(t, store, "break", "--yes", "--reason", "test", "job").want(0)
	holder.want(codeLost)
	checkOperatorTasks(t, store)
}

// Sentinels and the servers they monitor have separate users.
func TestSentinelsHaveAPasswordOfTheirOwn(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour}) // prevents failover of a busy master
	set := func(s *servertest.RedisServer, user ...string) {
		t.Helper()
		if _, err := s.Do(append([]string{"ACL", "SETUSER"}, user...)...); err != nil {
			t.Fatal(err)
		}
	}
	for _, node := range r.Nodes {
		set(node, "app", "on", ">data", "~*", "&*", "+@all")
		set(node, "default", "-@scripting") // the sentinels still need this user
	}
	for _, sentinel := range r.Sentinels {
		set(sentinel, "asks", "on", ">watch", "&*", "+@all")
		set(sentinel, "default", "off")
	}
	files := t.TempDir()
	for _, password := range []string{"data", "watch"} {
		if err := os.WriteFile(filepath.Join(files, password), []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(data, watch string) *proc {
		t.Helper()
		store := fmt.Sprintf("redis+sentinel://app@%s/%s?password_file=%s&sentinel_username=asks&sentinel_password_file=%s",
			strings.Join(r.SentinelAddrs(), ","), servertest.Service, filepath.Join(files, data), filepath.Join(files, watch))
		return start(t, store, "run", "--retry-start", "1m", "x", "--", "true") // authentication errors are not retried
	}
	run("data", "watch").want(0)
	run("watch", "watch").want(codeDenied)
	run("data", "data").want(codeDenied)
}

func TestASentinelThatHangs(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Minute})
	r.Sentinels[0].Stop()
	defer r.Sentinels[0].Continue()
	store := "redis+sentinel://" + strings.Join(r.SentinelAddrs(), ",") + "/" + servertest.Service
	for _, how := range []string{"", "?replicas=all"} {
		start(t, store+how, "run", "--retry-start", "40", "x", "--", "true").want(0)
	}
	servertest.Eventually(t, waitTimeout, "doctor to accept two of three Sentinels", func() bool { // each has a timeout of a few seconds
		return start(t, store, "doctor", "--watch", "0.1").code() == 0
	})
}
