// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// A procfs is the mount point of the proc file system. Tests use a directory of their own.
type procfs string

// path returns the path of a file below p.
func (p procfs) path(elem ...string) string {
	return filepath.Join(append([]string{string(p)}, elem...)...)
}

// parseFile opens the file at path and parses it. A missing file counts as an empty table; for
// example, a kernel without IPv6 has no tcp6.
func parseFile[T any](path string, parse func(io.Reader) ([]T, error)) ([]T, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return parse(f)
}
