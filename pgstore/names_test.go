package pgstore

import (
	"slices"
	"strings"
	"testing"
)

func TestNamesScansOnlyItsPrefix(t *testing.T) {
	t.Parallel()
	s := newStore(t, with(newSchema(t), "enable_seqscan=off"), Options{})
	prefixes := []string{"a%", "a_", "a!", `a\`, "ab", "aü"}
	for _, prefix := range prefixes {
		acquire(t, s, prefix+"1")
	}
	for _, prefix := range prefixes {
		var got []string
		for name, err := range s.Names(t.Context(), prefix) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, name)
		}
		if !slices.Equal(got, []string{prefix + "1"}) {
			t.Errorf("Names(%q) = %q", prefix, got)
		}
	}
	lines, err := collect(t.Context(), s.db, column[string], "EXPLAIN "+s.table.Load().names, "", "a_b")
	if plan := strings.Join(lines, "\n"); err != nil || !strings.Contains(plan, "< 'a_c'") {
		t.Errorf("the scan has no upper bound: %v\n%s", err, plan)
	}
}
