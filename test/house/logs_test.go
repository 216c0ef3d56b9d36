// SPDX-License-Identifier: Apache-2.0

package house

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Log calls always use the key "error" for errors, so that one search finds them all.
func TestErrorKeys(t *testing.T) {
	inRoot(t)
	calls := 0
	sources(t, func(file string, f *ast.File, fset *token.FileSet) {
		if strings.HasSuffix(file, "_test.go") {
			return
		}
		ast.Inspect(f, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			sel, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || !slices.Contains([]string{"Debug", "Info", "Warn", "Error"}, sel.Sel.Name) || len(call.Args) < 3 {
				return true
			}
			calls++
			for i := 1; i+1 < len(call.Args); i += 2 {
				lit, ok := call.Args[i].(*ast.BasicLit)
				if !ok {
					continue
				}
				key, _ := strconv.Unquote(lit.Value)
				value, isName := call.Args[i+1].(*ast.Ident)
				if slices.Contains([]string{"err", "cause"}, key) || isName && value.Name == "err" && key != "error" {
					t.Errorf("%s: the key %q is for an error: it is \"error\" everywhere", fset.Position(lit.Pos()), key)
				}
			}
			return true
		})
	})
	if calls < 100 {
		t.Errorf("only %d log lines were found", calls)
	}
}
