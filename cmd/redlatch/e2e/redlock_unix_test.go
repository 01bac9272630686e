//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/servertest"
)

// redlockURL is that of servers which vote at once, because they keep what they acknowledge.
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
	holder.says(&holder.out, "started")
	p := start(t, store, "run", "job", "--", "true").want(codeHeld)
	has(t, p.err.String(), "job is held by ")
	has(t, start(t, store, "who", "job").want(0).out.String(), "job is HELD", "why")
	has(t, start(t, store, "keys", "job").want(0).out.String(), "lock:job")
	servertest.Eventually(t, patience, "the list", func() bool {
		return strings.Contains(start(t, store, "ls").want(0).out.String(), "job")
	})

	// One of three may go.
	servers[0].Kill()
	start(t, store, "run", "job", "--", "true").want(codeHeld)
	start(t, store, "run", "y", "--", "true").want(0) // a release of x may have been cut short at one of the others
	p = start(t, store, "ls").want(0)
	has(t, p.out.String(), "job")
	has(t, p.err.String(), "not in the list: ", servers[0].Addr())
	if doc := document(t, start(t, store, "ls", "--json").want(0).out.String()); doc["partial"] != true {
		t.Errorf("the list is %v, want it partial", doc)
	}

	start(t, store, "ls", "none/").want(0) // that there is nothing is an answer too
	if strings.Contains(p.err.String(), "no quorum") || strings.Contains(p.err.String(), "the store is unavailable") {
		t.Errorf("two of three are called none: %s", &p.err)
	}
	has(t, start(t, store, "who", "job").want(0).err.String(), "no response from "+servers[0].Addr())
	if doc := document(t, start(t, store, "who", "--json", "job").want(0).out.String()); doc["unread"] == nil {
		t.Errorf("the lock is %v, want it to say that a server did not answer", doc)
	}

	// Two may not.
	servers[1].Kill()
	p = start(t, store, "run", "--retry-start", "0", "x", "--", "true").want(codeUnavailable)
	has(t, p.err.String(), "no quorum, 2 of 3 servers", servers[0].Addr()+": ", servers[1].Addr()+": ", "nothing was run")
	start(t, store, "who", "job").want(codeUnavailable)
}

// Servers that differ in more than their address have a URL each.
func TestAQuorumOfUnlikeServers(t *testing.T) {
	t.Parallel()
	var urls []string
	for _, password := range []string{"", "Sw0rdfish-1", "Sw0rdfish-2"} {
		s := servertest.Redis(t, servertest.RedisConfig{Password: password, Remembers: true})
		urls = append(urls, s.URL()+"?node_timeout=1m")
	}
	secret := environ("THIRD="+urls[2], "REDLATCH_TEST=1")
	stores := []string{"--store", urls[0], "--store", urls[1], "--store", "env:THIRD"}
	holder := startEnv(t, secret, append(stores, "run", "job", "--", "sh", "-c", "echo started; exec sleep 100")...)
	holder.says(&holder.out, "started")
	startEnv(t, environ(urlVariable+"="+strings.Join(urls, " ")), "run", "job", "--", "true").want(codeHeld)
	p := startEnv(t, secret, append(stores, "doctor")...).want(0)
	has(t, p.out.String(), "independent", "majority")
	if all := p.out.String() + p.err.String() + holder.err.String(); strings.Contains(strings.ReplaceAll(all, urls[1], ""), "Sw0rdfish") {
		t.Errorf("a password is told: %s", all)
	}
	has(t, startEnv(t, secret, append(stores, "config", "show")...).want(0).out.String(), "xxxxx@", "env:THIRD")

	// A redlatch inside the run has the same servers, without the passwords.
	p = startEnv(t, secret, append(stores, "run", "inner", "--", "sh", "-c", "echo $"+urlVariable)...).want(0)
	if got := strings.Fields(p.out.String()); len(got) != 3 || strings.Contains(p.out.String(), "Sw0rdfish") {
		t.Errorf("the command has %q", got)
	}
}

// Servers that have just started do not vote, and that is what is said.
func TestRedlockOnServersThatJustStarted(t *testing.T) {
	t.Parallel()
	var hosts []string
	for range 3 {
		hosts = append(hosts, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	}
	store := "redlock://" + strings.Join(hosts, ",")
	p := start(t, store+"?longest_ttl=1h&node_timeout=1m", "run", "--retry-start", "0", "x", "--", "true").want(codeUnavailable)
	has(t, p.err.String(), "locks become available in", "wait until then")
	p = start(t, store, "run", "--ttl", "2m", "x", "--", "true").want(codeUsage)
	has(t, p.err.String(), "the quorum's limit of 1m0s")
}
