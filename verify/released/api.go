package released

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

const modulePath = "github.com/redlatch/redlatch"

// mayGrow are the interfaces that may get more methods, because callers do not write types for them. All others may not: a store
// of a caller's own would not compile any more.
var mayGrow = map[string]string{
	"drivertest.T": "it is a part of *testing.T, and that is what callers pass",
}

// API is what the packages that others can import export.
type API struct {
	Lines   []string
	renamed map[string]string // "lease.Old": the type that it is an alias of
}

// ReadAPI lists the API of a source tree, one feature a line, as Go's own api/go1.txt does. The compiler's export data is read, which
// a build has left in the cache.
func ReadAPI(root string) (*API, error) {
	args := []string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}", "./..."}
	for _, module := range storeModules(root) {
		args = append(args, "./"+module+"/...")
	}
	out, err := goTool(root, args...)
	if err != nil {
		return nil, err
	}
	exports := make(map[string]string)
	var paths []string
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
		if !slices.Contains(strings.Split(path, "/"), "internal") {
			paths = append(paths, path)
		}
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	api := &API{renamed: make(map[string]string)}
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if p.Name() != "main" {
			api.add(p)
		}
	}
	slices.Sort(api.Lines)
	return api, nil
}

// Gone returns the promises that the API does not keep. A type that has got another name and keeps the old one as an alias is the
// same type, wherever it is mentioned.
func (a *API) Gone(promised []string) []string {
	return slices.DeleteFunc(slices.Clone(promised), func(line string) bool {
		_, there := slices.BinarySearch(a.Lines, a.current(line))
		return there
	})
}

var typeName = regexp.MustCompile(`[\w./-]+\.[A-Z]\w*`)

func (a *API) current(line string) string {
	pkg, feature, _ := strings.Cut(line, ", ")
	return pkg + ", " + typeName.ReplaceAllStringFunc(feature, func(name string) string {
		dots := name[:len(name)-len(strings.TrimLeft(name, "."))] // of "...lease.Token"
		name = name[len(dots):]
		if now, ok := a.renamed[name]; ok {
			name = now
		}
		return dots + name
	})
}

func (a *API) add(p *types.Package) {
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		say := func(format string, args ...any) {
			a.Lines = append(a.Lines, "pkg "+p.Path()+", "+fmt.Sprintf(format, args...))
		}
		switch o := o.(type) {
		case *types.Const:
			say("const %s %s = %s", name, text(o.Type()), o.Val().ExactString())
		case *types.Var:
			say("var %s %s", name, text(o.Type()))
		case *types.Func:
			say("func %s%s", name, signature(o))
		case *types.TypeName:
			if t, ok := types.Unalias(o.Type()).(*types.Named); ok && t.Obj() != o {
				a.renamed[shortPath(p)+"."+name] = text(t)
			}
			addType(say, shortPath(p)+"."+name, o)
		}
	}
}

// addType lists a type under the name that is exported, which may be an alias.
func addType(say func(format string, args ...any), full string, o *types.TypeName) {
	name, t := o.Name(), types.Unalias(o.Type())
	switch under := t.Underlying().(type) {
	case *types.Struct:
		say("type %s struct", name)
		if types.Comparable(t) {
			say("type %s struct, comparable", name)
		}
		addFields(say, name, under)
	case *types.Interface:
		say("type %s interface", name)
		var all []string
		for m := range under.Methods() {
			all = append(all, m.Name())
			if m.Exported() {
				say("type %s interface, %s%s", name, m.Name(), signature(m))
			}
		}
		if mayGrow[full] == "" {
			say("type %s interface, and no method besides %s", name, strings.Join(all, ", "))
		}
		return
	default:
		say("type %s %s", name, text(under))
	}
	byValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		star := "*"
		if byValue.Lookup(m.Obj().Pkg(), m.Obj().Name()) != nil {
			star = ""
		}
		say("method (%s%s) %s%s", star, name, m.Obj().Name(), signature(m.Obj().(*types.Func)))
	}
}

// addFields lists the fields that can be named, also those that come from an embedded struct that cannot.
func addFields(say func(format string, args ...any), name string, s *types.Struct) {
	for f := range s.Fields() {
		inner, isStruct := f.Type().Underlying().(*types.Struct)
		switch {
		case f.Exported() && f.Embedded():
			say("type %s struct, embedded %s", name, text(f.Type()))
		case f.Exported():
			say("type %s struct, %s %s", name, f.Name(), text(f.Type()))
		case f.Embedded() && isStruct:
			addFields(say, name, inner)
		}
	}
}

func signature(f *types.Func) string {
	return strings.TrimPrefix(text(f.Type()), "func")
}

// text is a type without the names of parameters, which may change, and with aliases resolved.
func text(t types.Type) string { return types.TypeString(plain(t), shortPath) }

// shortPath tells packages apart: "lease" and "redlatch" are ours.
func shortPath(p *types.Package) string {
	if p.Path() == modulePath {
		return "redlatch"
	}
	return strings.TrimPrefix(p.Path(), modulePath+"/")
}

func plain(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Signature:
		return types.NewSignatureType(nil, nil, nil, nameless(t.Params()), nameless(t.Results()), t.Variadic())
	case *types.Pointer:
		return types.NewPointer(plain(t.Elem()))
	case *types.Slice:
		return types.NewSlice(plain(t.Elem()))
	case *types.Array:
		return types.NewArray(plain(t.Elem()), t.Len())
	case *types.Map:
		return types.NewMap(plain(t.Key()), plain(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), plain(t.Elem()))
	default:
		return t
	}
}

func nameless(all *types.Tuple) *types.Tuple {
	var vars []*types.Var
	for v := range all.Variables() {
		vars = append(vars, types.NewParam(token.NoPos, nil, "", plain(v.Type())))
	}
	return types.NewTuple(vars...)
}
