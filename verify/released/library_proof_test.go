//go:build proof

package released

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// TestOldAndNewProgramsLockTogether lets programs with the released library and programs with today's take turns on one lock. A
// program may hand the lock on among its goroutines, but the others must get their turns too. Leases are long: a waiter that is not
// told of a free lock fails.
func TestOldAndNewProgramsLockTogether(t *testing.T) {
	today := worker(t, top(t))
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) { mixPrograms(t, worker(t, r.source(t)), today) })
	}
}

func mixPrograms(t *testing.T, old, today string) {
	for _, game := range []struct {
		says  string
		crews []crew
	}{
		{"many beside many", []crew{{old, 2, 8}, {today, 2, 8}}},
		{"an old one beside many of today", []crew{{old, 1, 1}, {today, 3, 8}}},
		{"one of today beside many old ones", []crew{{old, 3, 8}, {today, 1, 1}}},
		{"a process for each", []crew{{old, 4, 1}, {today, 4, 1}}},
	} {
		t.Run(game.says, func(t *testing.T) { playCrews(t, game.crews) })
	}
}

// crew are the processes of one program.
type crew struct {
	binary                string
	processes, goroutines int
}

// worker builds testdata/worker in a source tree.
func worker(t *testing.T, source string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "worker")
	if err := buildWith(source, binary, "redisstore/worker", filepath.Join(top(t), "verify/released/testdata/worker/worker.go")); err != nil {
		t.Fatal(err)
	}
	return binary
}

// playCrews goes on until every goroutine has had its turns.
func playCrews(t *testing.T, crews []crew) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	said, says := pipe(t)
	goesOn, ends := pipe(t) // the programs stop when it is closed
	var all sync.WaitGroup
	missing := make(map[string]int) // turns of each goroutine
	for release, c := range crews {
		for p := range c.processes {
			name := fmt.Sprintf("%d/%d", release, p)
			cmd := exec.Command(c.binary, server.URL(), name, strconv.Itoa(c.goroutines))
			cmd.Stdin, cmd.Stdout, cmd.Stderr = goesOn, says, os.Stderr
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				if err := cmd.Wait(); err != nil {
					t.Errorf("program %s: %v", name, err)
					ends.Close()
				}
			})
			for i := range c.goroutines {
				missing[fmt.Sprintf("%s/%d", name, i)] = *turns
			}
		}
	}
	says.Close()

	var last uint64
	holder, count := "", make(map[string]int)
	for lines := bufio.NewScanner(said); lines.Scan(); {
		var verb, who string
		var fence uint64
		if _, err := fmt.Sscan(lines.Text(), &verb, &who, &fence); err != nil {
			t.Fatalf("%v in %q", err, lines.Text())
		}
		if verb == "had" {
			holder = ""
			continue
		}
		if holder != "" || fence <= last {
			t.Errorf("%s has the lock with fence %d, after %d; it was held by %q", who, fence, last, holder)
		}
		holder, last = who, fence
		count[who[:1]]++
		if missing[who]--; missing[who] <= 0 {
			delete(missing, who)
		}
		if len(missing) == 0 {
			ends.Close()
		}
	}
	all.Wait()
	t.Logf("turns of each release: %v", count)
	if len(missing) > 0 {
		t.Errorf("turns that were still to come: %v", missing)
	}
	q := inspect(t, server)
	if len(q.Claims) > 0 {
		t.Errorf("this is left in the queue: %+v", q.Claims)
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return r, w
}

func inspect(t *testing.T, server *servertest.RedisServer) lease.Queue {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer client.Close()
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	q, err := store.Inspect(t.Context(), "turns")
	if err != nil {
		t.Fatal(err)
	}
	return q
}
