//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// redlockURL starts n servers that persist every write and can therefore vote immediately.
func redlockURL(t *testing.T, n int) (string, []*servertest.RedisServer) {
	t.Helper()
	var hosts []string
	var servers []*servertest.RedisServer
	for range n {
		s := servertest.Redis(t, servertest.RedisConfig{Remembers: true})
		servers, hosts = append(servers, s), append(hosts, s.Addr())
	}
	return "redlock://" + strings.Join(hosts, ","), servers
}

func TestRedlock(t *testing.T) {
	t.Parallel()
	store, servers := redlockURL(t, 3)
	store += "?node_timeout=1m" // a second may be short on a busy machine
	start(t, store, "run", "x", "--", "sh", "-c", "exit 7").want(7)
	holder := start(t, store, "run", "--note", "why", "job", "--", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	p := start(t, store, "run", "job", "--", "true").want(codeHeld)
	wantContains(t, p.err.String(), "job is held by ")
	wantContains(t, start(t, store, "who", "job").want(0).out.String(), "job is HELD", "why")
	wantContains(t, start(t, store, "keys", "job").want(0).out.String(), "lock:job")
	servertest.Eventually(t, waitTimeout, "the list", func() bool {
		return strings.Contains(start(t, store, "ls").want(0).out.String(), "job")
	})

	// One failure out of three is tolerated.
	servers[0].Kill()
	start(t, store, "run", "job", "--", "true").want(codeHeld)
	start(t, store, "run", "y", "--", "true").want(0) // the release of x may not have reached every server
	p = start(t, store, "ls").want(0)
	wantContains(t, p.out.String(), "job")
	wantContains(t, p.err.String(), "not in the list: ", servers[0].Addr())
	if doc := document(t, start(t, store, "ls", "--json").want(0).out.String()); doc["partial"] != true {
		t.Errorf("list = %v, want it partial", doc)
	}

	start(t, store, "ls", "none/").want(0) // an empty listing counts as a response
	if strings.Contains(p.err.String(), "no quorum") || strings.Contains(p.err.String(), "the store is unavailable") {
		t.Errorf("two of three responses reported as none: %s", &p.err)
	}
	wantContains(t, start(t, store, "who", "job").want(0).err.String(), "no response from "+servers[0].Addr())
	if doc := document(t, start(t, store, "who", "--json", "job").want(0).out.String()); doc["unread"] == nil {
		t.Errorf("lock = %v, want an unresponsive server reported", doc)
	}

	checkOperatorTasks(t, store)

	// Two failures are not.
	servers[1].Kill()
	p = start(t, store, "run", "--retry-start", "0", "x", "--", "true").want(codeUnavailable)
	wantContains(t, p.err.String(), "no quorum, 2 of 3 servers", servers[0].Addr()+": ", servers[1].Addr()+": ", "nothing was run")
	start(t, store, "who", "job").want(codeUnavailable)
}

// Servers that differ in more than their address have a URL each.
func TestQuorumOfHeterogeneousServers(t *testing.T) {
	t.Parallel()
	var urls []string
	for _, password := range []string{"", "Sw0rdfish-1", "Sw0rdfish-2"} {
		s := servertest.Redis(t, servertest.RedisConfig{Password: password, Remembers: true})
		urls = append(urls, s.URL()+"?node_timeout=1m")
	}
	secret := environ("THIRD="+urls[2], "REDLATCH_TEST=1")
	stores := []string{"--store", urls[0], "--store", urls[1], "--store", "env:THIRD"}
	holder := startEnv(t, secret, append(stores, "run", "job", "--", "sh", "-c", "echo started; exec sleep 100")...)
	holder.waitFor(&holder.out, "started")
	startEnv(t, environ(urlVariable+"="+strings.Join(urls, " ")), "run", "job", "--", "true").want(codeHeld)
	p := startEnv(t, secret, append(stores, "doctor")...).want(0)
	wantContains(t, p.out.String(), "independent", "majority")
	if all := p.out.String() + p.err.String() + holder.err.String(); strings.Contains(strings.ReplaceAll(all, urls[1], ""), "Sw0rdfish") {
		t.Errorf("output contains a password: %s", all)
	}
	wantContains(t, startEnv(t, secret, append(stores, "config", "show")...).want(0).out.String(), "xxxxx@", "env:THIRD")

	// A redlatch inside the run has the same servers, without the passwords.
	p = startEnv(t, secret, append(stores, "run", "inner", "--", "sh", "-c", "echo $"+urlVariable)...).want(0)
	if got := strings.Fields(p.out.String()); len(got) != 3 || strings.Contains(p.out.String(), "Sw0rdfish") {
		t.Errorf("the command has %q", got)
	}
}

// Recently started servers do not vote, and the error explains that.
func TestRedlockOnServersThatJustStarted(t *testing.T) {
	t.Parallel()
	var hosts []string
	for range 3 {
		hosts = append(hosts, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	}
	store := "redlock://" + strings.Join(hosts, ",")
	p := start(t, store+"?longest_ttl=1h&node_timeout=1m", "run", "--retry-start", "0", "x", "--", "true").want(codeUnavailable)
	wantContains(t, p.err.String(), "locks become available in", "wait until then")
	p = start(t, store, "run", "--ttl", "2m", "x", "--", "true").want(codeUsage)
	wantContains(t, p.err.String(), "the quorum's limit of 1m0s", "longest_ttl=")
}
