// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"os"
	"path/filepath"
	"testing"

	"lateral/internal/base/ccf"
)

func TestServersAndSentinelsShareAPasswordFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte("shared\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	config, _, err := RemoteConfig(&ccf.Remote{PasswordFile: path, SentinelPasswordFile: path}, "")
	if err != nil {
		t.Fatal(err)
	}
	for name, read := range map[string]func() (string, error){"servers": config.Password, "Sentinels": config.SentinelPassword} {
		if read == nil {
			t.Errorf("the %s get no password", name)
			continue
		}
		if password, err := read(); password != "shared" || err != nil {
			t.Errorf("password for the %s = %q, %v; want shared", name, password, err)
		}
	}
}
