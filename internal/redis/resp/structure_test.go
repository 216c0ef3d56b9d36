// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// shippedFiles parses this package and those below it, without their tests.
func shippedFiles(t *testing.T) (map[string]*ast.File, *token.FileSet) {
	own, _ := filepath.Glob("*.go")
	below, _ := filepath.Glob("*/*.go")
	files, positions := map[string]*ast.File{}, token.NewFileSet()
	for _, path := range append(own, below...) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files[path] = f
	}
	return files, positions
}

// operands returns the expressions that an AST node may compare: the operands of == and !=, the
// values of a case clause, or the arguments of a call that has several.
func operands(node ast.Node) []ast.Expr {
	switch n := node.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.EQL || n.Op == token.NEQ {
			return []ast.Expr{n.X, n.Y}
		}
	case *ast.CaseClause:
		return n.List
	case *ast.CallExpr:
		if len(n.Args) > 1 {
			return n.Args
		}
	}
	return nil
}

// Dispatch code must use the flags and fields of the command table instead of comparing command names. Command
// names are upper case, so they cannot be confused with options and subcommands, which are lower case.
func TestNoCodeTestsTheNameOfACommand(t *testing.T) {
	files, positions := shippedFiles(t)
	table := newTable()
	for path, f := range files {
		if filepath.Dir(path) == "script" { // there, KEYS is a Lua global and not a command
			continue
		}
		for node := range ast.Preorder(f) {
			for _, operand := range operands(node) {
				literal, ok := operand.(*ast.BasicLit)
				if !ok {
					continue
				}
				text, _ := strconv.Unquote(literal.Value)
				if cmd := table.Lookup([]byte(text)); cmd != nil && cmd.Name == text {
					t.Errorf("%s: give the row of %s a flag or a field instead", positions.Position(literal.Pos()), text)
				}
			}
		}
	}
}
