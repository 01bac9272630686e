package mutants

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// The table of hazards cites only mutants that exist, and every hazard mutant.
func TestHazardsMatchMutants(t *testing.T) {
	text, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	uncited := slices.Concat(hazardMutants, sqlMutants, burstMutants, queueMutants)
	for _, cited := range regexp.MustCompile("`-only '([^']+)'`").FindAllStringSubmatch(string(text), -1) {
		pattern, err := regexp.Compile(cited[1])
		if err != nil {
			t.Fatal(err)
		}
		matches := func(m Mutant) bool { return pattern.MatchString(m.Name) }
		if !slices.ContainsFunc(All(), matches) {
			t.Errorf("no mutant matches %q", cited[1])
		}
		uncited = slices.DeleteFunc(uncited, matches)
	}
	for _, m := range uncited {
		t.Errorf("no hazard cites %q", m.Name)
	}
}
