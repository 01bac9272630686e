//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/internal/storeurl"
)

func TestHelpOfATopic(t *testing.T) {
	t.Parallel()
	root := start(t, "", "--help").want(0).out.String()
	for _, topic := range help.Topics {
		p := start(t, "", "help", topic.Name).want(0)
		path := filepath.Join("testdata", "help", "topic-"+topic.Name+".txt")
		if *update {
			if err := os.WriteFile(path, []byte(p.out.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if p.out.String() != string(want) || p.err.String() != "" {
			t.Errorf("redlatch help %s differs from %s; run with -update and review the diff", topic.Name, path)
		}
		if !strings.Contains(root, "  "+topic.Name+" ") {
			t.Errorf("redlatch --help does not name the topic %s", topic.Name)
		}
	}
}

func TestHelpForUnknownTopic(t *testing.T) {
	t.Parallel()
	for _, words := range [][]string{{"nosuch"}, {"run", "nosuch"}, {"config", "shaw"}, {"store", "nosuch"}, {""}} {
		p := start(t, "", append([]string{"help"}, words...)...).want(codeUsage)
		if p.out.String() != "" || !strings.Contains(p.err.String(), "unknown command or topic") {
			t.Errorf("help %q printed %q on stdout, %q on stderr", words, p.out.String(), p.err.String())
		}
	}
	if p := start(t, "", "help", "stor").want(codeUsage); !strings.Contains(p.err.String(), "did you mean redlatch help store?") {
		t.Errorf("output for a misspelled topic = %q", p.err.String())
	}
}

// Every scheme and parameter must be documented.
func TestStoreTopicIsComplete(t *testing.T) {
	t.Parallel()
	page, _ := help.FindTopic("store")
	for _, scheme := range storeurl.Schemes() {
		if !strings.Contains(page.Text, scheme+":") {
			t.Errorf("redlatch help store does not mention %s:", scheme)
		}
	}
	for _, parameter := range storeurl.Parameters() {
		if !strings.Contains(page.Text, "\n  "+parameter+"=") {
			t.Errorf("redlatch help store does not mention the parameter %s", parameter)
		}
	}
}

// The schemas are collected from the source code.
func TestTheJSONTopicNamesEverySchema(t *testing.T) {
	t.Parallel()
	page, _ := help.FindTopic("json")
	files, err := filepath.Glob("../internal/*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	schema := regexp.MustCompile(`"(redlatch\.[a-z]+/v\d+)"`)
	found := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range schema.FindAllStringSubmatch(string(text), -1) {
			found++
			if !strings.Contains(page.Text, "  "+m[1]+" ") {
				t.Errorf("%s writes %s, which redlatch help json does not mention", file, m[1])
			}
		}
	}
	if found < 10 {
		t.Errorf("only %d schemas found in our sources", found)
	}
}
