// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"lateral/internal/base/textfmt"
)

// maxFileSize is several times the size of a bundle of all public authorities.
const maxFileSize = 4 << 20

// A file is the result of reading a path.
type file struct {
	path string
	data []byte
	err  error
}

// contents holds all files of a set. Two reads of unchanged files are deeply equal.
type contents struct {
	cert, key   file
	authorities []file
}

func (c *Config) read() (all contents) {
	if c.Cert != "" {
		all.cert, all.key = readFile(c.Cert, nil), readFile(c.Key, c.CheckKey)
	}
	if c.CAText != "" {
		all.authorities = []file{{path: "the cluster's settings", data: storedPEM(c.CAText)}}
	} else if c.CAFile != "" {
		all.authorities = []file{readFile(c.CAFile, c.CheckCA)}
	}
	if c.CADir != "" {
		all.authorities = append(all.authorities, readDirectory(c.CADir)...)
	}
	return all
}

var pemBoundary = regexp.MustCompile(`-----(BEGIN|END) [A-Z0-9 ]+-----`)

// storedPEM converts the CA text in a cluster's settings to standard PEM. That text may be indented, have
// any line ends, or have two blocks on one line. Unlike a file, it cannot be corrected in an editor.
func storedPEM(text string) []byte {
	return []byte(strings.Join(textfmt.Lines(pemBoundary.ReplaceAll([]byte(text), []byte("\n$0\n"))), "\n"))
}

func readFile(path string, check func(string, fs.FileInfo) error) file {
	data, err := readRegular(path, check)
	return file{path: path, data: data, err: err}
}

func readRegular(path string, check func(string, fs.FileInfo) error) ([]byte, error) {
	// Look before opening, because opening a pipe would block.
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s: it is a directory, pipe or device; name a regular file", path)
	case info.Size() > maxFileSize:
		return nil, fmt.Errorf("%s: it is too large for a certificate or key", path)
	case check != nil:
		if err := check(path, info); err != nil {
			return nil, err
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxFileSize))
}

// hashName matches the names of the links that openssl rehash creates.
var hashName = regexp.MustCompile(`^[0-9a-f]{8}\.[0-9]+$`)

// readDirectory reads a directory of authorities. Like OpenSSL, it trusts only the files that are named
// after their hash.
func readDirectory(dir string) (files []file) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return []file{{path: dir, err: err}}
	}
	for _, e := range entries {
		if !hashName.MatchString(e.Name()) {
			continue
		}
		// Removing an authority's file leaves its link dangling.
		if f := readFile(filepath.Join(dir, e.Name()), nil); !errors.Is(f.err, fs.ErrNotExist) {
			files = append(files, f)
		}
	}
	return files
}
