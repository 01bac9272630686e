//go:build unix

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/verify/torture"
)

const goMod = "module a\n"

func mustGit(t *testing.T, args ...string) {
	t.Helper()
	if _, err := git(append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func commit(t *testing.T, name, text string) {
	t.Helper()
	write(t, name, text)
	mustGit(t, "add", "--all")
	mustGit(t, "commit", "--quiet", "--allow-empty", "--message=change")
}

func enterNewRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	mustGit(t, "init", "--quiet", "--initial-branch=main")
	write(t, "a/go.mod", goMod)
	commit(t, passesFile, "")
}

func passing(name string) proof {
	return fixed(name, "", wholeTree, func(context.Context) outcome { return outcome{count: 1} })
}

// check runs the release check, and returns the names of the parts that it ran.
func check(t *testing.T, parts ...proof) (ran, output string, err error) {
	var b strings.Builder
	var started []string
	err = checkRelease(t.Context(), &b, parts, parts, func(p proof) result {
		started = append(started, p.name)
		return p.within(t.Context(), 0, 0)
	})
	return strings.Join(started, " "), b.String(), err
}

func TestReleaseCheckContinuesAfterFailureAndResumes(t *testing.T) {
	enterNewRepository(t)
	t.Setenv("TMPDIR", t.TempDir())
	empty := fixed("c", "", wholeTree, func(context.Context) outcome { return outcome{} })
	ran, table, err := check(t, script("a", "", wholeTree, "true"), script("b", "", wholeTree, "false"), empty, passing("d"))
	if ran != "a b c d" || err == nil || !strings.Contains(err.Error(), "(b, c)") {
		t.Fatalf("the first run started %q, and returned %v", ran, err)
	}
	if !regexp.MustCompile(`\na .*s  passed\nb .* FAILED\nc .* FAILED\nd .*s  passed\n`).MatchString(table) {
		t.Errorf("wrong table:\n%s", table)
	}
	for _, want := range []string{"b c", ""} {
		if ran, _, err := check(t, passing("a"), passing("b"), passing("c"), passing("d")); ran != want || err != nil {
			t.Errorf("a later run started %q, want %q (%v)", ran, want, err)
		}
	}
}

func TestEachRunRewritesThePasses(t *testing.T) {
	enterNewRepository(t)
	a, b := passing("a"), passing("b")
	a.inputs, b.inputs = inputs{files: []string{"a.txt"}}, inputs{files: []string{"b.txt"}}
	wantPasses := func(names string) {
		t.Helper()
		text, err := os.ReadFile(passesFile)
		got := regexp.MustCompile(` \w{16} \w+\n`).ReplaceAllString(string(text), ";")
		if got != names || err != nil {
			t.Fatalf("the file has %q, want the passes %q (%v)", text, names, err)
		}
	}
	if _, _, err := check(t, a, b, passing("removed")); err != nil {
		t.Fatal(err)
	}
	wantPasses("a;b;removed;")

	commit(t, "a.txt", "an edit")
	if err := checkRelease(t.Context(), io.Discard, []proof{a, b}, nil, nil); err == nil {
		t.Error("the status is complete, although a pass is outdated")
	}
	wantPasses("a;b;removed;")

	failing := script("a", "", a.inputs, "false")
	t.Setenv("TMPDIR", t.TempDir())
	if ran, _, err := check(t, failing, b); ran != "a" || err == nil {
		t.Errorf("the check ran %q, and returned %v", ran, err)
	}
	wantPasses("b;")

	if ran, _, err := check(t, a, b); ran != "a" || err != nil {
		t.Errorf("the check ran %q, and returned %v", ran, err)
	}
	wantPasses("a;b;")
}

func TestCloneResumesFromCommittedPasses(t *testing.T) {
	enterNewRepository(t)
	if _, _, err := check(t, passing("a")); err != nil {
		t.Fatal(err)
	}
	mustGit(t, "commit", "--quiet", "--all", "--message=passes")
	clone := t.TempDir()
	mustGit(t, "clone", "--quiet", ".", clone)
	t.Chdir(clone)
	if ran, _, err := check(t, passing("a"), passing("b")); ran != "b" || err != nil {
		t.Errorf("the clone ran %q, want only b (%v)", ran, err)
	}
}

func TestConcurrentPartsKeepEachOthersPasses(t *testing.T) {
	enterNewRepository(t)
	var parts []proof
	for i := range 4 * maxConcurrent {
		p := passing(strconv.Itoa(i))
		p.concurrent = true
		parts = append(parts, p)
	}
	run := func(p proof) result { return p.within(t.Context(), 0, 0) }
	if err := checkRelease(t.Context(), io.Discard, parts, parts, run); err != nil {
		t.Error(err)
	}
}

func TestPassIsNotRecordedIfTheTreeChanges(t *testing.T) {
	for name, edit := range map[string]func(*testing.T, string, string){"committed": commit, "uncommitted": write} {
		t.Run(name, func(t *testing.T) {
			enterNewRepository(t)
			_, output, err := check(t, fixed("a", "", wholeTree, func(context.Context) outcome {
				edit(t, "new.txt", "")
				return outcome{count: 1}
			}))
			if err == nil || !strings.Contains(output, "not recorded") {
				t.Errorf("the check returned %v:\n%s", err, output)
			}
		})
	}
}

func TestPassIsNotRecordedIfAnEditIsRevertedDuringThePart(t *testing.T) {
	enterNewRepository(t)
	writing := func(name, text string) proof {
		return fixed(name, "", wholeTree, func(context.Context) outcome {
			write(t, "a/go.mod", text)
			return outcome{count: 1}
		})
	}
	_, output, err := check(t, writing("edit", "edited"), writing("revert", goMod))
	if err == nil || !strings.Contains(err.Error(), "(edit, revert)") {
		t.Errorf("the check returned %v:\n%s", err, output)
	}
}

func TestPartsDoNotInheritVariablesThatSelectOtherCode(t *testing.T) {
	enterNewRepository(t)
	var parts []proof
	for _, name := range []string{"REDLATCH_BIN", "REDLATCH_TEST_BINARY", "PYTHONPATH", "PYTEST_ADDOPTS"} {
		t.Setenv(name, "other")
		parts = append(parts, script(name, "", wholeTree, "sh", "-c", "! printenv "+name))
	}
	if _, _, err := check(t, parts...); err != nil {
		t.Error(err)
	}
}

func TestReleaseCheckRefusesGoFlagsThatOmitTests(t *testing.T) {
	for flags, want := range map[string]string{
		"-run=TestA":                  "",
		"-trimpath --test.skip=TestA": "",
		"'-skip=Test A'":              "",
		"-list=.":                     "",
		"-overlay=other.json":         "",
		"-trimpath -tags=dry-run":     "a",
	} {
		t.Run(flags, func(t *testing.T) {
			enterNewRepository(t)
			t.Setenv("GOFLAGS", flags)
			if ran, _, err := check(t, passing("a")); ran != want || (err != nil) != (want == "") {
				t.Errorf("the check ran %q, want %q (%v)", ran, want, err)
			}
		})
	}
}

func TestReleaseHasEachPartOnce(t *testing.T) {
	t.Chdir("../../..")
	release, err1 := releaseProofs()
	regular, err2 := regularProofs()
	prerelease, err3 := prereleaseProofs()
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	all := names(release)
	for _, name := range append(names(slices.Concat(regular, prerelease)), "ci/readme", "windows", "platforms", "rehearsal", "race", "mutants", "pytest/breaking") {
		isOptional := strings.HasPrefix(name, "torture/") || name == "tests/bench"
		if !slices.Contains(all, name) && !isOptional {
			t.Errorf("a release does not require %s", name)
		}
	}
	for _, topology := range torture.Topologies() {
		if slices.Contains(all, "torture/"+topology) == slices.Contains(all, "mixed/"+topology) {
			t.Errorf("a release does not have exactly one torture run on %s", topology)
		}
	}
	if len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("a part is listed twice in %q", all)
	}
}

func TestReleaseRunsFaultsFirstAndItsLongestBuildsLast(t *testing.T) {
	t.Chdir("../../..")
	release, err := releaseProofs()
	if err != nil {
		t.Fatal(err)
	}
	all := names(release)
	wantFirst := []string{"tests/verify/bursts", "tests/verify/ledgers", "tests/verify/maintenance", "tests/verify/torture"}
	for _, name := range names(slices.Concat(tortureProofs(), mixedProofs(), pythonProofs(), maintenanceProofs())) {
		if slices.Contains(all, name) { // a mixed run replaces the plain run of its topology
			wantFirst = append(wantFirst, name)
		}
	}
	slices.Sort(wantFirst)
	if first := names(release[:len(wantFirst)]); !slices.Equal(first, wantFirst) {
		t.Errorf("the check begins with %q, want %q in any order", first, wantFirst)
	}
	wantLast := []string{"mutants", "platforms", "rehearsal", "tests/verify/released", "windows"}
	if last := names(release[len(release)-len(wantLast):]); !slices.Equal(last, wantLast) {
		t.Errorf("the check ends with %q, want %q in any order", last, wantLast)
	}
}

func TestProofFileSelectsTheTestsThatItExtends(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "a_test.go", `package a
		var stores = map[string]func(){}
		func open()         {}
		func eachStore()    { _ = stores }
		func TestIndirect() { eachStore() }
		func TestRounds()   { _ = rounds }
		func TestOther()    { open() }`)
	write(t, "a_proof_test.go", "package a\nconst rounds = 9\nfunc init() { stores[`new`] = open }")
	got, err := extendedTests("a_proof_test.go")
	if want := []string{"TestIndirect", "TestRounds"}; !slices.Equal(got, want) {
		t.Errorf("extendedTests = %q, %v; want %q", got, err, want)
	}
}
