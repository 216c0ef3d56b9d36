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
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// stableMembers lists the aliases of which only some fields and methods are public API, as their
// comments say.
var stableMembers = map[string][]string{
	"cache.Command":   {"Op", "Origin", "Region", "Key", "Pattern", "Value", "Attr", "Acks", "Token", "Seen"},
	"ccf.Config":      {"Findings"},
	"lateral.History": {"Mark"},
	"web.Dashboard":   {"Look", "Watch", "Writes", "History", "Browser", "Tree"},
	"web.Door":        {"Reload", "Run"},
	"web.Entrance":    {"Door", "TLS"},
	"web.Front":       {"Do", "Status", "Attributes", "Verify", "Explain", "AskJava", "Dashboard", "ServeTCP", "Handler"},
	"web.View":        {},
}

// TestPublicAliases checks that the public aliases of internal types keep their fields and methods.
// apidiff compares only the names of their targets.
func TestPublicAliases(t *testing.T) {
	baseline := apiBaseline(t)
	t.Parallel()
	was, now := compareAliases(importPublic(t, baseline), importPublic(t, lab.Root(t)))
	for alias, members := range stableMembers {
		for _, member := range members {
			if was[alias] != "" && was[alias+"."+member] == "" && now[alias+"."+member] == "" {
				t.Errorf("stableMembers lists %s.%s, which does not exist", alias, member)
			}
		}
	}
	if was["cache.Status.Regions"] == "" {
		t.Fatal("the fields of cache.Status were not found")
	}
	for _, path := range was.brokenBy(now) {
		t.Errorf("%s was %s, and is %s; if that is deliberate, see %s", path, was[path], cmp.Or(now[path], "gone"), breaksPath)
	}
}

// importPublic returns the types of the public packages of the module in dir.
func importPublic(t *testing.T, dir string) (packages []*types.Package) {
	t.Helper()
	paths, files := publicPackages(t, dir), map[string]string{}
	for line := range strings.Lines(outputOf(t, dir, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	// With a single importer, a type is the same object in all the packages that mention it.
	shared := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		pkg, err := shared.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, pkg)
	}
	return packages
}

// aliasesOf returns the targets of the exported aliases in the packages, by names such as "web.Client".
func aliasesOf(packages []*types.Package) map[string]types.Type {
	targets := map[string]types.Type{}
	for _, pkg := range packages {
		for _, name := range pkg.Scope().Names() {
			if alias, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && alias.Exported() && alias.IsAlias() {
				targets[pkg.Name()+"."+name] = types.Unalias(alias.Type())
			}
		}
	}
	return targets
}

// offers maps each expression reachable from a public alias, such as "web.ClusterStatus.Hosts[].Name",
// to its type. It omits the names of internal types, so those may change.
type offers map[string]string

func (o offers) brokenBy(now offers) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(path string) bool { return now[path] == o[path] })
}

// compareAliases returns what the aliases of the old packages offer in the old and in the current packages.
func compareAliases(old, current []*types.Package) (was, now offers) {
	oldAliases, currentAliases := aliasesOf(old), aliasesOf(current)
	// Ignore new aliases, so that both sides describe a type under the same path.
	maps.DeleteFunc(currentAliases, func(name string, _ types.Type) bool { return oldAliases[name] == nil })
	return offersOf(oldAliases), offersOf(currentAliases)
}

// An offerWalk collects the offers of a set of aliases.
type offerWalk struct {
	offers  offers
	aliases map[types.Type]string // the public name of each target
}

func offersOf(aliases map[string]types.Type) offers {
	w := offerWalk{offers{}, map[types.Type]string{}}
	for _, name := range slices.Sorted(maps.Keys(aliases)) {
		w.aliases[aliases[name]] = name
	}
	for name, target := range aliases {
		w.addMethods(name, types.NewPointer(target), nil)
		w.addMethods(name+".(value)", target, nil)
		w.add(name, target.Underlying(), nil)
	}
	return w.offers
}

func (w offerWalk) add(path string, t types.Type, enclosing []*types.Named) {
	w.offers[path] = w.describe(path, t, enclosing)
}

// addMember records a field or method of the type at path, if the member is public API.
func (w offerWalk) addMember(path string, member types.Object, enclosing []*types.Named) {
	stable, limited := stableMembers[strings.TrimSuffix(path, ".(value)")]
	if member.Exported() && (!limited || slices.Contains(stable, member.Name())) {
		w.add(path+"."+member.Name(), member.Type(), enclosing)
	}
}

// describe returns a description of t's structure, and records its members under path. enclosing
// lists the internal types being visited, to stop at recursive types.
func (w offerWalk) describe(path string, t types.Type, enclosing []*types.Named) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.Obj().Pkg() == nil || !strings.HasPrefix(t.Obj().Pkg().Path(), "lateral/internal/") {
			return t.String()
		}
		if alias := w.aliases[t]; alias != "" { // its members are recorded under the alias
			return alias
		}
		if depth := slices.Index(enclosing, t); depth >= 0 {
			return fmt.Sprint("the enclosing type ", depth)
		}
		return "named " + w.describe(path, t.Underlying(), append(slices.Clip(enclosing), t))
	case *types.Struct:
		w.addFields(path, t, t, enclosing)
		return "struct"
	case *types.Interface: // count the methods, because adding one breaks existing implementations
		w.addMethods(path+".(value)", t, enclosing)
		return fmt.Sprintf("interface of %d methods", t.NumMethods())
	case *types.Signature:
		for i, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			w.add(fmt.Sprintf("%s(%d)", path, i), v.Type(), enclosing)
		}
		return fmt.Sprintf("func of %d parameters and %d results, variadic %v", t.Params().Len(), t.Results().Len(), t.Variadic())
	case *types.Pointer:
		return "*" + w.describe(path, t.Elem(), enclosing)
	case *types.Slice:
		return "[]" + w.describe(path+"[]", t.Elem(), enclosing)
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), w.describe(path+"[]", t.Elem(), enclosing))
	case *types.Chan:
		return fmt.Sprintf("chan(%d) %s", t.Dir(), w.describe(path+"[]", t.Elem(), enclosing))
	case *types.Map:
		return "map[" + w.describe(path+"[key]", t.Key(), enclosing) + "]" + w.describe(path+"[]", t.Elem(), enclosing)
	default:
		return t.String()
	}
}

func (w offerWalk) addMethods(path string, t types.Type, enclosing []*types.Named) {
	for m := range types.NewMethodSet(t).Methods() {
		w.addMember(path, m.Obj(), enclosing)
	}
}

// addFields records the exported fields of part that are accessible through whole. part is whole itself or a struct embedded in it.
func (w offerWalk) addFields(path string, whole, part *types.Struct, enclosing []*types.Named) {
	for f := range part.Fields() {
		if visible, _, _ := types.LookupFieldOrMethod(whole, true, f.Pkg(), f.Name()); visible == f {
			w.addMember(path, f, enclosing)
		}
		inner := f.Type()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem()
		}
		if embedded, ok := inner.Underlying().(*types.Struct); ok && f.Embedded() && embedded != part {
			w.addFields(path, whole, embedded, enclosing)
		}
	}
}

func TestOffersIgnoreMovesAndFindBreaks(t *testing.T) {
	of := func(path, source string) []*types.Package {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		pkg, err := new(types.Config).Check("lateral/internal/"+path, files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return []*types.Package{pkg}
	}
	const source = `package web; type A = T; type T struct{ Next *T }; type R struct{ Keys int }; func (*T) Usage(n int) []R { return nil }
		type Entrance = e; type e struct{ Door, Unstable bool }`
	for _, c := range []struct{ old, new, broken string }{
		{"R", "Renamed", ""},
		{"Keys int", "Keys, More int", ""},
		{"type A = T", "type A = T; type B = R", ""},
		{"Unstable", "unstable", ""},
		{"Door", "door", "web.Entrance.Door"},
		{"Keys int", "Keys int64", "web.A.Usage(1)[].Keys"},
		{"n int", "n string", "web.A.Usage(0)"},
		{"Next", "next", "web.A.Next"},
	} {
		was, now := compareAliases(of("a", source), of("moved/b", strings.ReplaceAll(source, c.old, c.new)))
		if got := was.brokenBy(now); strings.Join(got, " ") != c.broken {
			t.Errorf("%s to %s breaks %q, want %q", c.old, c.new, got, c.broken)
		}
	}
}
