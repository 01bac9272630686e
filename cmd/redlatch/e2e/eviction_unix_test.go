//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

const (
	evictionWarning = "can evict locks"
	evictionCause   = "probably evicted"
)

// cacheConfig is how providers configure a cache by default.
var cacheConfig = servertest.RedisConfig{
	Args: []string{"--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru", "--rename-command", "CONFIG", ""},
}

// fillCache writes cache entries with the hash tag until the server has evicted keys. It then
// deletes the entries, so that no further key is evicted.
func fillCache(t *testing.T, server *servertest.RedisServer, tag string) {
	t.Helper()
	value := strings.Repeat("x", 100<<10)
	deletion := []string{"DEL"}
	servertest.Eventually(t, waitTimeout, "keys to be evicted", func() bool {
		for range 100 {
			key := "{" + tag + "}" + strconv.Itoa(len(deletion))
			servertest.MustDo(t, server, "SET", key, value, "EX", "3600")
			deletion = append(deletion, key)
		}
		return server.Info("stats")["evicted_keys"] != "0"
	})
	servertest.MustDo(t, server, deletion...)
}

// startCacheQuorum starts a Redlock quorum of caches.
func startCacheQuorum(t *testing.T) (url string, servers []*servertest.RedisServer) {
	t.Helper()
	config := cacheConfig
	config.Args = []string{"--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru"} // voting at once needs CONFIG
	config.Remembers = true
	var hosts []string
	for range 3 {
		server := servertest.Redis(t, config)
		servertest.MustDo(t, server, "PERSIST", "lock:{\x04names}r") // without this marker, the server stops voting
		servers, hosts = append(servers, server), append(hosts, server.Addr())
	}
	return "redlock://" + strings.Join(hosts, ",") + "?node_timeout=1m", servers
}

// wantEvictionWarning checks that a command warns of eviction once, and returns its messages.
func wantEvictionWarning(t *testing.T, store string, args ...string) (messages string) {
	t.Helper()
	checkTimeout := 500 * time.Millisecond
	if strings.HasPrefix(store, "redlock:") {
		checkTimeout /= 5 // the time for the last server, once a majority has responded
	}
	servertest.RetryIfSlow(t, checkTimeout, func() error {
		p := start(t, store, args...)
		if code := p.code(); code != 0 && code != codeHeld { // a quorum's release can outlast the last attempt
			t.Fatalf("%q: exit code %d, messages = %q", args, code, p.err.String())
		}
		messages = p.err.String()
		if !strings.Contains(messages, evictionWarning) {
			return fmt.Errorf("%q: messages = %q, want a warning of eviction", args, messages)
		}
		return nil
	})
	if strings.Count(messages, evictionWarning) > 1 {
		t.Errorf("%q: messages = %q, want one warning", args, messages)
	}
	return messages
}

func wantQuietRun(t *testing.T, store string) {
	t.Helper()
	if messages := start(t, store, "run", "-q", "quiet", "--", "true").want(0).err.String(); messages != "" {
		t.Errorf("messages = %q, want none", messages)
	}
}

func TestShortCommandsWarnOfEviction(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	store := server.URL()
	wantQuietRun(t, store)

	fillCache(t, server, "a")
	wantContains(t, wantEvictionWarning(t, store, "run", "-q", "x", "--", "true"), "volatile-lru", "noeviction")
	wantEvictionWarning(t, store+"?plain=true", "run", "-q", "x", "--", "true")
	wantEvictionWarning(t, store, "run", "-q", "--on-unavailable=local", "x", "--", "true")
	start(t, store, "once", "--every", "1h", "report", "--", "true").want(0)
	wantEvictionWarning(t, store, "once", "-q", "--every", "1h", "report", "--", "false") // skipped

	do(t, server, "ACL SETUSER limited on >secret ~* &* +@all -info")
	wantQuietRun(t, "redis://limited:secret@"+server.Addr())
}

func TestCommandWarnsBeforeTheFirstEviction(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "SETRANGE data 50000000 x")
	used, err := strconv.Atoi(server.Info("memory")["used_memory"])
	if err != nil {
		t.Fatal(err)
	}
	do(t, server, "CONFIG SET maxmemory "+strconv.Itoa(used/95*100))
	wantQuietRun(t, server.URL())

	do(t, server, "CONFIG SET maxmemory-policy volatile-lru")
	wantContains(t, wantEvictionWarning(t, server.URL(), "run", "-q", "x", "--", "true"), "% full")
}

func TestEveryServerIsCheckedForEviction(t *testing.T) {
	t.Parallel()
	run := []string{"run", "-q", "x", "--", "true"}
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute, Redis: cacheConfig})
		store := "redis+cluster://" + cluster.Master("lock:x").Addr()
		wantQuietRun(t, store)
		tag := "a"
		for cluster.Master(tag) == cluster.Master("lock:x") {
			tag += "a"
		}
		fillCache(t, cluster.Master(tag), tag)
		wantContains(t, wantEvictionWarning(t, store, run...), cluster.Master(tag).Addr()+" "+evictionWarning)
	})
	t.Run("sentinel", func(t *testing.T) {
		t.Parallel()
		r := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: time.Minute, Redis: cacheConfig})
		fillCache(t, r.Master(), "a")
		wantEvictionWarning(t, "redis+sentinel://"+r.SentinelAddrs()[0]+"/"+servertest.Service, run...)
	})
	t.Run("redlock", func(t *testing.T) {
		t.Parallel()
		store, servers := startCacheQuorum(t)
		wantQuietRun(t, store)
		fillCache(t, servers[2], "a")
		warning := servers[2].Addr() + " " + evictionWarning
		wantContains(t, wantEvictionWarning(t, store, run...), warning)

		servers[0].Stop() // a hung server must not hide the report of another
		agent, _ := startAgent(t)
		response := agent.send(`{"id":1,"op":"hello","protocol":1,"store":%q}`, store).expect(`"version"`)
		servertest.Eventually(t, waitTimeout, "the agent's warning", func() bool {
			response += agent.send(`{"id":2,"op":"ping"}`).expect()
			return strings.Contains(response, warning)
		})
	})
}

func TestLongRunningProcessesNoticeEviction(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	agent, _ := startAgent(t)
	if hello := agent.send(`{"id":1,"op":"hello","protocol":1,"store":%q}`, server.URL()).expect(`"version"`); strings.Contains(hello, "warnings") {
		t.Errorf("hello = %s, want no warnings", hello)
	}
	leader := start(t, server.URL(), "elect", "-q", "--ttl", longTTL, "x", "--", "sh", "-c", "echo started; exec sleep 1000")
	leader.waitFor(&leader.out, "started")
	e := startExporter(t, server.URL())
	e.waitForText("metrics", "redlatch_eviction_risk 0")

	fillCache(t, server, "a")
	e.waitForText("metrics", "redlatch_eviction_risk 1")
	wantContains(t, e.waitForText("", "Locks can be evicted"), "volatile-lru")
	servertest.Eventually(t, waitTimeout, "the agent's warning", func() bool {
		return strings.Contains(agent.send(`{"id":2,"op":"ping"}`).expect(), evictionWarning)
	})
	leader.waitFor(&leader.err, evictionWarning)
	e.waitFor(&e.err, evictionWarning)
}

func TestServeDoesNotCallAnUnreadableServerSafe(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	do(t, server, "ACL SETUSER limited on >secret ~* &* +@all -info")
	e := startExporter(t, "redis://limited:secret@"+server.Addr())
	e.waitForText("", "Eviction risk unknown")
	if metrics := e.waitForText("metrics", "redlatch_store_up 1"); strings.Contains(metrics, "eviction_risk") {
		t.Errorf("metrics = %s, want no eviction_risk", metrics)
	}
}

// wantEvictionCause checks that the message about a lost lock names eviction.
func wantEvictionCause(t *testing.T, what string, lose func() (message string)) {
	t.Helper()
	const causeTimeout = 100 * time.Millisecond // a renewal searches for the cause for this long
	servertest.RetryIfSlow(t, causeTimeout, func() error {
		if message := lose(); !strings.Contains(message, evictionCause) {
			return fmt.Errorf("%s: message = %q, want eviction as the cause", what, message)
		}
		return nil
	})
}

// An eviction cannot be told from a deletion, so these tests delete locks from a server that has
// evicted other keys. Python's tests evict the lock itself.
func TestCommandNamesEvictionAsTheCauseOfALoss(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	store := server.URL()
	fillCache(t, server, "a")

	wantEvictionCause(t, "run", func() string {
		finished := filepath.Join(t.TempDir(), "finished")
		job := start(t, store, "run", "--on-unavailable=local", "--ttl", longTTL, "x", "--",
			"sh", "-c", `echo started; until [ -e "$0" ]; do sleep 0.05; done`, finished)
		job.waitFor(&job.out, "started")
		do(t, server, "DEL lock:x")
		if err := os.WriteFile(finished, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return job.want(codeLost).err.String()
	})
	token := strings.TrimSpace(start(t, store, "acquire", "--ttl", longTTL, "y").want(0).out.String())
	do(t, server, "DEL lock:y")
	wantEvictionCause(t, "renew", func() string {
		return start(t, store, "renew", "--ttl", longTTL, "y", token).want(codeLost).err.String()
	})
}

func TestGoNamesEvictionAsTheCauseOfALoss(t *testing.T) {
	t.Parallel()
	single := func(parameters string) func(*testing.T) (string, []*servertest.RedisServer) {
		return func(t *testing.T) (string, []*servertest.RedisServer) {
			server := servertest.Redis(t, cacheConfig)
			return server.URL() + parameters, []*servertest.RedisServer{server}
		}
	}
	for name, startServers := range map[string]func(*testing.T) (string, []*servertest.RedisServer){
		"redis": single(""), "plain": single("?plain=true"), "redlock": startCacheQuorum,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, servers := startServers(t)
			checkCauseOfLoss(t, url, servers)
		})
	}
}

func checkCauseOfLoss(t *testing.T, url string, servers []*servertest.RedisServer) {
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(context.Background()) }()

	// lose acquires a new lock, runs a command with its key on every server, and returns the error of end.
	lose := func(command string, end func(*redlatch.Held) error) string {
		name := lease.NewID()
		held, err := locks.Lock(t.Context(), name, redlatch.Options{TTL: time.Minute, NoRenew: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, server := range servers { // a quorum grants the lock before its last server has it
			servertest.Eventually(t, waitTimeout, "the lock's key", func() bool { return do(t, server, "TYPE lock:"+name) != "none" })
			do(t, server, fmt.Sprintf(command, "lock:"+name))
		}
		if err = end(held); !errors.Is(err, redlatch.ErrLost) {
			t.Fatalf("error = %v, want a loss", err)
		}
		return err.Error()
	}
	release := (*redlatch.Held).Unlock
	renew := func(held *redlatch.Held) error { return held.Renew(t.Context(), time.Minute) }

	if message := lose("DEL %s", release); strings.Contains(message, evictionCause) {
		t.Errorf("on a roomy server: Unlock = %s, want a loss without a likely cause", message)
	}
	for _, server := range servers {
		fillCache(t, server, "a")
	}
	wantEvictionCause(t, "a release", func() string { return lose("DEL %s", release) })
	wantEvictionCause(t, "a renewal", func() string { return lose("DEL %s", renew) })
	wantEvictionCause(t, "a renewal that finds another holder", func() string { return lose("SET %s another-holder EX 600", renew) })
}

func TestDoctorGivesEvictionAdviceWithoutConfig(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	fillCache(t, server, "a")
	found := examine(t, server.URL())["maxmemory-policy"]
	if found.result != "fail" || strings.Contains(found.fix, "CONFIG SET") {
		t.Errorf("finding = %+v, want a failure whose fix does not use CONFIG", found)
	}
	wantContains(t, found.reason, "volatile-lru", "has evicted")
	wantContains(t, found.fix, "noeviction")
}
