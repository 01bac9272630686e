//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestBench(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		p := start(t, store, "bench", "--for", "0.1").want(0)
		has(t, p.out.String(), "median", "lock and release", "handoff between holders", "locks per second")
		onServer := strings.HasPrefix(store, "redis")
		if has := strings.Contains(p.out.String(), "SET and DEL"); has != onServer {
			t.Errorf("%s: it compares with SET and DEL: %v\n%s", store, has, p.out.String())
		}

		doc := document(t, start(t, store, "bench", "--json", "--for", "0.1").want(0).out.String())
		if lock, _ := doc["lock"].(map[string]any); lock["median_us"] == nil || doc["locks_per_second"] == nil || doc["schema"] != "redlatch.bench/v1" {
			t.Errorf("it prints %v", doc)
		}
		if bare := doc["bare"] != nil; bare != onServer {
			t.Errorf("%s: bare commands were measured: %v", store, bare)
		}
		nothingLeft(t, store)
	})
}

func TestBenchNamesAServerThatIsAwayOnce(t *testing.T) {
	t.Parallel()
	store, servers := redlockURL(t, 3)
	servers[2].Kill()
	p := start(t, store+"?node_timeout=1m", "bench", "--for", "0.1").want(0)
	if n := strings.Count(p.err.String(), "connection refused"); n != 1 {
		t.Errorf("%d times:\n%s", n, p.err.String())
	}
}

func TestBenchLeavesNothingWhenInterrupted(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		for part := range 4 {
			p := startEnv(t, environ(urlVariable+"="+store), "bench", "--for", "1h")
			p.says(&p.err, "measuring ")
			<-time.After(time.Duration(part) * 250 * time.Millisecond) // in each of its parts, where the machine is quick enough
			p.signal(syscall.SIGTERM)
			has(t, p.want(128+int(syscall.SIGTERM)).err.String(), "interrupted by SIGTERM while measuring")
			nothingLeft(t, store)
		}
	})
}

// nothingLeft fails if a store has anything of locks named bench/...
func nothingLeft(t *testing.T, store string) {
	t.Helper()
	var left []string
	if dir, ok := strings.CutPrefix(store, "file:"); ok {
		files, err := os.ReadDir(filepath.Join(dir, "names"))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			left = append(left, f.Name())
		}
	} else {
		_, prefix, _ := strings.Cut(store, "prefix=")
		prefix, _, _ = strings.Cut(prefix, "&")
		reply, err := shared.Do("KEYS", prefix+"*bench/*")
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range reply.([]any) {
			if !strings.Contains(key.(string), "}\x02x") { // a tombstone, after a release that took long: it ends within a minute
				left = append(left, key.(string))
			}
		}
	}
	if len(left) > 0 {
		t.Errorf("%s: it leaves %q", store, left)
	}
}
