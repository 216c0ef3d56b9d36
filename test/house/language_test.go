// SPDX-License-Identifier: Apache-2.0

package house

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// persons are words for people in places where comments tend to mean nodes, peers and
// clients by them.
var persons = regexp.MustCompile(`(?i)\b(who|whom|whoever|nobody|somebody|anybody|everybody|he|his|him)\b`)

// people who may well be called so.
var people = regexp.MustCompile(`(?i)\b(users?|people|operators?|readers?|developers?)\b[^.]{0,25}\b(who|whom|he|his|him)\b`)

// personal has how many comments of a package may have such words, because they speak of
// people there or were written before this rule. The numbers only go down.
var personal = map[string]int{
	"httpsession":           1,
	"internal/ops/doctor":   2,
	"internal/ops/sysinfo":  4,
	"internal/cluster/mesh": 2,
	"internal/redis/resp":   1,
	"internal/testutil/sim": 23,
	"scsstore":              1,
	"test/clients":          1,
	"test/house":            1,
	"test/interop":          1,
	"web":                   2,
}

// TestComments: programs are no persons. "A peer that", not "who".
func TestComments(t *testing.T) {
	inRoot(t)
	found := map[string][]string{}
	sources(t, func(file string, f *ast.File, fset *token.FileSet) {
		dir := filepath.ToSlash(filepath.Dir(file))
		for _, group := range f.Comments {
			for _, c := range group.List {
				if persons.MatchString(people.ReplaceAllString(c.Text, "")) {
					found[dir] = append(found[dir], fset.Position(c.Pos()).String()+": "+strings.TrimSpace(c.Text))
				}
			}
		}
	})
	for dir, lines := range found {
		if most := personal[dir]; len(lines) > most {
			t.Errorf("%s has %d comments that may speak of programs as persons, and %d are allowed:\n%s", dir, len(lines), most, strings.Join(lines, "\n"))
		}
	}
}

// TestErrorKeys: an error in a log line has the key "error", by which all are found.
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
