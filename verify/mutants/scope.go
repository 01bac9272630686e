package mutants

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"strings"
)

// scope returns the offsets of the part of text in which m applies.
func (m Mutant) scope(text string) (start, end int, err error) {
	switch {
	case m.Func == "":
		return 0, len(text), nil
	case path.Ext(m.File) == ".py":
		return pythonFunction(text, m.Func)
	default:
		return goFunction(text, m.Func)
	}
}

// goFunction returns the offsets of a function's declaration, without its comment.
func goFunction(text, name string) (start, end int, err error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", text, parser.SkipObjectResolution)
	if err != nil {
		return 0, 0, err
	}
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok && qualifiedName(function) == name {
			return files.Position(function.Pos()).Offset, files.Position(function.End()).Offset, nil
		}
	}
	return 0, 0, fmt.Errorf("no function is named %s", name)
}

// qualifiedName returns FUNCTION, or TYPE.METHOD without type parameters.
func qualifiedName(function *ast.FuncDecl) string {
	if function.Recv == nil {
		return function.Name.Name
	}
	receiver, _, _ := strings.Cut(types.ExprString(function.Recv.List[0].Type), "[")
	return strings.TrimPrefix(receiver, "*") + "." + function.Name.Name
}

// pythonFunction returns the offsets of a function's definition. It relies on ruff's format: a
// definition ends at the next line with no more indentation, unless that line closes its parameters.
// The last definition of a name counts, because any overloads precede it.
func pythonFunction(text, name string) (start, end int, err error) {
	end = len(text)
	for depth, part := range strings.Split(name, ".") {
		indent := 4 * depth
		header := regexp.MustCompile(fmt.Sprintf(`(?m)^ {%d}(?:class|def|async def) %s\b`, indent, regexp.QuoteMeta(part)))
		headers := header.FindAllStringIndex(text[start:end], -1)
		if headers == nil {
			return 0, 0, fmt.Errorf("no function is named %s", name)
		}
		start += headers[len(headers)-1][0]
		nextStatement := regexp.MustCompile(fmt.Sprintf(`\n {0,%d}[^ \n)]`, indent))
		if next := nextStatement.FindStringIndex(text[start:end]); next != nil {
			end = start + next[0] + len("\n")
		}
	}
	return start, end, nil
}
