// Package mutants is the list of redlatch's protections, each with a change that takes it
// out: the suite named beside it must then fail. The command cmd/mutants carries them out
// on a copy of the tree; the shipped code knows only the marks of the lines they change.
package mutants

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Mutant is one protection taken out.
type Mutant struct {
	Name string // what the broken program does, as a sentence
	Rule string // where the protection is asked for: a section of the design, or "wire", "files", "etcd", "cli"

	Mark     string // of the line that changes: it ends in the comment "mutant: MARK"
	Old, New string // Old begins on that line; marks are no part of it

	Dir string // the package whose tests must fail
	Run string // which of them, as for go test -run
}

// All returns every mutant.
func All() []Mutant {
	var all []Mutant
	for _, some := range [][]Mutant{
		timeMutants, doubtMutants, redisMutants, sharesMutants, fileMutants, simMutants, quorumMutants, strictMutants,
		degradeMutants, fenceMutants, commandMutants, turnMutants, etcdMutants, zookeeperMutants, postgresMutants,
	} {
		all = append(all, some...)
	}
	return all
}

// Tree is a copy of the repository in which mutants are carried out.
type Tree struct {
	root  string
	files map[string]string // by mark, from the root
}

var mark = regexp.MustCompile(`(?m)[ \t]*(?://|--) mutant: ([a-z0-9-]+)$`)

// Open finds the marks under root.
func Open(root string) (*Tree, error) {
	t := &Tree{root: root, files: make(map[string]string)}
	return t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if d.Name() == ".git" || d.Name() == "node_modules" {
				return filepath.SkipDir
			}
			return nil
		}
		switch filepath.Ext(path) {
		case ".go", ".lua", ".sql":
		default:
			return nil
		}
		if strings.HasSuffix(path, "_test.go") {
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

// Marks returns the file of each mark, from the root.
func (t *Tree) Marks() map[string]string {
	marks := make(map[string]string, len(t.files))
	for name, path := range t.files {
		marks[name] = filepath.ToSlash(strings.TrimPrefix(path, t.root+string(filepath.Separator)))
	}
	return marks
}

// Apply changes the marked line, and returns what changes it back.
func (t *Tree) Apply(m Mutant) (undo func() error, err error) {
	changed, err := t.mutate(m)
	if err != nil {
		return nil, err
	}
	path := t.files[m.Mark]
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(path, []byte(changed), 0o600); err != nil {
		return nil, err
	}
	return func() error { return os.WriteFile(path, text, 0o600) }, nil
}

// mutate returns what the marked file becomes.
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

// change returns the text of the marked file without its marks, and with New in the place of Old.
func (m Mutant) change(text string) (string, error) {
	if m.Old == m.New {
		return "", errors.New("the mutant changes nothing")
	}
	marked := regexp.MustCompile(`(?m)(?://|--) mutant: ` + regexp.QuoteMeta(m.Mark) + `$`).FindStringIndex(text)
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
