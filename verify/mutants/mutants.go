// Package mutants defines redlatch's mutation tests. Each mutant removes one protection and names
// the tests that must then fail. They are applied as build overlays, or to a copy of the Python
// package.
package mutants

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Mutant is a source change that removes one protection.
type Mutant struct {
	Name string // describes the resulting bug

	File     string // relative to the root
	Func     string // FUNCTION or TYPE.METHOD; empty for Lua, SQL and a package's constants
	Old, New string // Old must occur exactly once in Func, or in File if Func is empty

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
	return slices.Concat(invariantMutants, hazardMutants, sqlMutants, burstMutants, queueMutants, handoffMutants, restartMutants, replicaMutants, pythonMutants)
}

// Tree is the source tree to which mutants apply.
type Tree struct {
	root string
}

// Open returns the tree whose top directory is root.
func Open(root string) (*Tree, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	return &Tree{root: root}, nil
}

// path returns the absolute form of a slash-separated path that is relative to the root.
func (t *Tree) path(name string) string {
	return filepath.Join(t.root, filepath.FromSlash(name))
}

// mutate returns the mutated contents of m's file.
func (t *Tree) mutate(m Mutant) (string, error) {
	text, err := os.ReadFile(t.path(m.File))
	if err != nil {
		return "", err
	}
	changed, err := m.change(string(text))
	if err != nil {
		return "", fmt.Errorf("%s: %w", m.File, err)
	}
	return changed, nil
}

// change replaces Old with New in text, which is the contents of File.
func (m Mutant) change(text string) (string, error) {
	if m.Old == m.New {
		return "", errors.New("the mutant changes nothing")
	}
	start, end, err := m.scope(text)
	if err != nil {
		return "", err
	}
	if count := strings.Count(text[start:end], m.Old); count != 1 {
		return "", fmt.Errorf("%q occurs %d times in %s, want once", m.Old, count, cmp.Or(m.Func, "the file"))
	}
	return text[:start] + strings.Replace(text[start:], m.Old, m.New, 1), nil
}
