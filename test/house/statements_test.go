// SPDX-License-Identifier: Apache-2.0

package house

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "lower the numbers in "+densePath)

// densePath lists the files that are older than the check, each with the number of dense
// statements that it may have. The numbers only go down.
const densePath = "test/house/testdata/dense.txt"

// A finding is a statement that holds more than one decision.
type finding struct {
	at  token.Pos
	why string
}

// denseStatements finds headers of if and switch that do more than declare variables, and
// conditions that mix && and || without parentheses.
func denseStatements(f *ast.File) (found []finding) {
	for node := range ast.Preorder(f) {
		var header ast.Stmt
		switch n := node.(type) {
		case *ast.IfStmt:
			header = n.Init
		case *ast.SwitchStmt:
			header = n.Init
		case *ast.TypeSwitchStmt:
			header = n.Init
		case *ast.BinaryExpr:
			if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
				found = append(found, finding{n.OpPos, "&& and || are mixed without parentheses"})
			}
		}
		if header != nil && !isDeclaration(header) {
			found = append(found, finding{header.Pos(), "the header has a side effect; make that a statement of its own"})
		}
	}
	return found
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

func isDeclaration(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	return ok && assignment.Tok == token.DEFINE
}

func readAllowance(t *testing.T) map[string]int {
	list, err := os.ReadFile(densePath)
	if err != nil {
		t.Fatal(err)
	}
	allowed := map[string]int{}
	for line := range strings.Lines(string(list)) {
		path, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		allowed[path], err = strconv.Atoi(number)
		if err != nil {
			t.Fatalf("%s: %v", densePath, err)
		}
	}
	return allowed
}

// TestOneDecisionPerStatement keeps dense statements out of new files, and keeps older files from
// getting more.
func TestOneDecisionPerStatement(t *testing.T) {
	inRoot(t)
	allowed := readAllowance(t)
	remaining := map[string]int{}
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		path = filepath.ToSlash(path)
		found := denseStatements(f)
		if n := min(len(found), allowed[path]); n > 0 {
			remaining[path] = n
		}
		if len(found) <= allowed[path] {
			return
		}
		for _, one := range found {
			t.Errorf("%s: %s (the file has %d such statements, and may have %d)", fset.Position(one.at), one.why, len(found), allowed[path])
		}
	})
	if !*update {
		return
	}
	var list []byte
	for _, path := range slices.Sorted(maps.Keys(remaining)) {
		list = fmt.Appendf(list, "%s %d\n", path, remaining[path])
	}
	if err := os.WriteFile(densePath, list, 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestDenseStatementsAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		"if v, ok := m[k]; ok {}":          0,
		"if (a && b) || c {}":              0,
		"switch v := x.(type) {}":          0,
		"if mu.Lock(); ready {}":           1,
		"if s.n = 1; ready {}":             1,
		"if n++; n > 1 {}":                 1,
		"if a {} else if err = f(); ok {}": 1,
		"switch step(); {}":                1,
		"switch step(); x.(type) {}":       1,
		"_ = a && b || c":                  1,
		"_ = a || b && c":                  1,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() {"+statement+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(denseStatements(f)); got != want {
			t.Errorf("%s: %d findings, want %d", statement, got, want)
		}
	}
}
