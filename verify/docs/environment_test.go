package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEnvironmentPageListsEveryVariable(t *testing.T) {
	const page = "docs/reference/environment.md"
	used := variablesInSource(t, "cmd/redlatch/internal", "python/src")
	delete(used, "REDLATCH_OVERRIDE") // redlatch.testing sets it for its own child processes

	listed := make(map[string]bool)
	for _, row := range regexp.MustCompile("(?m)^\\| `(REDLATCH_\\w+)`").FindAllStringSubmatch(readPage(t, page), -1) {
		name := row[1]
		listed[name] = true
		if !used[name] {
			t.Errorf("%s lists %s, which the source does not use", page, name)
		}
	}
	for name := range used {
		if !listed[name] {
			t.Errorf("%s has no row for %s", page, name)
		}
	}
}

// variablesInSource returns redlatch's environment variables that the code in dirs names. It omits tests.
func variablesInSource(t *testing.T, dirs ...string) map[string]bool {
	t.Helper()
	literal := regexp.MustCompile(`"(REDLATCH_\w+)"`)
	names := make(map[string]bool)
	for _, dir := range dirs {
		err := fs.WalkDir(os.DirFS(root), dir, func(file string, _ fs.DirEntry, err error) error {
			isSource := slices.Contains([]string{".go", ".py"}, path.Ext(file))
			if !isSource || strings.HasSuffix(file, "_test.go") {
				return err
			}
			for _, match := range literal.FindAllStringSubmatch(readPage(t, file), -1) {
				names[match[1]] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}
