// SPDX-License-Identifier: Apache-2.0

package mutanttest

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/mutant"
	"lateral/internal/testutil/lab"
)

// TestEachRuleHasSwitchAndTest keeps the constants, the shipped code and the tables in step.
func TestEachRuleHasSwitchAndTest(t *testing.T) {
	declared, switched := declaredRules(t), switchedRules(t)
	assigned := map[mutant.Rule]int{}
	for _, s := range Schedules {
		assigned[s.Rule]++
	}
	for _, test := range slices.Concat(Proofs, Raft) {
		assigned[test.Rule]++
	}
	for rule := range declared {
		if !switched[rule] {
			t.Errorf("no shipped code calls mutant.Off(mutant.%s)", rule)
		}
		if n := assigned[rule]; n != 1 {
			t.Errorf("%s has %d rows in catchers.go, want 1", rule, n)
		}
	}
	for rule := range switched {
		if !declared[rule] {
			t.Errorf("%s has a switch, but is not in rules.go", rule)
		}
	}
	for rule := range assigned {
		if !declared[rule] {
			t.Errorf("%s has a test, but is not in rules.go", rule)
		}
	}
}

func TestAssignedTestsExist(t *testing.T) {
	sources := map[string][]byte{} // of all tests of a package
	for _, test := range slices.Concat(Proofs, Raft) {
		if sources[test.Package] == nil {
			files, _ := filepath.Glob(filepath.Join(lab.Root(t), test.Package, "*_test.go"))
			for _, file := range files {
				sources[test.Package] = append(sources[test.Package], read(t, file)...)
			}
		}
		if !bytes.Contains(sources[test.Package], []byte("\nfunc "+test.name()+"(")) {
			t.Errorf("%s: %s has no %s", test.Rule, test.Package, test.name())
		}
	}
}

// declaredRules returns the constants of rules.go, and checks their form.
func declaredRules(t *testing.T) map[mutant.Rule]bool {
	rules := map[mutant.Rule]bool{}
	source := read(t, "../rules.go")
	ast.Inspect(parse(t, "rules.go", source), func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		name := spec.Names[0].Name
		rules[mutant.Rule(name)] = true
		if want := name + " Rule = " + strconv.Quote(name); !bytes.Contains(source, []byte("\t"+want)) {
			t.Errorf("%s must be declared as: %s", name, want)
		}
		if spec.Doc == nil {
			t.Errorf("%s has no comment that states the rule", name)
		}
		return false
	})
	return rules
}

// switchedRules returns the arguments of mutant.Off in shipped code.
func switchedRules(t *testing.T) map[mutant.Rule]bool {
	rules := map[mutant.Rule]bool{}
	for _, path := range shippedFiles(t) {
		source := read(t, path)
		if !bytes.Contains(source, []byte(`"lateral/internal/mutant"`)) {
			continue
		}
		ast.Inspect(parse(t, path, source), func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || nameInMutant(call.Fun) != "Off" {
				return true
			}
			if name := nameInMutant(call.Args[0]); name != "" {
				rules[mutant.Rule(name)] = true
			} else {
				t.Errorf("%s: the argument of mutant.Off must be a constant of package mutant", path)
			}
			return false
		})
	}
	return rules
}

// nameInMutant returns X for the expression mutant.X, and else "".
func nameInMutant(e ast.Expr) string {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if pkg, ok := selector.X.(*ast.Ident); !ok || pkg.Name != "mutant" {
		return ""
	}
	return selector.Sel.Name
}

func shippedFiles(t *testing.T) (paths []string) {
	root := lab.Root(t)
	unshipped := []string{"benchmarks", "mutanttest", "test", "testdata", "testutil"}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		name := d.Name()
		if d.IsDir() && (strings.HasPrefix(name, ".") || slices.Contains(unshipped, name)) {
			return filepath.SkipDir
		}
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func read(t *testing.T, path string) []byte {
	source, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

func parse(t *testing.T, path string, source []byte) *ast.File {
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
