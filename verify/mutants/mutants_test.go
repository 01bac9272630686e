package mutants

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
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
	if _, err := tree.mutate(m); err == nil {
		t.Error("Old matched across an ordinary comment")
	}
	const text = "if free {\n\treturn // mutant: a\n}\nif free { // mutant: b\n\treturn\n}\n"
	tree = write(text)
	if got, err := tree.mutate(m); err != nil || got != "if free {\n\treturn\n}\nif true {\n\treturn\n}\n" {
		t.Errorf("changed to %q, %v", got, err)
	}
	if _, err := tree.mutate(Mutant{Mark: "a", Old: "if free", New: "if true"}); err == nil {
		t.Error("mutant was applied to an unmarked line")
	}
	if _, err := tree.mutate(Mutant{Mark: "c", Old: "if free", New: "if true"}); err == nil {
		t.Error("an unknown mark was accepted")
	}
}

// hasTest returns an error if a test that m names does not exist.
func hasTest(m Mutant) error {
	if m.IsPython() {
		return hasPythonTest(m)
	}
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

func hasPythonTest(m Mutant) error {
	text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(m.PythonModule())))
	if err != nil {
		return err
	}
	_, function, _ := strings.Cut(m.Pytest, "::")
	if !strings.Contains(string(text), "\ndef "+function+"(") {
		return fmt.Errorf("%s has no test %s", m.PythonModule(), function)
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

func TestOnlyAFailedTestKillsAMutant(t *testing.T) {
	for output, want := range map[string]bool{
		"--- FAIL: TestA (0.00s)\n":                   true,
		"panic: test timed out after 2m0s\n":          true,
		"a.go:1: undefined\nFAIL\ta [build failed]\n": false,
		"go: no space left on device\n":               false,
		"":                                            false,
	} {
		if detail, killed := verdict(Mutant{}, output, errors.New("exit status 1")); killed != want {
			t.Errorf("output %q: killed = %t (%s), want %t", output, killed, detail, want)
		}
	}
}

func TestOnlyAFailedPythonTestKillsAMutant(t *testing.T) {
	m := Mutant{Pytest: "test_a.py::test_b"}
	for output, want := range map[string]bool{
		"FAILED tests/test_a.py::test_b - assert 1 == 2\n":       true,
		"FAILED tests/test_a.py::test_b[3] - Failed: Timeout\n":  true,
		"FAILED tests/test_a.py::test_b - NameError: name 'x'\n": false,
		"ERROR tests/test_a.py::test_b - OSError\n":              false,
		"ERROR tests/test_a.py\n1 error in 0.1s\n":               false,
		"ERROR: not found: tests/test_a.py::test_b\n":            false,
		"SyntaxError: invalid syntax\n":                          false,
		"":                                                       false,
	} {
		if detail, killed := pytestVerdict(m, output, errors.New("exit status 1")); killed != want {
			t.Errorf("output %q: killed = %t (%s), want %t", output, killed, detail, want)
		}
	}
}

func TestPythonMutantChangesOnlyACopyOfThePackage(t *testing.T) {
	const source = "if free:  # mutant: a\n    pass\n"
	files := fstest.MapFS{
		"python/src/redlatch/_lock.py":   {Data: []byte(source)},
		"python/build/redlatch/_lock.py": {Data: []byte(source)}, // its mark is not a duplicate
	}
	original, changed := t.TempDir(), t.TempDir()
	if err := os.CopyFS(original, files); err != nil {
		t.Fatal(err)
	}
	tree, err := Open(original)
	if err != nil {
		t.Fatal(err)
	}
	module, err := tree.copyPythonPackage(Mutant{Mark: "a", Old: "free", New: "True"}, changed)
	if err != nil || module != "redlatch._lock" {
		t.Fatalf("changed the module %q, %v", module, err)
	}
	for dir, want := range map[string]string{changed: "if True:\n    pass\n", tree.path(pythonSourceDir): source} {
		if got, err := os.ReadFile(filepath.Join(dir, "redlatch", "_lock.py")); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", dir, got, err, want)
		}
	}
}
