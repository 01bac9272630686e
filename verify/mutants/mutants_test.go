package mutants

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// A change to marked code must also update its mutants.
func TestEveryMutantApplies(t *testing.T) {
	tree, err := Open(root)
	if err != nil {
		t.Fatal(err)
	}
	used := make(map[string]bool)
	names := make(map[string]bool)
	for _, m := range All() {
		used[m.Mark] = true
		if names[m.Name] {
			t.Errorf("duplicate mutant name %q", m.Name)
		}
		names[m.Name] = true
		if _, err := tree.mutate(m); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
		if err := hasTest(m); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
	}
	for mark, file := range tree.files {
		if !used[mark] {
			t.Errorf("%s: no mutant has the mark %q", file, mark)
		}
	}
}

// A mutant applies only at its marked line.
func TestAMutantFindsItsLine(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "lock.go")
	write := func(text string) *Tree {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		tree, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		return tree
	}
	m := Mutant{Mark: "b", Old: "if free {\n\treturn", New: "if true {\n\treturn"}
	tree := write("if free {\n\treturn // mutant: a\n}\nif free { // why // mutant: b\n\treturn\n}\n")
	if _, err := tree.Apply(m); err == nil {
		t.Error("Old matched across an ordinary comment")
	}
	const text = "if free {\n\treturn // mutant: a\n}\nif free { // mutant: b\n\treturn\n}\n"
	tree = write(text)
	undo, err := tree.Apply(m)
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(file); string(got) != "if free {\n\treturn\n}\nif true {\n\treturn\n}\n" {
		t.Errorf("changed to %q", got)
	}
	if err := undo(); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(file); string(got) != text {
		t.Errorf("changed back to %q", got)
	}
	if _, err := tree.Apply(Mutant{Mark: "a", Old: "if free", New: "if true"}); err == nil {
		t.Error("mutant was applied to an unmarked line")
	}
	if _, err := tree.Apply(Mutant{Mark: "c", Old: "if free", New: "if true"}); err == nil {
		t.Error("Apply accepted an unknown mark")
	}
}

// hasTest returns an error if any alternative in m.Run matches no test in m.Dir.
func hasTest(m Mutant) error {
	tests, err := testsOf(m.Dir)
	if err != nil {
		return err
	}
	for _, run := range strings.Split(m.Run, "|") {
		first, _, _ := strings.Cut(run, "/")
		pattern, err := regexp.Compile(first)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(tests, pattern.MatchString) {
			return fmt.Errorf("no test in %s matches %s", m.Dir, run)
		}
	}
	return nil
}

var (
	testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	known    = make(map[string][]string) // cached test names by package
)

func testsOf(dir string) ([]string, error) {
	if tests, ok := known[dir]; ok {
		return tests, nil
	}
	files, err := filepath.Glob(filepath.Join(root, filepath.FromSlash(dir), "*_test.go"))
	if err != nil {
		return nil, err
	}
	var tests []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, found := range testFunc.FindAllStringSubmatch(string(text), -1) {
			tests = append(tests, found[1])
		}
	}
	known[dir] = tests
	return tests, nil
}

// Each design rule needs a mutant to show that it is necessary.
func TestEveryRuleHasAMutant(t *testing.T) {
	rules := []string{
		"6.1", "6.2", "6.3", "6.4", "6.5", "6.6", "6.7", "6.8", "6.9", "6.10",
		"7 keys", "7 join", "7 release", "7 order", "7 subscription", "7 ticket", "7 grant", "7 polls", "7 break", "7 scripts",
		"8 quorum", "8 fence", "8 strict", "8 cluster", "8 degrade", "9 guard", "files",
	}
	for _, rule := range rules {
		if !slices.ContainsFunc(All(), func(m Mutant) bool { return m.Rule == rule }) {
			t.Errorf("rule %s has no mutant", rule)
		}
	}
}
