package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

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
