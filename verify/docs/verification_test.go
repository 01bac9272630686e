package docs

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const verification = "verify/README.md"

// citedTest matches `DIR TestName`, and `TestName` for a test in the page's own directory.
var citedTest = regexp.MustCompile("`(?:(\\S+) )?(Test\\w+)`")

// readPage returns the file at a path relative to the repository root.
func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// testSource returns the concatenated test files of a package.
func testSource(t *testing.T, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(root, dir))
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), "_test.go") {
			source.WriteString(readPage(t, filepath.Join(dir, entry.Name())))
		}
	}
	return source.String()
}

func TestCitedTestsExist(t *testing.T) {
	sources := make(map[string]string)
	cited := citedTest.FindAllStringSubmatch(readPage(t, verification), -1)
	if len(cited) == 0 {
		t.Error("no tests were found")
	}
	for _, m := range cited {
		dir, name := cmp.Or(m[1], filepath.Dir(verification)), m[2]
		if sources[dir] == "" {
			sources[dir] = testSource(t, dir)
		}
		if !strings.Contains(sources[dir], "\nfunc "+name+"(") {
			t.Errorf("%s has no %s", dir, name)
		}
	}
}

// storeRows returns "HEADING: STORE" for each table row that satisfies keep.
func storeRows(page string, keep func(row string) bool) []string {
	var rows []string
	heading := ""
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			heading = strings.Trim(line, "# \n")
		}
		if strings.HasPrefix(line, "| ") && !strings.HasPrefix(line, "| store |") && keep(line) {
			store, _, _ := strings.Cut(line[2:], " |")
			rows = append(rows, heading+": "+store)
		}
	}
	return rows
}

func TestEveryGuaranteeHasATest(t *testing.T) {
	guarantees := storeRows(readPage(t, "docs/guarantees.md"), func(string) bool { return true })
	if len(guarantees) == 0 {
		t.Error("no guarantees were found")
	}
	tested := storeRows(readPage(t, verification), citedTest.MatchString)
	for _, guarantee := range guarantees {
		i := slices.Index(tested, guarantee)
		if i < 0 {
			t.Errorf("%s cites no test for %q", verification, guarantee)
			continue
		}
		tested = slices.Delete(tested, i, i+1) // a store can have several rows
	}
}
