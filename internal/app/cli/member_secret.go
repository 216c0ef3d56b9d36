// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
)

// A service uses a cluster.secret that no line of its files names (see ccf.OnMachine). This file tells
// invite, join and leave who depends on such a secret.

// serverFindsSecret reports whether the server uses a secret that its files and flags do not name.
func (m *localMember) serverFindsSecret() bool {
	server, known := m.server()
	return known && foundSecret(server.Config) != ""
}

// foundSecret returns the secret file that the machine has supplied for a configuration, or "".
func foundSecret(c *ccf.Config) string {
	for _, a := range ccffiles.Endpoints(c) {
		if a.Lateral.SecretFound {
			return a.Lateral.ClusterSecretFile
		}
	}
	return ""
}

// secretSharers returns the services in the subdirectories of the server's directory that use the server's
// secret file as the machine's secret.
func (m *localMember) secretSharers() (names []string) {
	sets, _ := ccffiles.Sets([]string{filepath.Dir(m.path)}) // without files, there is no such service
	for _, set := range sets {
		c, _ := ccffiles.Properties{}.Load(set.Files...) // a partly readable configuration is enough here
		if !slices.Contains(set.Files, m.path) && foundSecret(c) == absolute(m.secretPath()) {
			names = append(names, set.Service)
		}
	}
	return names
}

// checkSecretUnshared returns an error if replacing the server's secret file would disconnect other services
// from their peers.
func (m *localMember) checkSecretUnshared() error {
	names := m.secretSharers()
	if len(names) == 0 {
		return nil
	}
	return &console.Problem{Saw: m.secretPath() + " is also the secret of " + strings.Join(names, ", "),
		Why: "another secret would disconnect those services from their peers",
		Do:  "copy the file into the directory of each of those services, restart them, and repeat this command"}
}
