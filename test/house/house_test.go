// SPDX-License-Identifier: Apache-2.0

package house

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// importsPath is the table of the imports that each package may have.
const importsPath = "test/house/testdata/imports.txt"

// An importRule lists the packages of this module that a package may import, and the reason for that limit.
type importRule struct {
	may []string
	why string
}

// readImportRules returns the rules in importsPath by the directory of their package.
func readImportRules(t *testing.T) map[string]*importRule {
	table, err := os.ReadFile(importsPath)
	if err != nil {
		t.Fatal(err)
	}
	rules := map[string]*importRule{}
	var rule *importRule
	for line := range strings.Lines(string(table)) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || text[0] == '#':
		case line[0] != '\t':
			rule = &importRule{}
			rules[text] = rule
		case strings.HasPrefix(text, "why: "):
			rule.why = strings.TrimPrefix(text, "why: ")
		default:
			rule.may = append(rule.may, strings.Fields(text)...)
		}
	}
	return rules
}

// universal lists the packages that every package may import.
var universal = []string{"internal/base/borrow", "internal/base/coherence", "internal/base/invariant", "internal/base/textfmt"}

// never lists imports that shipped code of any package must not have.
var never = map[string]string{
	"testing/...":                   "test code must not ship",
	"lateral/internal/testutil/...": "test code must not ship",
	"math/rand":                     "math/rand/v2 needs no seeding and is faster",
	"log":                           "log/slog carries fields",
	"encoding/gob":                  "nothing from the network is ever instantiated",
	"golang.org/x/exp/...":          "what is not promised to stay is not built upon",
}

// excepted lists the forbidden imports that a package may use anyway, with the reason.
var excepted = map[[2]string]string{
	{"scsstore", "encoding/gob"}: "scs encodes sessions by gob, in random order, and decodes what the store returns",
}

// socketless lists the packages that must not import net, syscall or golang.org/x/sys.
var socketless = []string{"internal/redis/command", "internal/redis/keyspace", "internal/redis/forward"}

// daemon lists imports reserved for the lateral program. The library must avoid them, because an
// embedding program has its own metrics registry.
var daemon = map[string]string{
	"lateral/internal/ops/metrics":        "the library offers Status; only the program has a registry",
	"github.com/prometheus/client_golang": "the library offers Status; only the program has a registry",
}

type pkg struct {
	ImportPath string
	Dir        string
	Imports    []string
}

var listing = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "list", "-tags=ci", "-json=ImportPath,Dir,Imports", "./...").Output()
})

func packages(t *testing.T) []pkg {
	out, err := listing()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); {
		var p pkg
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// dir is the directory of a package in the module; "" for the root.
func (p pkg) dir() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, "lateral"), "/")
}

// within reports whether a path is one of the roots, or below one.
func within(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return path == root || strings.HasPrefix(path, root+"/") })
}

// Each package imports only what its rule allows, so that it can be read and tested without the layers
// above it.
func TestDirection(t *testing.T) {
	inRoot(t)
	rules := readImportRules(t)
	for _, p := range packages(t) {
		dir := p.dir()
		if dir == "" || within(dir, "cmd", "benchmarks", "examples") {
			continue
		}
		rule := rules[dir]
		if rule == nil || rule.why == "" {
			t.Errorf("package %s has no rule: say in %s what it may import, and why", dir, importsPath)
			continue
		}
		for _, imp := range p.Imports {
			if within(imp, "net", "syscall", "golang.org/x/sys") && slices.Contains(socketless, dir) {
				t.Errorf("%s imports %s, but must work without a socket", dir, imp)
			}
			other, own := strings.CutPrefix(imp, "lateral/")
			if own && !slices.Contains(universal, other) && !slices.Contains(rule.may, other) {
				t.Errorf("%s imports %s, but may import only %v of this module: %s", dir, other, rule.may, rule.why)
			}
		}
	}
}

// internal/app/node only wires components together. A size limit catches added logic that the import
// rules cannot see.
func TestNodeOnlyAssembles(t *testing.T) {
	const limit = 4800
	inRoot(t)
	lines := 0
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		if within(filepath.ToSlash(path), "internal/app/node") && !strings.HasSuffix(path, "_test.go") {
			lines += codeLines(f, f, fset)
		}
	})
	if lines == 0 || lines > limit {
		t.Errorf("internal/app/node has %d lines of code, and the limit is %d; move rules to db, regions or storage", lines, limit)
	}
}

// internal/db and internal/regions do not import each other, even indirectly.
func TestDatabasesAndRegionsAreApart(t *testing.T) {
	inRoot(t)
	imports := map[string][]string{}
	for _, p := range packages(t) {
		imports[p.ImportPath] = p.Imports
	}
	for from, to := range map[string]string{"lateral/internal/db": "lateral/internal/regions", "lateral/internal/regions": "lateral/internal/db"} {
		var paths [][]string
		for path := range imports {
			if within(path, from) {
				paths = append(paths, []string{path})
			}
		}
		if len(paths) == 0 {
			t.Errorf("there is no package in %s", from)
		}
		for seen := map[string]bool{}; len(paths) > 0; paths = paths[1:] {
			for _, next := range imports[paths[0][len(paths[0])-1]] {
				path := append(slices.Clone(paths[0]), next)
				if within(next, to) {
					t.Errorf("%s knows %s: %s", from, to, strings.Join(path, " imports "))
				} else if !seen[next] {
					seen[next], paths = true, append(paths, path)
				}
			}
		}
	}
}

// Shipped code has no forbidden imports, such as test helpers, apart from the listed exceptions.
func TestForbiddenImports(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if within(p.dir(), "benchmarks", "examples", "test", "lateraltest", "internal/testutil") {
			continue
		}
		for _, imp := range p.Imports {
			if excepted[[2]string{p.dir(), imp}] != "" {
				continue
			}
			for name, why := range never {
				tree, isTree := strings.CutSuffix(name, "/...")
				if imp == name || (isTree && within(imp, tree)) {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

// The library does not import the Prometheus packages that only the program needs.
func TestDaemonOnly(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if p.ImportPath == "lateral/internal/ops/metrics" || p.ImportPath == "lateral/internal/app/service" || strings.HasPrefix(p.ImportPath, "lateral/cmd/") {
			continue
		}
		for _, imp := range p.Imports {
			for never, why := range daemon {
				if imp == never || strings.HasPrefix(imp, never+"/") {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

var (
	parsed    sync.Map // by path
	positions = token.NewFileSet()
)

// sources calls visit for every Go file of the module.
func sources(t *testing.T, visit func(path string, f *ast.File, fset *token.FileSet)) {
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && strings.HasPrefix(d.Name(), ".") && path != "." {
			if d != nil && d.IsDir() {
				return filepath.SkipDir
			}
			return err
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		f, ok := parsed.Load(path)
		if !ok {
			if f, err = parser.ParseFile(positions, path, nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
				return err
			}
			parsed.Store(path, f)
		}
		visit(path, f.(*ast.File), positions)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// codeLines returns the number of lines of a file or declaration, without those that contain only a
// comment. The limits on length must not discourage explanations.
func codeLines(node ast.Node, f *ast.File, fset *token.FileSet) int {
	line := func(at token.Pos) int { return fset.Position(at).Line }
	hasCode := map[int]bool{}
	for n := range ast.Preorder(node) {
		switch n.(type) {
		case *ast.Comment, *ast.CommentGroup:
		default:
			hasCode[line(n.Pos())], hasCode[line(n.End())] = true, true
		}
	}
	lines := line(node.End()) - line(node.Pos()) + 1
	for _, group := range f.Comments {
		for _, c := range group.List {
			if c.Pos() > node.Pos() && c.End() < node.End() && !hasCode[line(c.Pos())] {
				lines--
			}
		}
	}
	return lines
}

func TestCodeLines(t *testing.T) {
	const source = "package p\n\n// f has a comment.\nfunc f() {\n\t// A step.\n\tf() // A note.\n}\n"
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "p.go", source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	if file, function := codeLines(f, f, fset), codeLines(f.Decls[0], f, fset); file != 5 || function != 3 {
		t.Errorf("the file has %d lines of code and its function %d; want 5 and 3", file, function)
	}
}

// Every Go file has an SPDX line and a bounded length. Outside tests, functions have a bounded length
// and init functions are forbidden.
func TestSourceFiles(t *testing.T) {
	inRoot(t)
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		if len(f.Comments) == 0 || !strings.Contains(f.Comments[0].Text(), "SPDX-License-Identifier: Apache-2.0") &&
			!strings.Contains(f.Comments[0].List[0].Text, "SPDX-License-Identifier: Apache-2.0") {
			t.Errorf("%s: the first comment is not the SPDX line", path)
		}
		if n := codeLines(f, f, fset); n > 680 {
			t.Errorf("%s: %d lines of code; the limit is 680, the aim 400", path, n)
		}
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if fn.Recv == nil && fn.Name.Name == "init" {
				t.Errorf("%s: init runs in every program that imports the package: do it where it is needed", path)
			}
			if n := codeLines(fn, f, fset); n > 90 {
				t.Errorf("%s: %s has %d lines of code; a function fits a screen", path, fn.Name.Name, n)
			}
		}
	})
}

// TestPackageComments requires a comment for each package.
func TestPackageComments(t *testing.T) {
	inRoot(t)
	documented := map[string]bool{}
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		dir := filepath.Dir(path)
		if !strings.HasSuffix(path, "_test.go") {
			documented[dir] = documented[dir] || f.Doc != nil
		}
	})
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s: no package comment", dir)
		}
	}
}

// Tests use only documented LATERAL_ environment variables. An option for a single package should be a
// test flag.
func TestSwitches(t *testing.T) {
	inRoot(t)
	guide, err := os.ReadFile("docs/contributing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	variable := regexp.MustCompile(`LATERAL_[A-Z_]+`)
	ofProduct := []string{"LATERAL_RUNTIME_DIR", "LATERAL_FLAGS", "LATERAL_STAGE", "LATERAL_ARCH", "LATERAL_VERSION",
		"LATERAL_JOIN", "LATERAL_LIGHT", "LATERAL_BIND", "LATERAL_REQUIREPASS", "LATERAL_PORT", "LATERAL_HTTP", "LATERAL_MAXMEMORY",
		"LATERAL_SECRET_FILE", "LATERAL_ALLOW_UNAUTHENTICATED"}
	known := slices.Concat(ofProduct, variable.FindAllString(string(guide), -1), []string{lab.Child})
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		isTest := strings.HasSuffix(path, "_test.go") || within(filepath.ToSlash(path), "internal/testutil", "test")
		if !isTest {
			return
		}
		for node := range ast.Preorder(f) {
			literal, ok := node.(*ast.BasicLit)
			if !ok {
				continue
			}
			for _, name := range variable.FindAllString(literal.Value, -1) {
				if !slices.Contains(known, name) {
					t.Errorf("%s: %s is no switch that docs/contributing/testing.md lists; use one of those, or a flag", path, name)
				}
			}
		}
	})
}
