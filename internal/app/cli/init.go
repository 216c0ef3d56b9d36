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

	"lateral/internal/app/console"
)

//go:embed init.ccf
var initialConfig string

const initAdvice = `wrote %[1]s; with this file on each host, run:
  lateral run%[2]s
Any host on this network that has such a file joins, even a staging host, and can read and flush everything.
To keep other hosts out, first give the cluster a name and a secret:
  lateral invite%[2]s
`

type initCmd struct {
	File string `arg:"" optional:"" default:"cache.ccf" help:"File to write, a directory for cache.ccf, or - for standard output."`
}

func (*initCmd) Help() string {
	return `Writes an example configuration, which works unchanged on two or more hosts in one
network. It has no secret, so every host that runs it joins; lateral invite adds
a secret. An existing file is never overwritten. You do not need this file to
use Lateral as a Redis server.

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
		return &console.Problem{Saw: path + " already exists", Do: "choose another file, or print the template with: lateral init -", Err: err}
	case err != nil:
		return &console.Problem{Saw: err.Error(), Do: "choose a file in a directory that you can write to", Err: err}
	}
	config := " --config " + shellWord(path)
	if path == "cache.ccf" {
		config = ""
	}
	s.Out.Printf(initAdvice, path, config)
	return nil
}

// createFile writes a new file, and fails if the file exists. If the write fails, the partial file
// is removed.
func createFile(path, text string) error {
	// #nosec G301 -- the service may run as another user
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // #nosec G302 -- the service may run as another user, and the file holds no secret
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

var plainWord = regexp.MustCompile(`^[\w./:@,+%-]+$`)

// shellWord quotes s if necessary, for use in a shell command that the user may paste.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
