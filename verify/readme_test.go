//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

func TestReadmeCommandsExist(t *testing.T) {
	text, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`go (run|test)(?: -tags proof)? (\.\S*?)(?: -run '?(Test\w+|[\w|]+)'?[^\n]*?)?[ `+"`;]").FindAllStringSubmatch(string(text), -1)
	if len(commands) < 15 {
		t.Errorf("found only %d commands; has the table format changed?", len(commands))
	}
	for _, c := range commands {
		dir := filepath.Join("..", c[2])
		if _, err := os.Stat(dir); err != nil {
			t.Errorf("%s: %v", c[0], err)
		}
		if c[1] == "run" || c[3] == "" {
			continue
		}
		if err := exec.Command("grep", "-rqE", "--include=*_test.go", "func Test\\w*("+c[3]+")|func ("+c[3]+")", dir).Run(); err != nil {
			t.Errorf("no test in %s matches %s", c[2], c[3])
		}
	}
}
