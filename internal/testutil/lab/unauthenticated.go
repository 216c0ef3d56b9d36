// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// AllowUnauthenticated is the environment entry that lets a service link with other machines without a secret.
const AllowUnauthenticated = "LATERAL_ALLOW_UNAUTHENTICATED=true"

// namesSecret matches the lines of a cache.ccf that set a secret or a certificate.
var namesSecret = regexp.MustCompile(`(?m)^[^#\n]*(ClusterSecret|CertFile)`)

// admitPeers adds AllowUnauthenticated to a command whose --config has no secret. Most tests are not about
// secrets, and their files have none. A test that wants the default sets the variable to false.
func admitPeers(cmd *exec.Cmd) {
	words := strings.Fields(strings.Join(cmd.Args, " ")) // the arguments may be inside a shell command
	decides := func(entry string) bool {
		return strings.HasPrefix(entry, "LATERAL_ALLOW_UNAUTHENTICATED=") || strings.HasPrefix(entry, "LATERAL_SECRET_FILE=") ||
			strings.HasPrefix(entry, "LATERAL_JOIN=") || entry == "--join"
	}
	if !slices.Contains(words, "--config") || slices.ContainsFunc(slices.Concat(cmd.Environ(), words), decides) {
		return
	}
	for i, word := range words[:len(words)-1] {
		if word == "--config" && hasSecret(cmd.Dir, words[i+1]) {
			return
		}
	}
	cmd.Env = append(cmd.Environ(), AllowUnauthenticated)
}

// hasSecret reports whether a cache.ccf, or a directory of such files, comes with a secret. A relative path
// starts at dir.
func hasSecret(dir, path string) bool {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	files, _ := filepath.Glob(filepath.Join(path, "*.ccf"))
	if len(files) == 0 {
		files = []string{path}
	}
	return slices.ContainsFunc(files, func(file string) bool {
		text, _ := os.ReadFile(file)
		_, err := os.Stat(filepath.Join(filepath.Dir(file), "cluster.secret"))
		return err == nil || namesSecret.Match(text)
	})
}
