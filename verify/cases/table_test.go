package cases

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	row   = regexp.MustCompile(`(?m)^\| ([A-Z]+)-(\d+) \| (.*) \|$`)
	named = regexp.MustCompile("`(?:(\\S+) )?(Test\\w+)`")
	cased = regexp.MustCompile(`^Test[A-Z]+\d\d`)
)

// collected lists the case numbers by section. The numbering has gaps.
const collected = `TTL 01 02 04 05 07 08 09 11 12 14 15
WD 01 02 03 04 06 07 09 10 12 13 15 16
WK 01 02 03 05 06 08 09 11 12 14 15 17 18 20
CX 01 02 03 04 06 07 09 10
REL 01 02 04 05 07 08 09 11 12 14 15 17
TK 01 02 04 05
SC 01 02 04 05
ACL 01 02 03 04 06 07 09 10
SRV 01 02 03 04
NM 01 02 03 05 06 08 09
CLI 01 02 03 05 06 07 09 10 12 13
FL 01 02 04 05 07 08
CK 01 02 04 05 06
RS 01 02 04 05 07
RQ 01 02 03 04 06 07 09 10
HA 01 02 04 05 07 08 10
CL 01 02 03 05 06 08
MG 01 02 04 05 07 08
DD 01 02 03 04 06 07 09 10 12 13
LE 01 02 04 05 07
DS 01 02 04
RW 01 02 04 05 07 08
SEM 01 02 04 05 07`

func TestCaseTableMatchesTests(t *testing.T) {
	text, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	here := tests(t, ".")
	listed := make(map[string]bool)
	rows := make(map[string]bool)
	for _, section := range strings.Split(string(text), "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		for _, r := range row.FindAllStringSubmatch(section, -1) {
			id, cell := r[1]+"-"+r[2], r[3]
			if rows[id] {
				t.Errorf("%s is listed twice", id)
			}
			rows[id] = true
			if strings.TrimSpace(cell) == "" {
				t.Errorf("%s has neither a test nor a reason", id)
			}
			for _, n := range named.FindAllStringSubmatch(cell, -1) {
				dir, name := n[1], n[2]
				if dir != "" {
					if tests(t, filepath.Join("..", "..", dir))[name] == "" {
						t.Errorf("%s names %s of %q, which does not exist", id, name, dir)
					}
					continue
				}
				listed[name] = true
				switch {
				case here[name] == "":
					t.Errorf("%s names %s, which does not exist", id, name)
				case cased.MatchString(name) && !strings.Contains(name, r[1]+r[2]):
					t.Errorf("%s names %s, which belongs to another case", id, name)
				case !strings.Contains(section, "("+here[name]+")"):
					t.Errorf("%s names %s of %s, a file that %q does not name", id, name, here[name], title)
				}
			}
		}
	}
	for name := range here {
		if cased.MatchString(name) && !listed[name] {
			t.Errorf("%s has a case number but is not in the table", name)
		}
	}
	for _, section := range strings.Split(collected, "\n") {
		ids := strings.Fields(section)
		for _, n := range ids[1:] {
			if id := ids[0] + "-" + n; !rows[id] {
				t.Errorf("%s is not in the table", id)
			}
		}
	}
}

// parsed caches the results of tests.
var parsed = make(map[string]map[string]string)

// tests maps the names of the tests in dir to their files.
func tests(t *testing.T, dir string) map[string]string {
	t.Helper()
	if names := parsed[dir]; names != nil {
		return names
	}
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	names := make(map[string]string)
	for _, file := range files {
		text, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range text.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Test") {
				names[f.Name.Name] = filepath.Base(file)
			}
		}
	}
	parsed[dir] = names
	return names
}
