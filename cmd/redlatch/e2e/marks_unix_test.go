//go:build unix

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/stores"
)

// writeMarks writes the marks dedup/0 to dedup/N-1 as the owner ann, and waits until they are listed.
func writeMarks(t *testing.T, url string, n int) {
	t.Helper()
	locks := lockerOfAnn(t, url)
	for i := range n {
		if _, err := once.Mark(t.Context(), locks, fmt.Sprint("dedup/", i), once.Every(24*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	servertest.Eventually(t, waitTimeout, "the marks to be listed", func() bool {
		listed := 0
		for _, err := range locks.Names(t.Context(), "dedup/") {
			if err == nil {
				listed++
			}
		}
		return listed == n
	})
}

// lockerOfAnn returns a Locker that stays open until the test ends.
func lockerOfAnn(t *testing.T, url string) *redlatch.Locker {
	t.Helper()
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	locks, err := redlatch.New(store, redlatch.Config{Owner: redlatch.Owner{Name: "ann"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

func TestMarkIsNotAHeldLock(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		writeMarks(t, store, 1)
		listedNames(t, store, 1, "--state", "sealed")
		for _, filter := range []string{"--state=held,expiring", "--older-than=0.001", "--owner=ann"} {
			if names := start(t, store, "ls", "-o", "name", filter).want(0).out.String(); names != "" {
				t.Errorf("ls %s printed %q, want nothing", filter, names)
			}
		}
		list := start(t, store, "ls").want(0)
		wantContains(t, list.out.String(), "sealed", "marked by ann")
		wantContains(t, list.err.String(), "0 locks, 1 once record")

		page := start(t, store, "who", "dedup/0").want(0).out.String()
		if !strings.HasPrefix(page, "dedup/0 is marked by ann") || strings.Contains(page, "holder") {
			t.Errorf("who printed %q, want a mark without a holder", page)
		}
		doc := document(t, start(t, store, "who", "--json", "dedup/0").want(0).out.String())
		hasNoClaim := len(doc["holders"].([]any)) == 0 && doc["mode"] == nil && doc["slots_used"] == 0.0
		if seal, _ := doc["seal"].(map[string]any); doc["state"] != "sealed" || !hasNoClaim || seal == nil || seal["left_ms"].(float64) <= 0 {
			t.Errorf("who --json printed %v, want a seal and no holder", doc)
		}
		start(t, store, "is-held", "dedup/0").want(0) // the name cannot be acquired
		wantContains(t, start(t, store, "wait", "--timeout", "0s", "dedup/0").want(codeHeld).err.String(), "is marked by ann")
		wantContains(t, start(t, store, "run", "-n", "dedup/0", "--", "true").want(codeHeld).err.String(), "is marked by ann")

		e := startExporter(t, store)
		if metrics := e.waitForText("metrics", "redlatch_store_up 1"); strings.Contains(metrics, "dedup") {
			t.Errorf("metrics = %s, want none for the mark", metrics)
		}
		e.waitForText("", "No locks are held")
	})
}

func TestBreakStillRemovesAMarkThatIsALease(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	writeMarks(t, store, 1)
	preview := start(t, store, "break", "--dry-run", "dedup/0").want(0).err.String()
	wantContains(t, preview, "is marked by ann", "redlatch once --reset")
	start(t, store, "break", "--now", "--yes", "--reason", "redeliver", "dedup/0").want(0)
	start(t, store, "is-held", "dedup/0").want(1)
}

func TestMarksDoNotHideAStuckLock(t *testing.T) {
	t.Parallel()
	checkMarksDoNotHideAStuckLock(t, redisURL(t), 520)
}

// checkMarksDoNotHideAStuckLock needs more marks than the default limit of ls. They are older than
// the lock, and their names sort before it.
func checkMarksDoNotHideAStuckLock(t *testing.T, store string, marks int) {
	writeMarks(t, store, marks)
	acquired(t, store, "--ttl", "1h", "orders/42")
	var stuck []string
	servertest.Eventually(t, waitTimeout, "a lock to be old enough", func() bool {
		stuck = strings.Fields(start(t, store, "ls", "--older-than", "0.001", "--sort", "age", "-o", "name").want(0).out.String())
		return len(stuck) > 0
	})
	if !slices.Equal(stuck, []string{"orders/42"}) {
		t.Errorf("ls --older-than printed %d names, starting with %q; want only the lock", len(stuck), stuck[0])
	}
	for _, order := range []string{"name", "age", "wait"} {
		list := start(t, store, "ls", "--sort", order).want(0)
		if !strings.Contains(list.out.String(), "orders/42") {
			t.Errorf("ls --sort %s omits the lock", order)
		}
		wantContains(t, list.err.String(), "1 lock, 499 once records", "truncated")
	}
}
