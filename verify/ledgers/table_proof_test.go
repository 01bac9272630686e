//go:build unix && proof

package ledgers

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/released"
)

var onlyEvents = flag.String("events", "", "cause only the events that match this regular expression")

// A library gives the applications their locks.
type library struct {
	name       string
	pythonPath string // has the module redlatch
	command    string // redis-py has none
}

const currentName, releasedName, peerName = "current", "released", "redis-py"

var libraryNames = []string{currentName, releasedName, peerName}

// concurrentFleets use about one processor together.
const concurrentFleets = 4

func TestMain(m *testing.M) {
	servertest.DefaultParallel(concurrentFleets)
	m.Run()
}

// Each library has its own fleet on each setup. A fleet meets the events one after another.
func TestLedgersAreRight(t *testing.T) {
	selected, err := regexp.Compile(*onlyEvents)
	must(t, err)
	python := findPython(t)
	libraries := buildLibraries(t)
	results := &table{results: make(map[cell]map[string]result)}
	t.Cleanup(func() { results.report(t) })

	for _, s := range setups {
		for _, l := range libraries {
			if l.name == peerName && !s.isRedis {
				continue
			}
			t.Run(s.name+"/"+l.name, func(t *testing.T) {
				t.Parallel()
				f := startFleet(t, python, l, s)
				var rounds []*round
				for i, e := range events {
					if e.appliesTo(s) && selected.MatchString(e.name) {
						rounds = append(rounds, f.meet(i, e))
					}
				}
				f.stop() // a request can commit after its response
				for _, r := range rounds {
					judged := audit(r.collect())
					t.Logf("%s: %v %v %q", r.event.name, judged, judged.wrong, judged.details)
					results.add(cell{setup: s.name, event: r.event.name}, l.name, judged)
				}
			})
		}
	}
}

// findPython returns the interpreter that has the frameworks.
func findPython(t *testing.T) string {
	cmd := exec.Command("../../.ci/python", "run", "-c", "import sys; print(sys.executable)")
	cmd.Stderr = os.Stderr
	path, err := cmd.Output()
	must(t, err)
	return strings.TrimSpace(string(path))
}

func buildLibraries(t *testing.T) []library {
	build := func(name, source string) library {
		l := library{name: name, pythonPath: filepath.Join(source, "python/src"), command: filepath.Join(t.TempDir(), "redlatch")}
		must(t, released.Build(source, l.command))
		return l
	}
	root, checkout := absolute(t, "../.."), t.TempDir()
	must(t, released.Checkout(root, released.Last, checkout))
	peer := library{name: peerName, pythonPath: absolute(t, "testdata/peer")}
	return []library{build(currentName, root), build(releasedName, checkout), peer}
}

type cell struct{ setup, event string }

// A table has the results of each cell, by the name of their library.
type table struct {
	mu      sync.Mutex
	results map[cell]map[string]result
}

func (b *table) add(c cell, library string, r result) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.results[c] == nil {
		b.results[c] = make(map[string]result)
	}
	b.results[c][library] = r
}

// report prints the table in Markdown, and fails the test for each cell that has not passed.
func (b *table) report(t *testing.T) {
	if len(b.results) == 0 {
		t.Fatal("no event was run")
	}
	header := slices.Concat([]string{"setup", "event"}, libraryNames, []string{"faults of current"})
	const units = "wrong / excused / stopped / gap"
	rows := [][]string{header, slices.Repeat([]string{"---"}, len(header)), {"", "", units, units, units, ""}}
	for _, s := range setups {
		for _, e := range events {
			results := b.results[cell{setup: s.name, event: e.name}]
			if results == nil {
				continue
			}
			row := []string{s.name, e.name}
			for _, name := range libraryNames {
				text := "not run"
				if r, ok := results[name]; ok {
					text = r.String()
				}
				row = append(row, text)
			}
			failure := judge(results)
			if failure != "" {
				t.Errorf("%s, %s: %s", s.name, e.name, failure)
			}
			rows = append(rows, append(row, failure))
		}
	}
	for _, row := range rows {
		fmt.Println("|", strings.Join(row, " | "), "|")
	}
}

// judge returns why a cell fails, or "" if it passes.
func judge(results map[string]result) string {
	for _, name := range []string{currentName, releasedName} {
		if _, ok := results[name]; !ok {
			return "no result for " + name
		}
	}
	return faults(results[currentName], results[releasedName])
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

// patience is the timeout of every wait. It exceeds Celery's backoff after the longest event.
const patience = 5 * time.Minute

// await is like servertest.Eventually, but polls less often, because many fleets wait at once.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("still waiting after %v for: %s", patience, what)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
