// Package docs tests README.md and the pages in docs. Links must resolve, Go examples must compile,
// and shell examples must use existing commands and flags.
package docs

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// markdownFiles returns the text of every Markdown file, keyed by its path relative to the
// repository root. It skips build output, installed packages, and hidden directories except .github.
func markdownFiles(t *testing.T) map[string]string {
	t.Helper()
	generated := []string{"build", "dist", "node_modules", "site-packages"}
	texts := make(map[string]string)
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		isHidden := strings.HasPrefix(entry.Name(), ".") && path != ".github"
		ignored := isHidden || slices.Contains(generated, entry.Name())
		if entry.IsDir() && ignored {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, ".md") {
			texts[path] = readPage(t, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

// pages is like markdownFiles, but returns only the manual, the top-level pages and the contributor's guides.
func pages(t *testing.T) map[string]string {
	t.Helper()
	topLevel := []string{"README.md", "ARCHITECTURE.md", "CHANGELOG.md"}
	texts := markdownFiles(t)
	maps.DeleteFunc(texts, func(path, _ string) bool {
		return !strings.HasPrefix(path, "docs/") && !strings.HasPrefix(path, ".github/") && !slices.Contains(topLevel, path)
	})
	return texts
}

var (
	fence = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```")
	link  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
)

// blocks returns the contents of the page's code blocks in the given language.
func blocks(page, language string) []string {
	var found []string
	for _, m := range fence.FindAllStringSubmatch(page, -1) {
		if m[1] == language {
			found = append(found, m[2])
		}
	}
	return found
}

func TestLinksResolve(t *testing.T) {
	anchorsByPath := make(map[string]map[string]bool)
	for page, text := range markdownFiles(t) {
		anchorsByPath[filepath.Join(root, page)] = anchors(text)
	}
	seen := 0
	for page, text := range markdownFiles(t) {
		for _, m := range link.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			seen++
			to, heading, _ := strings.Cut(m[1], "#")
			target := filepath.Join(root, filepath.Dir(page), to)
			if to == "" {
				target = filepath.Join(root, page)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %s: %v", page, m[1], err)
				continue
			}
			if heading != "" && !anchorsByPath[target][heading] {
				t.Errorf("%s: %s has no such heading", page, m[1])
			}
		}
	}
	if seen == 0 {
		t.Error("no links were found")
	}
}

// The manual describes the current product. Only docs/upgrading.md and the changelog refer to releases
// and commits.
func TestOnlyUpgradingAndChangelogMentionReleases(t *testing.T) {
	history := regexp.MustCompile(`(?i)\b(old|older|earlier|previous|last)\s+releases?\b|\bold\s+clients?\b|\breleases\s+(before|without)\b|\bv0\.\d+([^.\d]|\.\s)`)
	hex := regexp.MustCompile(`\b([0-9a-f]{7,12}|[0-9a-f]{40})\b`)
	for page, text := range pages(t) {
		found := history.FindAllString(text, -1)
		for _, word := range hex.FindAllString(fence.ReplaceAllString(text, ""), -1) { // sample output can contain IDs
			if strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
				found = append(found, word)
			}
		}
		switch {
		case page == "CHANGELOG.md":
			if len(found) == 0 {
				t.Errorf("the patterns find nothing in %s", page)
			}
		case page == "docs/upgrading.md":
		case len(found) > 0:
			t.Errorf("%s mentions %q: move that to CHANGELOG.md or docs/upgrading.md", page, found)
		}
	}
}

// The description of every store begins with a URL, has a setup, and ends with the same sections.
func TestStorePagesHaveOneOrder(t *testing.T) {
	texts := pages(t)
	last := []string{"Failures", "Limits"}
	for _, name := range []string{"redis", "postgresql", "mysql", "etcd", "zookeeper", "files"} {
		sections := strings.Split(texts["docs/stores/"+name+".md"], "\n## ")[1:]
		var headings []string
		for _, section := range sections {
			heading, _, _ := strings.Cut(section, "\n")
			headings = append(headings, heading)
		}
		hasOrder := slices.Contains(headings, "Setup") && slices.Equal(headings[max(len(headings)-len(last), 0):], last)
		if !hasOrder {
			t.Errorf("%s has the sections %q, want Setup, and %q at the end", name, headings, last)
		} else if !strings.Contains(sections[0], "REDLATCH_URL=") {
			t.Errorf("%s does not begin with a URL", name)
		}
	}
}

// Every path in ARCHITECTURE.md must exist. A bare file name may be in any package.
func TestArchitecturePathsExist(t *testing.T) {
	files := make(map[string]bool) // every path and its suffixes
	err := filepath.WalkDir(root, func(path string, _ os.DirEntry, err error) error {
		if filepath.Base(path) == ".venv" { // the Python tests may be creating it
			return filepath.SkipDir
		}
		path = strings.TrimPrefix(filepath.ToSlash(path), root+"/")
		for files[path] = true; strings.Contains(path, "/"); files[path] = true {
			_, path, _ = strings.Cut(path, "/")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	text := pages(t)["ARCHITECTURE.md"]
	for _, m := range regexp.MustCompile(`(?m)[\w./-]+\.(?:go|golden|lua|md|py)\b|^[\w/]+/ |\b(?:internal|cmd|verify)/\w+`).FindAllString(text, -1) {
		seen++
		if name := strings.TrimSuffix(strings.TrimSpace(m), "/"); !files[name] {
			t.Errorf("%s does not exist", name)
		}
	}
	if seen == 0 {
		t.Error("no names were found")
	}
}

func TestArchitectureNamesEveryInternalPackage(t *testing.T) {
	entries, err := os.ReadDir(filepath.Join(root, "internal"))
	if err != nil {
		t.Fatal(err)
	}
	text := readPage(t, "ARCHITECTURE.md")
	for _, entry := range entries {
		if name := "internal/" + entry.Name(); !strings.Contains(text, name) {
			t.Errorf("ARCHITECTURE.md does not describe %s", name)
		}
	}
}

// anchors returns the link fragments of a page's headings: lowercase, with hyphens for spaces and
// no punctuation. It also returns the IDs of the page's HTML anchors.
func anchors(page string) map[string]bool {
	names := make(map[string]bool)
	for _, m := range regexp.MustCompile(`<a id="([^"]+)">`).FindAllStringSubmatch(page, -1) {
		names[m[1]] = true
	}
	for line := range strings.Lines(fence.ReplaceAllString(page, "")) {
		if title := strings.TrimLeft(line, "#"); title != line {
			title = regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
			names[strings.ReplaceAll(title, " ", "-")] = true
		}
	}
	return names
}

// Each example must appear verbatim in this package, verify/fenced or a program in examples, which ensures that it compiles.
func TestGoExamplesCompile(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	programs, err := filepath.Glob(filepath.Join(root, "examples", "*", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	files = append(files, filepath.Join(root, "verify", "fenced", "libraries_test.go"))
	var code strings.Builder
	for _, file := range append(files, programs...) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		code.WriteString("\n" + dedent(string(text)))
	}
	seen := 0
	for page, text := range pages(t) {
		for _, example := range blocks(text, "go") {
			seen++
			if !strings.Contains(code.String(), "\n"+dedent(example)) {
				t.Errorf("%s: example not found in verify/docs, verify/fenced or examples:\n%s", page, example)
			}
		}
	}
	if seen == 0 {
		t.Error("no examples were found")
	}
}

// dedent removes leading tabs.
func dedent(code string) string { return regexp.MustCompile(`(?m)^\t+`).ReplaceAllString(code, "") }

// The program that the README links to must build in a separate module that uses a local clone as
// docs/install.md describes.
func TestReadmeProgramBuilds(t *testing.T) {
	program := readPage(t, "examples/hello/main.go")
	var replace string
	for _, lines := range blocks(readPage(t, "docs/install.md"), "sh") {
		if strings.HasPrefix(lines, "go mod edit -replace") {
			replace = lines
		}
	}
	if replace == "" {
		t.Fatal("docs/install.md does not say how to use a clone")
	}
	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	sums, err := os.ReadFile(filepath.Join(root, "redisstore", "go.sum")) // avoids querying the checksum database
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "go.sum"), sums, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", "set -e\ngo mod init example.com/mine\n"+strings.ReplaceAll(replace, "../redlatch", clone)+"go build .\n")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod") // the same flags share the build cache
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Each documented command must exist, and its help must list the flags used.
func TestCommandsExist(t *testing.T) {
	var (
		command = regexp.MustCompile(`redlatch ([a-z][a-z-]+)((?: [^ \n` + "`" + `|)&;#]+)*)`)
		flag    = regexp.MustCompile(`^(--?[a-zA-Z][a-z-]*)`)
		seen    = 0
	)
	for page, text := range pages(t) {
		code := strings.Join(append(blocks(text, "sh"), blocks(text, "crontab")...), "\n")
		for _, m := range regexp.MustCompile("`redlatch [^`]+`").FindAllString(fence.ReplaceAllString(text, ""), -1) {
			code += "\n" + strings.Trim(m, "`")
		}
		for _, m := range command.FindAllStringSubmatch(code, -1) {
			if m[1] == "help" {
				continue
			}
			seen++
			help, err := os.ReadFile(filepath.Join(root, "cmd", "redlatch", "e2e", "testdata", "help", m[1]+".txt"))
			if err != nil {
				t.Errorf("%s: %s: %v", page, m[0], err)
				continue
			}
			for word := range strings.FieldsSeq(m[2]) {
				if word == "--" {
					break // the remaining arguments belong to the child command
				}
				name := flag.FindString(word)
				if name != "" && !regexp.MustCompile(`(?m)(^|[ ,])`+regexp.QuoteMeta(name)+`([ ,=]|$)`).Match(help) {
					t.Errorf("%s: %s: help for %s does not list %s", page, m[0], m[1], name)
				}
			}
		}
	}
	if seen == 0 {
		t.Error("no commands were found")
	}
}
