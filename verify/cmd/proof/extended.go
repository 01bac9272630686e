//go:build unix

package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// extendedTests returns the tests that use what a proof file declares or its init function assigns,
// directly or through other declarations. It compares only names, so it can return too many.
func extendedTests(proofFile string) ([]string, error) {
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(proofFile), "*_test.go"))
	if err != nil {
		return nil, err
	}
	users := make(map[string][]string) // for each name, the declarations that mention it
	var pending []string
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range file.Decls {
			names := definedNames(decl)
			for _, used := range identifiers(decl) {
				users[used] = append(users[used], names...)
			}
			if path == proofFile {
				pending = append(pending, names...)
			}
		}
	}

	reached := make(map[string]bool)
	for len(pending) > 0 {
		name := pending[0]
		pending = pending[1:]
		if !reached[name] {
			reached[name] = true
			pending = append(pending, users[name]...)
		}
	}
	tests := slices.DeleteFunc(slices.Sorted(maps.Keys(reached)), func(name string) bool { return !strings.HasPrefix(name, "Test") })
	if len(tests) == 0 {
		return nil, fmt.Errorf("%s has no test, and no test uses it", proofFile)
	}
	return tests, nil
}

// definedNames returns the names that decl declares. For an init function, it returns those that
// the function assigns.
func definedNames(decl ast.Decl) (names []string) {
	if f, ok := decl.(*ast.FuncDecl); ok && f.Name.Name != "init" {
		return []string{f.Name.Name}
	}
	ast.Inspect(decl, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.TypeSpec:
			names = append(names, node.Name.Name)
		case *ast.ValueSpec:
			for _, name := range node.Names {
				names = append(names, name.Name)
			}
		case *ast.AssignStmt:
			for _, target := range node.Lhs {
				names = append(names, identifiers(target)...)
			}
		default:
			return true
		}
		return false
	})
	return names
}

func identifiers(root ast.Node) (names []string) {
	for node := range ast.Preorder(root) {
		if id, ok := node.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
	}
	return names
}
