package pgstore

import (
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestManyProcessesMakeOneTable(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	var all sync.WaitGroup
	for range 8 {
		s := newStore(t, address, Options{})
		all.Go(func() {
			if _, err := s.Join(t.Context(), "n", claim(long)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// What a later release does to the table of this one.
func TestATableIsBroughtToALaterVersionWithItsLocks(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	s := newStore(t, address, Options{})
	mine := claim(long)
	h := grip{"n", mine, join(t, s, "n", mine, lease.Held)}
	execute(t, address, "ALTER TABLE redlatch_locks ADD COLUMN more int; COMMENT ON TABLE redlatch_locks IS 'redlatch schema 2'")
	renews(t, s, h) // a process of this release that runs meanwhile

	_, err := newStore(t, address, Options{}).Inspect(t.Context(), "n")
	if !errors.Is(err, lease.ErrNewer) || kindOf(t, err) != driver.Refused {
		t.Errorf("a process of this release that starts after that: %v, want lease.ErrNewer", err)
	}
}

func TestATableIsNotMadeWhereThatIsForbidden(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	s := newStore(t, address, Options{NoCreate: true})
	if _, err := s.Inspect(t.Context(), "n"); !errors.Is(err, ErrNoTable) || !strings.Contains(err.Error(), Schema) {
		t.Fatalf("%v, want the SQL that makes the table", err)
	}
	execute(t, address, Schema)
	join(t, s, "n", claim(long), lease.Held)
}

func TestATableThatIsDroppedIsMadeAgain(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	s := newStore(t, address, Options{})
	join(t, s, "n", claim(long), lease.Held)
	execute(t, address, "DROP TABLE redlatch_locks")
	if _, err := s.Join(t.Context(), "n", claim(long)); err == nil {
		t.Error("the holder's table is gone, and no notice comes")
	}
	join(t, s, "n", claim(long), lease.Held)
}

// `go run ./verify/cmd/proof -only newest` runs all tests on PostgreSQL 10. This one finds the words that came in once already.
func TestStatementsAreForPostgreSQL10(t *testing.T) {
	comment, later := regexp.MustCompile(`--.*`), regexp.MustCompile(`(?i)\bMATERIALIZED\b|\bstarts_with\b`)
	s := statementsFor(tableName)
	for _, statement := range []string{Schema, s.join, s.leave, s.read, s.lock, s.write, s.create, s.sweep, s.names, guardSQL, locateSQL, elsewhereSQL} {
		if word := later.FindString(comment.ReplaceAllString(statement, "")); word != "" {
			t.Errorf("PostgreSQL 10 does not know %s:\n%s", word, statement)
		}
	}
}

// A table of that name may be another program's, or one that was made by hand and is not quite right.
func TestAnotherTableOfThatNameIsAConflict(t *testing.T) {
	t.Parallel()
	right := strings.Replace(Schema, "PRIMARY KEY", "NOT NULL", 1)
	for what, table := range map[string]string{
		"another program's":   "CREATE TABLE redlatch_locks (id int)",
		"no primary key":      right,
		"one column too many": Schema + "; ALTER TABLE redlatch_locks ADD more int NOT NULL",
	} {
		address := newDatabase(t)
		execute(t, address, table)
		_, err := newStore(t, address, Options{}).Join(t.Context(), "n", claim(long))
		if err == nil || kindOf(t, err) != driver.Misplaced || !strings.Contains(err.Error(), "redlatch_locks") {
			t.Errorf("%s: %v", what, err)
		}
	}
}
