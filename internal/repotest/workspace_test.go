package repotest

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The go command downloads the go.mod of every required version, even of a workspace module, unless
// some module replaces it. A warm module cache hides that, and a fresh clone then fails to build.
func TestWorkspaceReplacesEverySibling(t *testing.T) {
	t.Chdir(repository)
	var all string
	for _, use := range regexp.MustCompile(`(?m)^\t(\.\S*)$`).FindAllStringSubmatch(readFile(t, "go.work"), -1) {
		all += readFile(t, filepath.Join(use[1], "go.mod"))
	}
	required := regexp.MustCompile(`(github\.com/redlatch/redlatch\S*) v\d`).FindAllStringSubmatch(all, -1)
	if len(required) == 0 {
		t.Fatal("no sibling requirement found")
	}
	for _, module := range required {
		if !strings.Contains(all, module[1]+" => .") {
			t.Errorf("no module replaces %s: add a replace directive to verify/go.mod", module[1])
		}
	}
}
