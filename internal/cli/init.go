// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"lateral/internal/console"
)

//go:embed init.ccf
var initialConfig string

type initCmd struct {
	File string `arg:"" optional:"" default:"cache.ccf" help:"File to write, a directory for cache.ccf, or - for standard output."`
}

func (*initCmd) Help() string {
	return `Writes a configuration that works unchanged on two or more hosts of one network.
An existing file is never overwritten.

Examples:

  lateral init
  lateral init /etc/lateral/web/cache.ccf`
}

func (c *initCmd) Run(_ context.Context, s *console.Streams) error {
	path := c.File
	if path == "-" {
		s.Out.Printf("%s", initialConfig)
		return nil
	}
	if st, err := os.Stat(path); err == nil && st.IsDir() || strings.HasSuffix(path, "/") {
		path = filepath.Join(path, "cache.ccf")
	}
	switch err := createFile(path, initialConfig); {
	case errors.Is(err, fs.ErrExist):
		return &console.Problem{Saw: path + " already exists", Do: "name another file, or print the template with: lateral init -", Err: err}
	case err != nil:
		return &console.Problem{Saw: err.Error(), Do: "name a file in a directory that you can write to", Err: err}
	}
	s.Out.Printf("wrote %s; with this file on each host, run:\n  lateral run --service web --config %s\n", path, shellWord(path))
	return nil
}

// createFile writes a file that does not exist yet. It leaves no partial file.
func createFile(path, text string) error {
	// #nosec G301 -- the service may run as another user
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // #nosec G302 -- likewise, and the file holds no secret
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// shellWord quotes a text for a command that the user may paste.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
