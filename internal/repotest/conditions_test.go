package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"testing"
)

var unshipped = regexp.MustCompile(`^(bench|examples|verify|internal/testing)(/|$)`)

func TestMixedConditionsHaveParentheses(t *testing.T) {
	t.Chdir(repository)
	for _, s := range readSources(t, ".") {
		if s.isTest() || unshipped.MatchString(s.dir) {
			continue
		}
		for _, position := range mixedConditions(t, s.name(), nil) {
			t.Errorf("%v: && inside || has no parentheses: give the condition a name", position)
		}
	}
}

func TestMixedConditionsAreDetected(t *testing.T) {
	for condition, want := range map[string]int{"a || b && c": 1, "a && b || c": 1, "a || (b && c)": 0, "(a || b) && c": 0} {
		if got := mixedConditions(t, "p.go", "package p; var _ = "+condition); len(got) != want {
			t.Errorf("%s: found %d mixed conditions, want %d", condition, len(got), want)
		}
	}
}

// mixedConditions returns the positions of the && expressions that are direct operands of ||.
func mixedConditions(t *testing.T, name string, text any) (found []token.Position) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(file) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				found = append(found, files.Position(and.Pos()))
			}
		}
	}
	return found
}
