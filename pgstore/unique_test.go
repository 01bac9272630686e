package pgstore

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// The SQL comes from docs/fencing.md. All callers request each payment concurrently, twice.
func TestAUniqueConstraintPaysOnce(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../docs/fencing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## A duplicate payment request\n")
	section, _, _ = strings.Cut(section, "\n#")
	blocks := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) != 2 {
		t.Fatalf("the payment in docs/fencing.md has %d SQL blocks, want 2", len(blocks))
	}
	address := newDatabase(t)
	for _, statement := range append(strings.Split(blocks[0][1], ";\n"), "INSERT INTO accounts VALUES ('ann', 1000)") {
		execute(t, address, statement)
	}
	const payments, callers, cents = 8, 6, 100
	pool := newPool(t, address)
	var paid atomic.Int64
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for i := range 2 * payments {
				done, err := pool.Exec(t.Context(), blocks[1][1], fmt.Sprint("request ", i%payments), "ann", cents)
				if err != nil {
					t.Error(err)
				}
				paid.Add(done.RowsAffected())
			}
		})
	}
	all.Wait()
	var left int64
	if err := pool.QueryRow(t.Context(), "SELECT cents FROM accounts").Scan(&left); err != nil {
		t.Fatal(err)
	}
	if paid.Load() != payments || left != 1000-payments*cents {
		t.Errorf("%d payments of %d were made, and %d cents are left", paid.Load(), payments, left)
	}
	if _, err := pool.Exec(t.Context(), blocks[1][1], "too much", "ann", 1000); err == nil {
		t.Error("a payment above the balance succeeded")
	}
	if done, err := pool.Exec(t.Context(), blocks[1][1], "too much", "ann", 1); err != nil || done.RowsAffected() != 1 {
		t.Errorf("retrying a rejected payment: %v", err)
	}
}
