// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/cluster/secret"
)

// The files of JCS have no security keys, and often cannot be edited. The machine therefore supplies
// those settings, through a file and two environment variables.
const (
	SecretFileName     = "cluster.secret"
	SecretFileVariable = "LATERAL_SECRET_FILE" // #nosec G101 -- the name of a variable
	AllowVariable      = "LATERAL_ALLOW_UNAUTHENTICATED"
)

// MachineDir returns the machine's configuration directory. It is /etc/lateral, unless systemd sets
// CONFIGURATION_DIRECTORY.
func MachineDir() string {
	ofSystemd, _, _ := strings.Cut(os.Getenv("CONFIGURATION_DIRECTORY"), ":")
	return cmp.Or(ofSystemd, "/etc/lateral")
}

// OnMachine returns c with the security settings that this machine supplies: the secret for endpoints
// whose files name none, and the choice to admit unauthenticated nodes. It does not modify c. The result
// is not nil, even with an error.
func OnMachine(c *Config) (*Config, error) {
	if c.onMachine {
		return c, nil
	}
	out := c.withOwnEndpoints()
	out.onMachine = true
	text := cmp.Or(os.Getenv(AllowVariable), "false")
	allow, err := strconv.ParseBool(text)
	if err != nil {
		out.errs = append(slices.Clone(out.errs), Finding{File: AllowVariable, Severity: Error, Saw: quote(text) + " is neither true nor false",
			Why: notGuessed, Do: "write true, or remove the variable"})
		return out, out.errs
	}
	path, source := out.findSecret()
	for _, a := range out.Auxiliaries {
		l := a.Lateral
		if l == nil || l.Standalone {
			continue
		}
		// An observer links only with Java nodes, which a secret would keep out.
		if path != "" && !l.Secured() && !l.ListenOnly {
			l.ClusterSecretFile, l.SecretFound = path, true
			out.imply(a, "ClusterSecretFile", path, source)
		}
		if allow {
			out.allowUnauthenticated(a, AllowVariable, true)
		}
	}
	return out, nil
}

// AdmitJava returns c with every endpoint open to Java nodes, and to Lateral nodes without a secret unless
// the endpoint's files name one. source is the flag that asks for this. It does not modify c.
func AdmitJava(c *Config, source string) *Config {
	out := c.withOwnEndpoints()
	for _, a := range out.Auxiliaries {
		if a.Lateral != nil && !a.Lateral.Standalone {
			out.allowUnauthenticated(a, source, !a.Lateral.NamesSecret())
		}
	}
	return out
}

// OnPrivateNetwork returns c for a network that no other machine can reach, such as a simulated one. There,
// an endpoint without a secret admits every node. It does not modify c.
func OnPrivateNetwork(c *Config) *Config {
	out := c.withOwnEndpoints()
	for _, a := range out.Auxiliaries {
		if a.Lateral != nil && !a.Lateral.Secured() {
			a.Lateral.AllowUnauthenticatedPeers = true
		}
	}
	return out
}

// findSecret returns the file with the secret for endpoints whose files name none, or "". source says
// why that file was chosen.
func (c *Config) findSecret() (path, source string) {
	if path := os.Getenv(SecretFileVariable); path != "" {
		return absolute(path), SecretFileVariable
	}
	exists := func(path string) bool { _, err := os.Lstat(path); return err == nil }
	ownDir := ""
	if len(c.Files) > 0 {
		ownDir = absolute(filepath.Dir(c.Files[0]))
		if path := filepath.Join(ownDir, SecretFileName); exists(path) {
			return path, "the service's directory"
		}
	}
	machineDir := absolute(MachineDir())
	if path = filepath.Join(machineDir, SecretFileName); !exists(path) {
		return "", ""
	}
	// The machine's secret is normally private to the package's user. That must not keep another user's
	// program from starting, whereas a service of the package has to report it.
	if filepath.Dir(ownDir) != machineDir && secret.UserOf(path) != secret.Me() {
		if _, err := secret.Read(path); err != nil {
			return "", ""
		}
	}
	return path, "the machine's directory"
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// allowUnauthenticated opens an endpoint to Java nodes, and to Lateral nodes too if peers is set.
func (c *Config) allowUnauthenticated(a Auxiliary, source string, peers bool) {
	a.Lateral.AllowUnauthenticatedJCS = true
	c.imply(a, "AllowUnauthenticatedJCS", true, source)
	if peers {
		a.Lateral.AllowUnauthenticatedPeers = true
		c.imply(a, "AllowUnauthenticatedPeers", true, source)
	}
}

// imply records the value and source of an endpoint's key that no file has set, for Effective and for
// messages. c must come from withOwnEndpoints.
func (c *Config) imply(a Auxiliary, name string, value any, source string) {
	at := Pos{File: source}
	a.Lateral.Where[name] = at
	for i, b := range c.blocks {
		if b.prefix == "jcs.auxiliary."+a.Name+".attributes" {
			own := *b
			own.implied = maps.Clone(b.implied)
			own.imply(must(scopeLateral, name), value, at)
			c.blocks[i] = &own
		}
	}
}

// withOwnEndpoints returns a copy of c whose endpoints may be changed. Several nodes may share one Config.
func (c *Config) withOwnEndpoints() *Config {
	out := *c
	out.Auxiliaries, out.blocks = slices.Clone(c.Auxiliaries), slices.Clone(c.blocks)
	for i, a := range out.Auxiliaries {
		if a.Lateral != nil {
			l := *a.Lateral
			l.Where = map[string]Pos{}
			maps.Copy(l.Where, a.Lateral.Where)
			out.Auxiliaries[i].Lateral = &l
		}
	}
	return &out
}
