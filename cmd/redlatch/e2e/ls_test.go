//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// listedNames polls until ls prints n names and returns them. A listing may be half a second stale.
func listedNames(t *testing.T, store string, n int, args ...string) []string {
	t.Helper()
	var names []string
	servertest.Eventually(t, waitTimeout, "the locks in the list", func() bool {
		out := start(t, store, append([]string{"ls", "-o", "name"}, args...)...).want(0).out.String()
		names = strings.Fields(out)
		return len(names) == n
	})
	return names
}

func TestLsFilters(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		acquired(t, store, "--ttl", "1h", "--owner", "ann", "--label", "team=bi", "a")
		acquired(t, store, "--ttl", "1h", "--owner", "bob", "b")
		start(t, store, "hold", "--for", "1h", "--owner", "ann", "c").want(0)
		start(t, store, "run", "--hold-at-least", "1h", "d", "--", "true").want(0)
		listedNames(t, store, 4)
		host, err := os.Hostname()
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			args string
			want []string
		}{
			{"--owner ann", []string{"a", "c"}},
			{"--owner nobody", nil},
			{"--host " + host, []string{"a", "b", "c"}},
			{"--host elsewhere", nil},
			{"--state held", []string{"a", "b"}},
			{"--state reserved,sealed", []string{"c", "d"}},
			{"--state held --owner bob", []string{"b"}},
			{"--older-than 1h", nil},
			{"--older-than 0.001 --owner ann", []string{"a", "c"}},
			{"--sort age", []string{"a", "b", "c", "d"}},
			{"--sort wait b", []string{"b"}},
			{"--limit 2", []string{"a", "b"}},
		} {
			p := start(t, store, append([]string{"ls", "-o", "name"}, strings.Fields(c.args)...)...).want(0)
			if got := strings.Fields(p.out.String()); !slices.Equal(got, c.want) {
				t.Errorf("ls %s printed %q, want %q", c.args, got, c.want)
			}
		}
		// The holder in a locked command's environment must not act as a filter.
		p := startEnv(t, environ(urlVariable+"="+store, "REDLATCH_OWNER=bob"), "ls", "-o", "name").want(0)
		if got := strings.Fields(p.out.String()); len(got) != 4 {
			t.Errorf("under bob's lock ls printed %q", got)
		}
		wantContains(t, start(t, store, "ls", "--owner", "nobody").want(0).err.String(), "no locks with owner nobody")
		wantContains(t, start(t, store, "ls", "-o", "wide", "a").want(0).out.String(), "COMMAND", "LABELS", "team=bi", host)
		lines := strings.Split(strings.TrimSpace(start(t, store, "ls", "-o", "ndjson").want(0).out.String()), "\n")
		if len(lines) != 4 {
			t.Fatalf("ndjson has %d lines, want 4: %q", len(lines), lines)
		}
		for _, line := range lines {
			if doc := document(t, line); doc["schema"] != "redlatch.lock/v1" {
				t.Errorf("a line of ndjson is %v", doc)
			}
		}
		if doc := document(t, start(t, store, "ls", "-o", "json", "--limit", "3").want(0).out.String()); len(doc["locks"].([]any)) != 3 || doc["more"] != true {
			t.Errorf("ls -o json --limit 3 printed %v", doc)
		}
	})
}

func TestLsRejectsInvalidFilters(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, message string }{
		{"--state helt", "must be one of free, held"},
		{"--sort size", "must be name, age or wait"},
		{"-o yaml", "must be one of table, wide, name, json, ndjson"},
		{"--json -o wide", "mutually exclusive"},
		{"--limit 0", "is not positive"},
		{"a b", "expected one prefix"},
	} {
		wantContains(t, start(t, "redis://127.0.0.1:1", append([]string{"ls"}, strings.Fields(c.args)...)...).want(codeUsage).err.String(), c.message)
	}
}

// The other locks are still listed, and the damaged lock cannot be acquired.
func TestADamagedFileDoesNotHideTheOthers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := "file:" + dir
	for _, name := range []string{"a", "m", "z"} {
		acquired(t, store, "--ttl", "1h", name)
	}
	spoil := func(name string) {
		if err := os.WriteFile(filestore.File(dir, name), []byte("no record of ours\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	spoil("m")
	p := start(t, store, "ls").want(0)
	wantContains(t, p.out.String(), "\na ", "\nz ")
	wantContains(t, p.err.String(), "2 locks", "not in the list: ", filepath.Base(filestore.File(dir, "m")))
	doc := document(t, start(t, store, "ls", "--json").want(0).out.String())
	if doc["partial"] != true || len(doc["locks"].([]any)) != 2 || len(doc["unread"].([]any)) != 1 {
		t.Errorf("ls --json printed %v", doc)
	}
	start(t, store, "run", "m", "--", "true").want(codeUsage)

	spoil("a")
	spoil("z")
	if p := start(t, store, "ls").want(0); p.out.String() != "" || strings.Count(p.err.String(), "not in the list: ") != 3 {
		t.Errorf("ls with no readable lock: stdout %q, stderr %q", p.out.String(), p.err.String())
	}
}

// A Redis key is overwritten with unrelated data.
func TestForeignKeyDoesNotHideOtherLocks(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	for _, name := range []string{"a", "m", "z"} {
		acquired(t, server.URL(), "--ttl", "1h", name)
	}
	listedNames(t, server.URL(), 3)
	for _, command := range [][]string{{"DEL", "lock:m"}, {"HSET", "lock:m", "field", "value"}} {
		if _, err := server.Do(command...); err != nil {
			t.Fatal(err)
		}
	}
	p := start(t, server.URL(), "ls").want(0)
	wantContains(t, p.out.String(), "\na ", "\nz ")
}

func TestLsAcceptsPatterns(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for _, name := range []string{"nightly/a", "nightly/b/c", "weekly/a", "odd[1]"} {
		acquired(t, store, "--ttl", "1h", name)
	}
	start(t, store, "once", "--slot=s", "--keep=30d", "daily/a", "true").want(0)
	for pattern, want := range map[string][]string{
		"nightly/*": {"nightly/a", "nightly/b/c"},
		"*/a":       {"daily/a@s", "nightly/a", "weekly/a"},
		"odd[":      {"odd[1]"},
		"odd[1]":    {"odd[1]"},
		"*/z":       nil,
	} {
		if got := strings.Fields(start(t, store, "ls", "-o", "name", pattern).want(0).out.String()); !slices.Equal(got, want) {
			t.Errorf("ls %s = %q, want %q", pattern, got, want)
		}
	}
	wantContains(t, start(t, store, "ls").want(0).err.String(), "4 locks, 1 once record")
}

func TestLsScanFindsOtherLibrariesLocks(t *testing.T) {
	t.Parallel()
	store := shared.URL() + "?prefix=scan:"
	if _, err := shared.Do("SET", "scan:prod/py", "token", "PX", "3600000"); err != nil {
		t.Fatal(err)
	}
	wantContains(t, start(t, store, "ls").want(0).err.String(), "no locks", "--scan")
	wantContains(t, start(t, store, "ls", "--scan", "--namespace", "prod").want(0).out.String(), "\npy ", "(not redlatch)")
	start(t, "file:"+t.TempDir(), "ls", "--scan").want(codeUsage)
}
