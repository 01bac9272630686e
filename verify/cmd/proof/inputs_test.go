//go:build unix

package main

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// readRepository returns the parts of a release and this repository's working tree, which may have
// changes.
func readRepository(t *testing.T) ([]proof, tree) {
	t.Helper()
	t.Chdir("../../..")
	parts, err := releaseProofs()
	if err != nil {
		t.Fatal(err)
	}
	names, err := git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		t.Fatal(err)
	}
	var files tree
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		if text, err := os.ReadFile(name); err == nil && name != passesFile { // a file may have been deleted
			files = append(files, newFile(name, "original", string(text)))
		}
	}
	if err := files.resolvePackages(); err != nil {
		t.Fatal(err)
	}
	return parts, files
}

// edited returns a copy of the tree, in which the first match of a pattern in one file is replaced.
func edited(t *testing.T, files tree, name, pattern, replacement string) tree {
	t.Helper()
	i := slices.IndexFunc(files, func(f *file) bool { return f.path == name })
	if i < 0 {
		t.Fatalf("%s does not exist", name)
	}
	f := *files[i]
	match := regexp.MustCompile(pattern).FindStringIndex(f.text)
	if match == nil {
		t.Fatalf("%s does not match %s", name, pattern)
	}
	changed := newFile(name, "edited", f.text[:match[0]]+replacement+f.text[match[1]:])
	f.object, f.unversioned = changed.object, changed.unversioned
	return slices.Replace(slices.Clone(files), i, i+1, &f)
}

func TestEditRepeatsOnlyThePartsThatItCanAffect(t *testing.T) {
	const (
		anyFile       = `ci/(readme|harness|oldest-python|wheel)|tests/verify/browser`
		anyEdit       = anyFile + `|ci/(lint|race)`
		anyGoEdit     = anyEdit + `|ci/tidy`
		versionChecks = anyFile + `|ci/(install|package)|platforms`
		packaging     = `ci/package|platforms|windows|rehearsal|pytest/redis_py_install`
		pythonUsers   = packaging + `|mutants|ci/released|(pytest|python|maintenance)/.*|newest/(redis|valkey)-server` +
			`|tests/(cmd/redlatch/e2e|verify/(bursts|ledgers|maintenance|released|stampede|torture|wire))`
		commandUsers = pythonUsers + `|ci/(install|cross)|tests/verify/profile`
	)
	parts, files := readRepository(t)
	before := make(map[string]string)
	for _, p := range parts {
		before[p.name] = files.digest(p)
	}
	for _, tc := range []struct {
		name, file           string
		pattern, replacement string // by default, the edit changes only the file's hash
		repeats              string // matches the names of exactly the parts that repeat
	}{
		{name: "the suffix of the version", file: versionFile, pattern: `(-dev)?\n`, replacement: "\n", repeats: versionChecks},
		{name: "the number of the version", file: versionFile, pattern: `\d+`, replacement: "99", repeats: anyEdit + "|" + commandUsers},
		{name: "a pin", file: "pgstore/go.mod", pattern: `redlatch v\S+`, replacement: "redlatch v9.0.0", repeats: versionChecks + "|ci/tidy"},
		{name: "the sum of a pin", file: "pgstore/go.sum", pattern: `redlatch v\S+ h1:\S+`, replacement: "redlatch v9.0.0 h1:a=", repeats: versionChecks + "|ci/tidy"},
		{name: "a dependency", file: "pgstore/go.mod", pattern: `pgx/v5 v\S+`, replacement: "pgx/v5 v5.999.0", repeats: ".*"},
		{name: "the servers", file: ".ci/deps", repeats: ".*"},
		{name: "the definition of the parts", file: "verify/cmd/proof/torture.go", repeats: ".*"},
		{name: "a test of that definition", file: "verify/cmd/proof/main_test.go", repeats: anyGoEdit},

		{name: "the changelog", file: "CHANGELOG.md", repeats: anyEdit},
		{name: "a page for maintainers", file: ".github/RELEASING.md", repeats: anyEdit},
		{name: "a workflow", file: ".github/workflows/ci.yml", repeats: anyEdit},
		{
			name: "a page whose examples a proof runs", file: "docs/python/workers.md",
			repeats: anyEdit + `|pytest/workers|windows|tests/cmd/redlatch/e2e|newest/(redis|valkey)-server`,
		},

		{name: "a Python test", file: "python/tests/test_lock_all.py", repeats: anyEdit + `|windows|mutants|pytest/.*`},
		{name: "a Python test for Unix", file: "python/tests/test_redis_py_expiry.py", repeats: anyEdit},
		{name: "the test of a Python mutant", file: "python/tests/test_trust.py", repeats: anyEdit + `|mutants`},
		{name: "a Python proof", file: "python/tests/test_orm_recipes.py", repeats: anyEdit + `|pytest/orm_recipes`},
		{name: "its support file", file: "python/tests/orms/flask_shop.py", repeats: anyEdit + `|pytest/orm_recipes`},
		{name: "a shared support file", file: "python/tests/topologies.py", repeats: anyEdit + `|pytest/(patterns|redis_py_faults)`},
		{name: "the fixtures", file: "python/tests/conftest.py", repeats: anyEdit + `|windows|mutants|pytest/.*`},
		{name: "the Python package", file: "python/src/redlatch/_client.py", repeats: anyEdit + "|" + pythonUsers},

		{name: "a test of a store", file: "zkstore/sweep_test.go", repeats: anyGoEdit + `|race|tests/zkstore`},
		{name: "a Go proof", file: "cmd/redlatch/e2e/scale_proof_test.go", repeats: anyGoEdit + `|tests/cmd/redlatch/e2e`},
		{name: "a proof's worker", file: "verify/maintenance/worker.py", repeats: anyEdit + `|ci/cross|tests/verify/maintenance|maintenance/.*`},
		{name: "the simulator", file: "verify/sim/search.go", repeats: anyGoEdit + `|ci/cross|games(/.*)?|mutants`},
		{name: "the command", file: "cmd/redlatch/internal/cli/root.go", repeats: anyGoEdit + "|" + commandUsers},

		{name: "Wine's setup", file: ".ci/wine", repeats: anyEdit + `|windows`},
		{name: "the script that tags", file: ".ci/release", repeats: anyEdit + `|rehearsal`},
		{name: "the script that builds the files", file: ".ci/dist", repeats: anyEdit + "|" + packaging},
	} {
		t.Run(tc.name, func(t *testing.T) {
			after, want := edited(t, files, tc.file, tc.pattern, tc.replacement), regexp.MustCompile(`^(`+tc.repeats+`)$`)
			for _, p := range parts {
				if repeats := after.digest(p) != before[p.name]; repeats != want.MatchString(p.name) {
					t.Errorf("%s repeats: %t", p.name, repeats)
				}
			}
		})
	}
}

func TestEditToAStoreRepeatsThePartsThatImportIt(t *testing.T) {
	parts, files := readRepository(t)
	for _, tc := range []struct{ file, repeats, keeps string }{
		{"ruff.toml", "ci/lint", "games mixed/files windows rehearsal mutants"},
		{".ci/run", "ci/cross rehearsal", "games windows"},
		{"lease/time.go", "games mixed/files windows rehearsal etcd/v3.5 newest/postgresql mutants", ""},
		{"pgstore/statements.go", "newest/postgresql mixed/postgres race windows rehearsal", "etcd/v3.5 games tests/zkstore"},
		{"redisstore/internal/protocol/scripts/join.lua", "duel newest/valkey-server pytest/mutex", "etcd/v3.5 newest/postgresql"},
		{"internal/testing/servertest/testdata/clock.c", "duel etcd/v3.5 pytest/mutex platforms", "games rehearsal ci/install"},
	} {
		after := edited(t, files, tc.file, "", "")
		for names, want := range map[string]bool{tc.repeats: true, tc.keeps: false} {
			for name := range strings.FieldsSeq(names) {
				p := partNamed(t, parts, name)
				if repeats := after.digest(p) != files.digest(p); repeats != want {
					t.Errorf("after an edit to %s, %s repeats: %t", tc.file, name, repeats)
				}
			}
		}
	}
}

func partNamed(t *testing.T, parts []proof, name string) proof {
	t.Helper()
	i := slices.IndexFunc(parts, func(p proof) bool { return p.name == name })
	if i < 0 {
		t.Fatalf("no part is named %s", name)
	}
	return parts[i]
}

var (
	// pathInTest matches a path in a string, if it leaves the package or is a page of the manual.
	pathInTest = regexp.MustCompile(`["=]((?:\.\./)+[\w./-]+|docs/[\w./-]+\.md)"`)

	// scriptInPython matches a script of .ci in a path that a Python test builds.
	scriptInPython = regexp.MustCompile(`"\.ci(?:/|" / ")([\w-]+)"`)

	// scriptInScript matches a script of .ci that another one runs or sources.
	scriptInScript = regexp.MustCompile(`(?m)^[^#\n]*?(\.ci/[\w-]+)`)
)

// namedPaths returns the paths outside its own directory that a test or a script of .ci names.
func namedPaths(f *file) (paths []string) {
	switch {
	case isGoTest(f.path):
		for _, match := range pathInTest.FindAllStringSubmatch(f.text, -1) {
			if strings.HasPrefix(match[1], "../") {
				match[1] = path.Join(f.owner, match[1])
			}
			paths = append(paths, match[1])
		}
	case strings.HasPrefix(f.path, pythonTestDir):
		for _, match := range scriptInPython.FindAllStringSubmatch(f.text, -1) {
			paths = append(paths, ".ci/"+match[1])
		}
	case f.path == ".ci/deps": // it calls .ci/python only to check that an interpreter exists
	case path.Dir(f.path) == ".ci" && f.path != ".ci/run": // each stage runs only some lines of .ci/run
		for _, match := range scriptInScript.FindAllStringSubmatch(f.text, -1) {
			paths = append(paths, match[1])
		}
	}
	return paths
}

func TestInputsIncludeThePathsInTests(t *testing.T) {
	parts, files := readRepository(t)
	named := make(map[*file][]string)
	for _, f := range files {
		named[f] = namedPaths(f)
	}
	includes := func(files tree, name string) bool {
		return slices.ContainsFunc(files, func(f *file) bool {
			return strings.HasPrefix(f.path+"/", name+"/") && !isCommon(f) // a go.mod does not stand for its directory
		})
	}
	for _, p := range parts {
		own, _ := files.filesOf(p.inputs)
		for _, f := range own {
			if isGoTest(f.path) && !matches(p.inputs.tested, f.owner) {
				continue // the part only analyzes it
			}
			for _, name := range named[f] {
				if !includes(own, name) && includes(files, name) {
					t.Errorf("%s names %s: add it to the inputs of %s", f.path, name, p.name)
				}
			}
		}
	}
}

// A pattern that matches nothing, as after a rename, would let a pass outlive a change.
func TestEveryPatternOfTheInputsMatches(t *testing.T) {
	parts, files := readRepository(t)
	all := inputs{files: common}
	for _, p := range parts {
		all = all.and(p.inputs)
	}
	for user, used := range usedByTests {
		all = all.and(used)
		if strings.HasPrefix(user, pythonTestDir) {
			all.pytest = append(all.pytest, user)
		} else {
			all.tested = append(all.tested, user)
		}
	}
	check := func(patterns []string, nameOf func(*file) string) {
		slices.Sort(patterns)
		for _, pattern := range slices.Compact(patterns) {
			if !slices.ContainsFunc(files, func(f *file) bool { return matches([]string{pattern}, nameOf(f)) }) {
				t.Errorf("nothing matches %s", pattern)
			}
		}
	}
	check(slices.Concat(all.files, all.pytest), func(f *file) string { return f.path })
	check(slices.Concat(all.built, all.tested), func(f *file) string { return f.owner })
}

func TestInputsIncludeThePackagesForWindows(t *testing.T) {
	t.Chdir("../../..")
	list, err := exec.Command("bash", "-c", `eval "$(grep ^packages= .ci/windows)" && echo "${packages[@]}"`).Output()
	packages := strings.Fields(string(list))
	if err != nil || len(packages) == 0 {
		t.Fatalf("found no packages in .ci/windows (%v)", err)
	}
	for _, dir := range packages {
		if !matches(windowsPackages, path.Clean(dir)) {
			t.Errorf("add %s to windowsPackages", dir)
		}
	}
}
