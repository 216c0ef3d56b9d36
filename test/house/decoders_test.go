// SPDX-License-Identifier: Apache-2.0

package house

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var decodes = regexp.MustCompile(`^(Decode|Parse|Open|decode|parse)([A-Z]|$)`)

// notFromOthers lists packages whose decoders never read data from the network, with the reason.
var notFromOthers = map[string]string{
	"internal/testutil/lab": "it reads what tests have captured",
	"internal/base/textfmt": "it reads local files, and is fuzzed through ccf",
}

// Every package that decodes untrusted bytes is listed in docs/contributing/decoders.md. Its fuzz
// targets match the table, and its limits are in one const block, each with a comment.
func TestDecoders(t *testing.T) {
	inRoot(t)
	doc, err := os.ReadFile("docs/contributing/decoders.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, ok := strings.Cut(string(doc), "# Decoders")
	if !ok {
		t.Fatal("decoders.md lacks the heading Decoders")
	}
	fuzz := map[string][]string{}     // package → targets
	limits := map[string][]*limiter{} // file → declarations of constants that are limits
	readers := map[string]string{}    // package → a function that decodes
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		pkg := filepath.ToSlash(filepath.Dir(path))
		test := strings.HasSuffix(path, "_test.go")
		for _, d := range f.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if test && strings.HasPrefix(d.Name.Name, "Fuzz") {
					fuzz[pkg] = append(fuzz[pkg], d.Name.Name)
				}
				if !test && decodes.MatchString(d.Name.Name) && takesBytes(d) {
					readers[pkg] = d.Name.Name
				}
			case *ast.GenDecl:
				if l := limiterOf(d); l != nil {
					limits[filepath.ToSlash(path)] = append(limits[filepath.ToSlash(path)], l)
				}
			}
		}
	})
	listed := map[string]bool{}
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		if len(cells) != 6 || strings.Contains(cells[2], "package") || strings.Contains(cells[2], "---") {
			continue
		}
		pkg := strings.TrimSpace(cells[2])
		listed[pkg] = true
		for _, file := range strings.Fields(cells[4]) {
			all := limits[pkg+"/"+file]
			if len(all) != 1 {
				t.Errorf("%s/%s has its limits (constants max…) in %d places, and not in one block: %v", pkg, file, len(all), all)
			}
			for _, l := range all {
				for _, name := range l.bare {
					t.Errorf("%s/%s: no comment says why %s is what it is", pkg, file, name)
				}
			}
		}
		targets := strings.Fields(cells[3])
		for _, target := range targets {
			if !slices.Contains(fuzz[pkg], target) {
				t.Errorf("%s has no %s", pkg, target)
			}
		}
		if len(targets) != len(fuzz[pkg]) {
			t.Errorf("%s has %v, the table says %v", pkg, fuzz[pkg], targets)
		}
	}
	for pkg, name := range readers {
		if notFromOthers[pkg] == "" && !listed[pkg] {
			t.Errorf("%s: %s reads bytes, and the package is not in the table of decoders in docs/contributing/decoders.md: give it limits and a fuzz target", pkg, name)
		}
	}
	if len(listed) < 13 {
		t.Errorf("the table has only %d packages", len(listed))
	}
}

// A limiter is a const declaration that contains limits, which are constants named max….
type limiter struct {
	names, bare []string // all limits, and the limits without a comment
}

func (l *limiter) String() string { return strings.Join(l.names, " ") }

// limiterOf returns the limits in a declaration, or nil if there are none.
func limiterOf(d *ast.GenDecl) *limiter {
	var l limiter
	for _, s := range d.Specs {
		v, ok := s.(*ast.ValueSpec)
		if !ok || d.Tok != token.CONST {
			return nil
		}
		for _, n := range v.Names {
			if !strings.HasPrefix(strings.ToLower(n.Name), "max") {
				continue
			}
			l.names = append(l.names, n.Name)
			if v.Comment == nil && v.Doc == nil && (d.Lparen.IsValid() || d.Doc == nil) {
				l.bare = append(l.bare, n.Name)
			}
		}
	}
	if len(l.names) == 0 {
		return nil
	}
	return &l
}

// takesBytes reports whether a function's first parameter is a []byte.
func takesBytes(d *ast.FuncDecl) bool {
	if d.Type.Params.NumFields() == 0 {
		return false
	}
	a, ok := d.Type.Params.List[0].Type.(*ast.ArrayType)
	if !ok || a.Len != nil {
		return false
	}
	elem, ok := a.Elt.(*ast.Ident)
	return ok && elem.Name == "byte"
}
