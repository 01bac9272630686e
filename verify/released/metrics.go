package released

import (
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

//go:embed testdata/observers
var observers embed.FS

var alertName = regexp.MustCompile(`(?m)- alert: (\w+)$`)

// Metrics lists the metrics of the observers and the alert rules in a source tree. [Answers] has
// the metrics of serve.
func Metrics(root string) ([]string, error) {
	dir, err := os.MkdirTemp("", "redlatch-observers-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, observers); err != nil {
		return nil, err
	}
	binary := filepath.Join(dir, "observers")
	if err := buildWith(root, binary, "lockotel/observers", filepath.Join(dir, "testdata/observers/main.go")); err != nil {
		return nil, err
	}
	out, err := exec.Command(binary).Output()
	if err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	rules, err := os.ReadFile(filepath.Join(root, "packaging/alerts.yml"))
	for _, found := range alertName.FindAllSubmatch(rules, -1) {
		lines = append(lines, "alert: "+string(found[1]))
	}
	return sortedSet(lines), err
}
