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
	evictionRefusal = "the server is full and deletes keys"
	evictionCause   = "probably evicted"
)

// cacheConfig is how providers configure a cache by default.
var cacheConfig = servertest.RedisConfig{
	Args: []string{"--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru", "--rename-command", "CONFIG", ""},
}

// fillCache makes the server evict keys. It then frees the memory, so that no further key is evicted.
func fillCache(t *testing.T, server *servertest.RedisServer, tag string) {
	t.Helper()
	servertest.MustDo(t, server, keepCacheFull(t, server, tag)...)
}

// keepCacheFull writes cache entries with the hash tag until the server has evicted keys. It returns the
// command that deletes them.
func keepCacheFull(t *testing.T, server *servertest.RedisServer, tag string) (deletion []string) {
	t.Helper()
	value := strings.Repeat("x", 100<<10)
	deletion = []string{"DEL"}
	servertest.Eventually(t, waitTimeout, "keys to be evicted", func() bool {
		for range 100 {
			key := "{" + tag + "}" + strconv.Itoa(len(deletion))
			servertest.MustDo(t, server, "SET", key, value, "EX", "3600")
			deletion = append(deletion, key)
		}
		return server.Info("stats")["evicted_keys"] != "0"
	})
	return deletion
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

// wantEvictionRefusal checks that a command fails before its work, with the remedy.
func wantEvictionRefusal(t *testing.T, store string, args ...string) {
	t.Helper()
	p := start(t, store, append(args, "--", "echo", "ran")...).want(codeUnavailable)
	if p.out.String() != "" {
		t.Errorf("%q ran on a full server", args)
	}
	wantContains(t, strings.Join(strings.Fields(p.err.String()), " "), evictionRefusal, "volatile-lru", "eviction=accept")
}

func wantQuietRun(t *testing.T, store string) {
	t.Helper()
	if messages := start(t, store, "run", "-q", "quiet", "--", "true").want(0).err.String(); messages != "" {
		t.Errorf("messages = %q, want none", messages)
	}
}

func TestFullServerRefusesCommands(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	store := server.URL()
	wantQuietRun(t, store)

	freeMemory := keepCacheFull(t, server, "a")
	wantEvictionRefusal(t, store, "run", "x")
	wantEvictionRefusal(t, store+"?plain=true", "run", "x")
	wantEvictionRefusal(t, store+"?replicas=0", "once", "--every", "1h", "report")
	wantQuietRun(t, store+"?eviction=accept")
	start(t, store, "pause", "report", "--for", "1h", "--reason", "the cache is full").want(0)
	do(t, server, "ACL SETUSER limited on >secret ~* &* +@all -info")
	wantQuietRun(t, "redis://limited:secret@"+server.Addr())

	servertest.MustDo(t, server, freeMemory...)
	wantQuietRun(t, store)
}

func TestEachTopologyTreatsAFullServer(t *testing.T) {
	t.Parallel()
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute, Redis: cacheConfig})
		name := "x"
		for cluster.Master("lock:"+name) == cluster.Master("lock:quiet") {
			name += "x"
		}
		store := "redis+cluster://" + cluster.Nodes[0].Addr()
		keepCacheFull(t, cluster.Master("lock:"+name), "lock:"+name)
		wantEvictionRefusal(t, store, "run", name)
		wantQuietRun(t, store)
	})
	t.Run("sentinel", func(t *testing.T) {
		t.Parallel()
		r := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: time.Minute, Redis: cacheConfig})
		keepCacheFull(t, r.Master(), "a")
		wantEvictionRefusal(t, "redis+sentinel://"+r.SentinelAddrs()[0]+"/"+servertest.Service, "run", "x")
	})
}

func TestServeNoticesEviction(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, cacheConfig)
	e := startExporter(t, server.URL())
	e.waitForText("metrics", "redlatch_eviction_risk 0")

	fillCache(t, server, "a")
	e.waitForText("metrics", "redlatch_eviction_risk 1")
	wantContains(t, e.waitForText("", "Locks can be evicted"), "volatile-lru")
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
