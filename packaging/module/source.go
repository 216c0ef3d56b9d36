// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/modfile"
)

// ownPath is the module's path in the checkout.
const ownPath = "lateral"

// notPublic lists the top-level directories whose packages are copied only if a public package
// depends on them.
var notPublic = []string{"benchmarks", "examples", "internal", "packaging", "test"}

// A source maps the relative paths of a module's files to their contents.
type source map[string][]byte

// A listedPackage is a package as described by "go list -json".
type listedPackage struct {
	ImportPath                                string
	GoFiles, IgnoredGoFiles, EmbedFiles, Deps []string
	SFiles, HFiles, IgnoredOtherFiles         []string // assembly, for all architectures
	Module                                    struct{ Dir string }
}

// renamedSource returns the source of the library and the program, rewritten to use the given
// module path. Apart from LICENSE, go.mod and go.sum, it includes only files that the compiler
// reads, so secrets and build results in the checkout are not published.
func renamedSource(path string) (source, error) {
	packages, err := shippedPackages()
	if err != nil {
		return nil, err
	}
	root := packages[0].Module.Dir
	names := []string{"LICENSE", "go.mod", "go.sum"}
	for _, p := range packages {
		for _, name := range slices.Concat(p.GoFiles, p.IgnoredGoFiles, p.EmbedFiles, p.SFiles, p.HFiles, p.IgnoredOtherFiles) {
			if !strings.HasSuffix(name, "_test.go") {
				names = append(names, strings.TrimPrefix(p.ImportPath+"/"+name, ownPath+"/"))
			}
		}
	}
	files := source{}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(root, name))
		switch {
		case err != nil:
		case name == "go.mod":
			text, err = renameModule(text, path)
		case strings.HasSuffix(name, ".go"):
			text, err = renameImports(text, path)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		files[name] = text
	}
	return files, nil
}

// shippedPackages returns the public packages and their dependencies within this module.
func shippedPackages() ([]listedPackage, error) {
	list := exec.Command("go", "list", "-json=ImportPath,GoFiles,IgnoredGoFiles,EmbedFiles,Deps,SFiles,HFiles,IgnoredOtherFiles,Module", ownPath+"/...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var all []listedPackage
	var needed []string
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		all = append(all, p)
		if top, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath, ownPath+"/"), "/"); !slices.Contains(notPublic, top) {
			needed = append(append(needed, p.ImportPath), p.Deps...)
		}
	}
	if len(needed) == 0 {
		return nil, fmt.Errorf("no packages of module %s here: run this in its checkout", ownPath)
	}
	return slices.DeleteFunc(all, func(p listedPackage) bool { return !slices.Contains(needed, p.ImportPath) }), nil
}

// generatedHeader starts the go.mod that this command writes. It marks a tree that a later run may
// replace.
const generatedHeader = "// Lateral with changed import paths, written by its command packaging/module. DO NOT EDIT.\n\n"

func renameModule(text []byte, path string) ([]byte, error) {
	f, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		return nil, err
	}
	if err := f.AddModuleStmt(path); err != nil {
		return nil, err
	}
	return append([]byte(generatedHeader), modfile.Format(f.Syntax)...), nil
}

// renameImports rewrites a file's imports to use the given module path. It changes nothing else,
// because elsewhere "lateral" is the name of a protocol, a key prefix or a directory, on which all
// nodes must agree.
func renameImports(text []byte, path string) ([]byte, error) {
	positions := token.NewFileSet()
	f, err := parser.ParseFile(positions, "", text, parser.ImportsOnly)
	if err != nil {
		return nil, err
	}
	for _, spec := range slices.Backward(f.Imports) {
		old, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		if old == ownPath || strings.HasPrefix(old, ownPath+"/") {
			at := positions.Position(spec.Path.Pos()).Offset
			text = slices.Concat(text[:at], []byte(strconv.Quote(path+old[len(ownPath):])), text[at+len(spec.Path.Value):])
		}
	}
	return format.Source(text)
}
