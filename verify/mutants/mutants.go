// Package mutants defines redlatch's mutation tests. Each mutant removes one protection and names
// the tests that must then fail. They are applied as build overlays, or to a copy of the Python
// package. Production code contains only comments that mark the affected lines.
package mutants

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Mutant is a source change that removes one protection.
type Mutant struct {
	Name string // describes the resulting bug

	Mark     string // identifies the line that ends with the comment "mutant: MARK"
	Old, New string // Old starts on the marked line and is matched with marks removed

	Dir string // the Go package whose tests must fail
	Run string // pattern for go test -run

	Pytest string // instead of Dir and Run, a test in python/tests, as MODULE.py::FUNCTION
}

// The directories of the Python package and of its tests, relative to the root.
const (
	pythonSourceDir = "python/src"
	pythonTestDir   = "python/tests"
)

// IsPython reports whether a Python test must kill the mutant.
func (m Mutant) IsPython() bool { return m.Pytest != "" }

// PythonModule returns the path of the file that has the mutant's Python test, relative to the root.
func (m Mutant) PythonModule() string {
	module, _, _ := strings.Cut(m.Pytest, "::")
	return pythonTestDir + "/" + module
}

// All returns every mutant.
func All() []Mutant {
	return slices.Concat(invariantMutants, hazardMutants, sqlMutants, burstMutants, queueMutants, handoffMutants, pythonMutants)
}

// Tree is the source tree that contains the marks.
type Tree struct {
	root  string
	files map[string]string // file path by mark
}

// markPrefix matches the start of a mark in Go, in Lua and SQL, or in Python.
const markPrefix = `(?://|--|#) mutant: `

var mark = regexp.MustCompile(`(?m)[ \t]*` + markPrefix + `([a-z0-9-]+)$`)

// Open finds the marks under root.
func Open(root string) (*Tree, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	t := &Tree{root: root, files: make(map[string]string)}
	return t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if d.Name() == ".git" || d.Name() == ".venv" || d.Name() == "node_modules" {
				return filepath.SkipDir
			}
			return nil
		}
		if !t.isSource(path) {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for _, m := range mark.FindAllStringSubmatch(string(text), -1) {
			if other, ok := t.files[m[1]]; ok {
				return fmt.Errorf("%s and %s: both have the mark %q", other, path, m[1])
			}
			t.files[m[1]] = path
		}
		return nil
	})
}

// isSource reports whether a file can have marks.
func (t *Tree) isSource(path string) bool {
	switch filepath.Ext(path) {
	case ".go":
		return !strings.HasSuffix(path, "_test.go")
	case ".lua", ".sql":
		return true
	case ".py": // builds leave copies of the package in other directories
		return strings.HasPrefix(path, t.path(pythonSourceDir)+string(filepath.Separator))
	default:
		return false
	}
}

// path returns the absolute form of a slash-separated path that is relative to the root.
func (t *Tree) path(name string) string {
	return filepath.Join(t.root, filepath.FromSlash(name))
}

// Marks returns the file that contains each mark, relative to the root.
func (t *Tree) Marks() map[string]string {
	marks := make(map[string]string, len(t.files))
	for name, path := range t.files {
		marks[name] = filepath.ToSlash(strings.TrimPrefix(path, t.root+string(filepath.Separator)))
	}
	return marks
}

// mutate returns the mutated contents of the marked file.
func (t *Tree) mutate(m Mutant) (string, error) {
	path, ok := t.files[m.Mark]
	if !ok {
		return "", fmt.Errorf("no line has the mark %q", m.Mark)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	changed, err := m.change(string(text))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return changed, nil
}

// change removes the marks from text and replaces Old with New.
func (m Mutant) change(text string) (string, error) {
	if m.Old == m.New {
		return "", errors.New("the mutant changes nothing")
	}
	marked := regexp.MustCompile(`(?m)` + markPrefix + regexp.QuoteMeta(m.Mark) + `$`).FindStringIndex(text)
	if marked == nil {
		return "", fmt.Errorf("no line has the mark %q", m.Mark)
	}
	line := strings.Count(text[:marked[0]], "\n")
	lines := strings.SplitAfter(mark.ReplaceAllString(text, ""), "\n")
	before, rest := strings.Join(lines[:line], ""), strings.Join(lines[line:], "")
	at := strings.Index(rest, m.Old)
	if at < 0 || at >= len(lines[line]) {
		return "", fmt.Errorf("%q does not begin on the line marked %q, which is %q", m.Old, m.Mark, strings.TrimSpace(lines[line]))
	}
	return before + rest[:at] + m.New + rest[at+len(m.Old):], nil
}
