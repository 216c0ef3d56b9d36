// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"os"
	"path/filepath"
	"testing"
)

// An endpoint takes the first secret that it is offered: its own line's, the variable's, its directory's, the machine's.
func TestSecretIsFound(t *testing.T) {
	machine, own := t.TempDir(), t.TempDir()
	t.Setenv("CONFIGURATION_DIRECTORY", machine)
	t.Setenv(SecretFileVariable, "")
	t.Setenv(AllowVariable, "")
	expect := func(line, want string) {
		t.Helper()
		text := "jcs.default.cacheattributes.Mode=replicate\njcs.auxiliary.LTCP.attributes." + line + "\n"
		parsed, err := Parse(Source{Name: filepath.Join(own, "cache.ccf"), Data: []byte(text)})
		if err != nil {
			t.Fatal(err)
		}
		c, err := OnMachine(parsed)
		if l := c.Auxiliaries[0].Lateral; err != nil || l.ClusterSecretFile != want || l.Confined() != (want == "") {
			t.Errorf("with %s: secret %q, confined %v, error %v, want the secret %q", line, l.ClusterSecretFile, l.Confined(), err, want)
		}
		if parsed.Auxiliaries[0].Lateral.SecretFound {
			t.Error("OnMachine has modified its argument")
		}
	}
	const port = "TcpListenerPort=7462"
	expect(port, "")
	for _, dir := range []string{machine, own} {
		path := filepath.Join(dir, SecretFileName)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		expect(port, path)
	}
	t.Setenv(SecretFileVariable, "/of/variable")
	expect(port, "/of/variable")
	expect("ClusterSecretFile=/of/line", "/of/line")
	expect("Standalone=true", "")
	expect("ListenOnly=true", "")
}

// The flag --beside admits Java nodes, but does not weaken a secret that the files name.
func TestAdmitJavaKeepsANamedSecret(t *testing.T) {
	for line, open := range map[string]bool{"TcpListenerPort=7462": true, "ClusterSecretFile=/s": false} {
		c, err := Parse(Source{Name: "cache.ccf", Data: []byte("jcs.default.cacheattributes.Mode=replicate\njcs.auxiliary.LTCP.attributes." + line + "\n")})
		if err != nil {
			t.Fatal(err)
		}
		if l := AdmitJava(c, "--beside").Auxiliaries[0].Lateral; !l.AllowUnauthenticatedJCS || l.AllowUnauthenticatedPeers != open {
			t.Errorf("with %s: Java %v, peers %v, want true, %v", line, l.AllowUnauthenticatedJCS, l.AllowUnauthenticatedPeers, open)
		}
	}
}
