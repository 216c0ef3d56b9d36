// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strings"
	"testing"
)

// activeEnv names the rule that a program built with schemata runs without.
const activeEnv = "LATERAL_SIM_MUTANT"

// schemata puts many mutants into one program, because compiling a mutant takes
// longer than catching it. A mutated function is added as a copy, which the original
// calls if activeEnv names the rule. The result gives the edits to build a mutant
// with: the shared ones, or its own if it changes more than bodies of functions.
func schemata(t *testing.T, all []mutant) func(mutant) []edit {
	var shared []edit
	included, importsOS := map[string]bool{}, map[string]bool{}
	for i, m := range all {
		functions := mutatedFunctions(t, m)
		for j, f := range functions {
			if !importsOS[f.file] {
				importsOS[f.file] = true
				clause := "\npackage " + f.pkg + "\n"
				shared = append(shared, edit{f.file, clause, clause + "import mutantOS \"os\"\n"})
			}
			shared = append(shared, f.switched(fmt.Sprintf("mutant%d_%d", i, j), m.rule))
		}
		included[m.rule] = len(functions) > 0
	}
	return func(m mutant) []edit {
		if included[m.rule] {
			return shared
		}
		return m.edits
	}
}

// A function is the source of a declaration, in the pieces that a copy needs.
type function struct {
	file, pkg                      string
	keyword, name, signature, body string // keyword includes the receiver, signature the brace
	forward                        string // returns the call of %s with the same arguments
}

// switched adds the function under another name, and its call to the original.
func (f *function) switched(name, rule string) edit {
	head := "\n" + f.keyword + f.name + f.signature
	flag := fmt.Sprintf("\nvar %sActive = mutantOS.Getenv(%q) == %q\n", name, activeEnv, rule)
	call := fmt.Sprintf("if %sActive { %s };", name, fmt.Sprintf(f.forward, name))
	return edit{f.file, head, flag + f.keyword + name + f.signature + f.body + head + call}
}

// mutatedFunctions returns the functions as a mutant has them, or nil if one of its
// edits cannot be made in a copy.
func mutatedFunctions(t *testing.T, m mutant) (all []*function) {
	seen := map[function]*function{}
	for _, e := range m.edits {
		f, ok := enclosing(t, e)
		if !ok {
			return nil
		}
		mutated := seen[f]
		if mutated == nil {
			mutated = new(f)
			seen[f], all = mutated, append(all, mutated)
		}
		mutated.body = strings.Replace(mutated.body, e.old, e.new, 1)
	}
	return all
}

// enclosing finds the function whose body has the text of an edit.
func enclosing(t *testing.T, e edit) (f function, ok bool) {
	source, err := os.ReadFile(e.path(t))
	if err != nil {
		t.Fatal(err)
	}
	file, err := parser.ParseFile(token.NewFileSet(), e.file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	text := func(from, to token.Pos) string { return string(source[from-file.FileStart : to-file.FileStart]) }
	for i, decl := range file.Decls {
		d, isFunc := decl.(*ast.FuncDecl)
		if !isFunc || d.Body == nil {
			continue
		}
		end := file.FileEnd // an edit may reach into the next comment, to be unique
		if i+1 < len(file.Decls) {
			end = file.Decls[i+1].Pos()
		}
		if body := text(d.Body.Lbrace+1, end); strings.Contains(body, e.old) {
			forward, ok := forwarding(d)
			return function{e.file, file.Name.Name, text(d.Pos(), d.Name.Pos()), d.Name.Name, text(d.Name.End(), d.Body.Lbrace+1), body, forward}, ok
		}
	}
	return f, false
}

// forwarding returns function.forward; false if an argument has no name to pass it by.
func forwarding(d *ast.FuncDecl) (statement string, ok bool) {
	ok = d.Type.TypeParams == nil
	names := func(fields *ast.FieldList) string {
		var all []string
		for _, field := range fields.List {
			ok = ok && len(field.Names) > 0
			for _, n := range field.Names {
				ok = ok && n.Name != "_"
				all = append(all, n.Name)
				if _, variadic := field.Type.(*ast.Ellipsis); variadic {
					all[len(all)-1] += "..."
				}
			}
		}
		return strings.Join(all, ", ")
	}
	call := "%s(" + names(d.Type.Params) + ")"
	if d.Recv != nil {
		call = names(d.Recv) + "." + call
	}
	if d.Type.Results == nil {
		return call + "; return", ok
	}
	return "return " + call, ok
}
