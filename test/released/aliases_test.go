// SPDX-License-Identifier: Apache-2.0

//go:build ci

package released

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// Public aliases of internal types keep the fields and methods that they have in the latest release. TestPublicAPI does not compare those.
func TestPublicAliases(t *testing.T) {
	lab.Long(t)
	lab.DependOnSource(t)
	t.Parallel()
	was, now := offersIn(t, release.Latest().Source(t)), offersIn(t, lab.Root(t))
	if was["lateral.History.Usage"] == "" {
		t.Fatal("the methods of History were not found")
	}
	for _, path := range was.brokenBy(now) {
		t.Errorf("%s was %s, and is %s", path, was[path], cmp.Or(now[path], "gone"))
	}
}

// offers maps each expression reachable from a public alias, such as "web.ClusterStatus.Hosts[].Name",
// to its type. It omits the names of internal types, so those may change.
type offers map[string]string

func offersIn(t *testing.T, dir string) offers {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-e", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, public...)...)
	list.Dir = dir
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%s in %s: %v", list, dir, err)
	}
	o := offers{}
	for line := range strings.Lines(string(out)) {
		path, file, exists := strings.Cut(strings.TrimSpace(line), " ")
		if !exists { // the package is newer than the release
			continue
		}
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", func(string) (io.ReadCloser, error) { return os.Open(file) }).Import(path)
		if err != nil {
			t.Fatal(err)
		}
		o.addAliases(pkg)
	}
	return o
}

func (o offers) addAliases(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		if alias, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && alias.Exported() && alias.IsAlias() {
			o.add(pkg.Name()+"."+name, alias.Type(), nil)
		}
	}
}

func (o offers) add(path string, t types.Type, enclosing []*types.Named) {
	o[path] = o.describe(path, t, enclosing)
}

// describe returns a description of t's structure, and records its fields and methods under path.
// enclosing lists the internal types being visited, to stop at recursive types.
func (o offers) describe(path string, t types.Type, enclosing []*types.Named) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.Obj().Pkg() == nil || !strings.HasPrefix(t.Obj().Pkg().Path(), "lateral/internal/") {
			return t.String()
		}
		if depth := slices.Index(enclosing, t); depth >= 0 {
			return fmt.Sprint("the enclosing type ", depth)
		}
		enclosing = append(slices.Clip(enclosing), t)
		o.addMethods(path+".", types.NewPointer(t), enclosing)
		o.addMethods(path+".(value).", t, enclosing)
		return "named " + o.describe(path, t.Underlying(), enclosing)
	case *types.Struct:
		o.addFields(path, t, t, enclosing)
		return "struct"
	case *types.Interface: // count the methods, because adding one breaks existing implementations
		o.addMethods(path+".(value).", t, enclosing)
		return fmt.Sprintf("interface of %d methods", t.NumMethods())
	case *types.Signature:
		for i, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			o.add(fmt.Sprintf("%s(%d)", path, i), v.Type(), enclosing)
		}
		return fmt.Sprintf("func of %d parameters and %d results, variadic %v", t.Params().Len(), t.Results().Len(), t.Variadic())
	case *types.Pointer:
		return "*" + o.describe(path, t.Elem(), enclosing)
	case *types.Slice:
		return "[]" + o.describe(path+"[]", t.Elem(), enclosing)
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), o.describe(path+"[]", t.Elem(), enclosing))
	case *types.Chan:
		return fmt.Sprintf("chan(%d) %s", t.Dir(), o.describe(path+"[]", t.Elem(), enclosing))
	case *types.Map:
		return "map[" + o.describe(path+"[key]", t.Key(), enclosing) + "]" + o.describe(path+"[]", t.Elem(), enclosing)
	default:
		return t.String()
	}
}

func (o offers) addMethods(prefix string, t types.Type, enclosing []*types.Named) {
	for m := range types.NewMethodSet(t).Methods() {
		if m.Obj().Exported() {
			o.add(prefix+m.Obj().Name(), m.Type(), enclosing)
		}
	}
}

// addFields records the exported fields of part that are accessible through whole. part is whole itself or a struct embedded in it.
func (o offers) addFields(path string, whole, part *types.Struct, enclosing []*types.Named) {
	for f := range part.Fields() {
		if visible, _, _ := types.LookupFieldOrMethod(whole, true, f.Pkg(), f.Name()); visible == f && f.Exported() {
			o.add(path+"."+f.Name(), f.Type(), enclosing)
		}
		inner := f.Type()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem()
		}
		if embedded, ok := inner.Underlying().(*types.Struct); ok && f.Embedded() && embedded != part {
			o.addFields(path, whole, embedded, enclosing)
		}
	}
}

func (o offers) brokenBy(now offers) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(path string) bool { return now[path] == o[path] })
}

func TestOffersIgnoreMovesAndFindBreaks(t *testing.T) {
	of := func(path, source string) offers {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		pkg, err := new(types.Config).Check("lateral/internal/"+path, files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		o := offers{}
		o.addAliases(pkg)
		return o
	}
	const source = "package p; type A = T; type T struct{ Next *T }; type R struct{ Keys int }; func (*T) Usage(n int) []R { return nil }"
	for _, c := range []struct{ old, new, broken string }{
		{"R", "Renamed", ""},
		{"Keys int", "Keys, More int", ""},
		{"Keys int", "Keys int64", "p.A.Usage(1)[].Keys"},
		{"n int", "n string", "p.A.Usage(0)"},
		{"Next", "next", "p.A.Next"},
	} {
		got := of("a", source).brokenBy(of("moved/b", strings.ReplaceAll(source, c.old, c.new)))
		if strings.Join(got, " ") != c.broken {
			t.Errorf("%s to %s breaks %q, want %q", c.old, c.new, got, c.broken)
		}
	}
}
