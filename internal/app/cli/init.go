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
	"time"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
)

//go:embed init.ccf
var initialConfig string

const initAdvice = `wrote %[1]s, which uses the secret in %[2]s
Copy both files to each host of this cluster, keep the secret private, and run:
  lateral run%[3]s
`

type initCmd struct {
	File string `arg:"" optional:"" default:"cache.ccf" help:"File to write, a directory for cache.ccf, or - for standard output."`
}

func (*initCmd) Help() string {
	return `Writes an example configuration, and a new secret to cluster.secret in the same
directory, unless the service would already find a secret. Hosts in one network
that have copies of both files form a cluster. An existing file is never
overwritten. You do not need these files to use Lateral as a Redis server.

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
	secretPath, err := provideSecret(path)
	if err != nil {
		return &console.Problem{Saw: "wrote " + path + ", but no secret: " + err.Error(), Do: "make one with lateral keygen", Err: err}
	}
	config := " --config " + shellWord(path)
	if path == "cache.ccf" {
		config = ""
	}
	s.Out.Printf(initAdvice, path, secretPath, config)
	return nil
}

// provideSecret returns the secret file that a service with the given cache.ccf uses. If the service would
// find none, provideSecret creates one in the same directory.
func provideSecret(ccfPath string) (string, error) {
	c, err := ccffiles.Properties{}.Load(ccfPath)
	if err != nil {
		return "", err
	}
	if found := ccffiles.Endpoints(c)[0].Lateral.ClusterSecretFile; found != "" {
		return found, nil
	}
	path := filepath.Join(filepath.Dir(ccfPath), ccf.SecretFileName)
	if _, err := secret.Create(path, time.Now()); err != nil {
		return "", err
	}
	return path, chownToServiceUser(path)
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
