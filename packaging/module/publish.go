// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
	"golang.org/x/mod/zip"
)

// publish writes the module to dir/tree and dir/proxy. If either has conflicting content, publish
// changes neither.
func publish(m module.Version, files source, dir string) error {
	tree := filepath.Join(dir, "tree")
	old, err := replaceable(tree)
	if err != nil {
		return err
	}
	if err := addToProxy(m, files, filepath.Join(dir, "proxy")); err != nil {
		return err
	}
	for _, e := range old {
		if err := os.RemoveAll(filepath.Join(tree, e.Name())); err != nil {
			return err
		}
	}
	return files.write(tree)
}

// replaceable returns the entries that an earlier run wrote to tree, ignoring names that start with
// a dot. It returns an error if tree is not empty and was not written by this command.
func replaceable(tree string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(tree)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") })
	mod, _ := os.ReadFile(filepath.Join(tree, "go.mod")) // a missing go.mod means that this command did not write the tree
	if len(entries) > 0 && !bytes.HasPrefix(mod, []byte(strings.TrimSpace(generatedHeader))) {
		return nil, fmt.Errorf("%s has files that this command did not write, such as %s: move them, or name another directory", tree, entries[0].Name())
	}
	return entries, nil
}

// addToProxy adds a version in the layout of https://go.dev/ref/mod#goproxy-protocol.
func addToProxy(m module.Version, files source, proxy string) error {
	archive, err := files.zip(m)
	if err != nil {
		return err
	}
	path, _ := module.EscapePath(m.Path) // files.zip has already validated the path and the version
	version, _ := module.EscapeVersion(m.Version)
	dir := filepath.Join(proxy, path, "@v")
	if old, err := os.ReadFile(filepath.Join(dir, version+".zip")); err == nil && !bytes.Equal(old, archive) {
		return fmt.Errorf("%s has %s with other contents, and go.sum files depend on them: name a new -version", proxy, m.Version)
	}
	list, err := os.ReadFile(filepath.Join(dir, "list"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	versions := append(strings.Fields(string(list)), m.Version)
	semver.Sort(versions)
	return source{
		version + ".zip":  archive,
		version + ".mod":  files["go.mod"],
		version + ".info": fmt.Appendf(nil, "{\"Version\":%q}\n", m.Version),
		"list":            []byte(strings.Join(slices.Compact(versions), "\n") + "\n"),
	}.write(dir)
}

// zip returns the files as a module archive.
func (s source) zip(m module.Version) ([]byte, error) {
	dir, err := os.MkdirTemp("", "lateral-module-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := s.write(dir); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = zip.CreateFromDir(&b, m, dir)
	return b.Bytes(), err
}

func (s source) write(dir string) error {
	for name, text := range s {
		to := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(to, text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
