package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Readers search the page for the words of a message, so the page must follow any rewording.
func TestQuotedMessagesExist(t *testing.T) {
	var (
		table     = regexp.MustCompile(`(?m)^\| the message contains \|.*\n((?:\|.*\n)+)`)
		firstCell = regexp.MustCompile(`(?m)^\|[^|]+`)
		quotation = regexp.MustCompile("`([^`]+)`")
		source    = shippedSource(t)
		seen      = 0
	)
	for _, rows := range table.FindAllStringSubmatch(readPage(t, "docs/operations/troubleshooting.md"), -1) {
		cells := strings.Join(firstCell.FindAllString(rows[1], -1), "\n")
		for _, m := range quotation.FindAllStringSubmatch(cells, -1) {
			seen++
			if !strings.Contains(source, m[1]) {
				t.Errorf("docs/operations/troubleshooting.md quotes %q, which is not in the source", m[1])
			}
		}
	}
	if seen == 0 {
		t.Error("no messages were found")
	}
}

// shippedSource returns the text of the Go and Python files, without tests and examples.
func shippedSource(t *testing.T) string {
	t.Helper()
	var source strings.Builder
	unshipped := []string{"bench", "build", "e2e", "examples", "testing", "tests", "verify"}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		name := entry.Name()
		ignored := strings.HasPrefix(name, ".") || slices.Contains(unshipped, name)
		if entry.IsDir() && ignored {
			return filepath.SkipDir
		}
		isSource := strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".py")
		if !isSource || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		source.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return source.String()
}
