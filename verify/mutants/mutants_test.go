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

// A change to mutated code must also update its mutants.
func TestEveryMutantApplies(t *testing.T) {
	tree, err := Open(root)
	if err != nil {
		t.Fatal(err)
	}
	names := make(map[string]bool)
	for _, m := range All() {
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
}

func TestMutantAppliesOnlyToUniqueTextInItsFunction(t *testing.T) {
	const (
		goText = "package p\n\n// f reports whether it is free.\nfunc f() bool { return free }\n\n" +
			"func (l *lock[T]) f() bool {\n\treturn free\n}\n\nfunc twice() bool { return free || free }\n\nfunc none() {}\n"
		pythonText = "class Lock:\n    @overload\n    def f(self): ...\n\n    async def f(\n        self,\n    ):\n        return free\n\n" +
			"    def none(self): ...\n\n    def f2(self):\n        return free\n\n\ndef f():\n    return free\n"
		doesNotApply = 0
	)
	for _, test := range []struct {
		file, text, function string
		wantLine             int
	}{
		{"a.go", goText, "f", 4},
		{"a.go", goText, "lock.f", 7},
		{"a.go", goText, "twice", doesNotApply},
		{"a.go", goText, "none", doesNotApply},
		{"a.go", goText, "absent", doesNotApply},
		{"a.go", goText, "", doesNotApply},
		{"a.py", pythonText, "Lock.f", 8},
		{"a.py", pythonText, "f", 17},
		{"a.py", pythonText, "Lock.none", doesNotApply},
		{"a.py", pythonText, "f2", doesNotApply},
		{"a.lua", "local a\nreturn free\n", "", 2},
		{"a.lua", "return held\n", "", doesNotApply},
	} {
		m := Mutant{File: test.file, Func: test.function, Old: "free", New: "CHANGED"}
		got, err := m.change(test.text)
		if test.wantLine == doesNotApply {
			if err == nil {
				t.Errorf("%s, %q: the mutant was applied:\n%s", test.file, test.function, got)
			}
			continue
		}
		lines := strings.Split(test.text, "\n")
		lines[test.wantLine-1] = strings.Replace(lines[test.wantLine-1], m.Old, m.New, 1)
		if want := strings.Join(lines, "\n"); err != nil || got != want {
			t.Errorf("%s, %q: changed to %q, %v; want %q", test.file, test.function, got, err, want)
		}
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
	for run := range strings.SplitSeq(m.Run, "|") {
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
	const file, source = "python/src/redlatch/_lock.py", "if free:\n    pass\n"
	files := fstest.MapFS{file: {Data: []byte(source)}}
	original, changed := t.TempDir(), t.TempDir()
	if err := os.CopyFS(original, files); err != nil {
		t.Fatal(err)
	}
	tree, err := Open(original)
	if err != nil {
		t.Fatal(err)
	}
	module, err := tree.copyPythonPackage(Mutant{File: file, Old: "free", New: "True"}, changed)
	if err != nil || module != "redlatch._lock" {
		t.Fatalf("changed the module %q, %v", module, err)
	}
	for dir, want := range map[string]string{changed: "if True:\n    pass\n", tree.path(pythonSourceDir): source} {
		if got, err := os.ReadFile(filepath.Join(dir, "redlatch", "_lock.py")); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", dir, got, err, want)
		}
	}
}
