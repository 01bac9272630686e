package pgstore

import (
	"strings"
	"testing"
)

func TestUpdatesDoNotScanTheTable(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	execute(t, address, Schema+"INSERT INTO redlatch_locks SELECT i, 1, 1, 1, '', '' FROM generate_series(1, 2000) AS i; ANALYZE redlatch_locks")
	pool := newPool(t, address)
	s := statementsFor(tableName, advisoryPrivileges{mayWait: true, mayTry: true})
	for statement, args := range map[string][]any{
		s.read.many: {"[]"}, s.write.many: {"[]", "[]"}, s.writeUnguarded.many: {"[]", "[]"}, s.joinAll: {"[]", 0}, s.leaveAll: {"[]"},
		s.pass: {"1", "{", 0, ""}, s.read.one: {"1"}, s.write.one: {"1", 1, "1", 1, 1, 1, "", "", "[]"},
	} {
		var plan string
		if err := pool.QueryRow(t.Context(), "EXPLAIN (FORMAT YAML) "+statement, args...).Scan(&plan); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(plan, "Seq Scan") || !strings.Contains(plan, "Index Cond") {
			t.Errorf("the plan scans the table:\n%s", plan)
		}
	}
}

func TestStatementsHaveNoComments(t *testing.T) {
	files, err := sqlFiles.ReadDir("sql")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		statement := render(strings.TrimSuffix(file.Name(), ".sql"))
		if strings.Contains(statement, "--") || strings.Contains(statement, "/*") {
			t.Errorf("%s is sent with a comment", file.Name())
		}
		if strings.Count(statement, "'")%2 != 0 {
			t.Errorf("%s has an unterminated literal: two hyphens always begin a comment", file.Name())
		}
	}
}
