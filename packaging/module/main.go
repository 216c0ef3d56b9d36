// SPDX-License-Identifier: Apache-2.0

// Command module writes Lateral as a Go module under an import path of your own,
// for programs that get their dependencies with go get and without replace.
//
//	go run ./packaging/module [-version v0.1.0] git.example.com/team/lateral DIR
//
// DIR/tree is the module's source, to be committed and tagged in the repository
// that the path names. DIR/proxy is a module proxy for GOPROXY=file://DIR/proxy.
// A later run replaces the tree, except for .git and other names that start with
// a dot, and adds its version to the proxy.
package main

import (
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/mod/module"
)

func main() {
	version := flag.String("version", "v0.1.0", "version of the module")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./packaging/module [-version VERSION] IMPORT-PATH DIR")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() != 2 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(os.Stdout, flag.Arg(0), *version, flag.Arg(1)); err != nil {
		fmt.Fprintln(os.Stderr, "module:", err)
		os.Exit(1)
	}
}

// run writes the module below dir and prints how to use it.
func run(out io.Writer, path, version, dir string) error {
	m, err := parseModule(path, version)
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	files, err := renamedSource(m.Path)
	if err != nil {
		return err
	}
	if err := publish(m, files, dir); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, instructions, m.Path, m.Version, filepath.Join(dir, "tree"), fileURL(filepath.Join(dir, "proxy")))
	return err
}

const instructions = `Wrote %[1]s %[2]s.

To use the proxy, in your program's directory (go skips proxies for paths in GOPRIVATE):
  GOPROXY="%[4]s,$(go env GOPROXY)" GONOSUMDB="%[1]s,$(go env GONOSUMDB)" go get %[1]s@%[2]s

To use git, commit %[3]s, tag it %[2]s and push it to %[1]s. Then:
  GOPRIVATE="%[1]s,$(go env GOPRIVATE)" go get %[1]s@%[2]s
`

// parseModule checks the arguments by the rules of the go command.
func parseModule(path, version string) (module.Version, error) {
	m := module.Version{Path: strings.TrimSuffix(path, "/"), Version: "v" + strings.TrimPrefix(version, "v")}
	if err := module.CheckPath(m.Path); err != nil {
		return m, fmt.Errorf("%w; write a host and a path without scheme or user, such as git.example.com/team/lateral", err)
	}
	if module.CanonicalVersion(m.Version) != m.Version {
		return m, fmt.Errorf("version %q is not of the form v1.2.3 or v1.2.3-rc.1", version)
	}
	return m, module.Check(m.Path, m.Version)
}

// fileURL converts an absolute path to a file URL for GOPROXY. It escapes commas, which separate
// the entries of GOPROXY, and dollar signs, so that the URL is safe inside double quotes in a
// shell.
func fileURL(path string) string {
	u := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(path), "/")}
	return strings.NewReplacer(",", "%2C", "$", "%24").Replace(u.String())
}
