// SPDX-License-Identifier: Apache-2.0

package secret_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/cluster/secret"
)

func TestReadPassword(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for _, c := range []struct {
		name, text string
		mode       os.FileMode
		want       string
		loose      bool
	}{
		{"first line", "  horse battery \nsecond\n", 0o600, "horse battery", false},
		{"no newline", "staple", 0o400, "staple", false},
		{"group may read", "staple", 0o640, "", true},
		{"all may read", "staple", 0o604, "", true},
		{"byte order mark", "\ufeffstaple\r\n", 0o600, "staple", false},
		{"UTF-16", "\xff\xfea\x00\xe4\x00\r\x00\n\x00", 0o600, "aä", false},
		{"UTF-16 big-endian", "\xfe\xff\x00a\x00b", 0o600, "ab", false},
		{"UTF-16 without a mark", "\x00a\x00b", 0o600, "", false},
		{"Windows-1252", "st\xe4ple", 0o600, "", false},
		{"CR", "staple\rsecond\r", 0o600, "staple", false},
		{"comment", "# for redis\nstaple\n", 0o600, "", false},
		{"begins with #", "#staple\n", 0o600, "#staple", false},
		{"empty", "\nstaple\n", 0o600, "", false},
		{"another file", strings.Repeat("staple", 1000), 0o600, "", false},
	} {
		os.Remove(path)
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, c.mode); err != nil {
			t.Fatal(err)
		}
		got, err := secret.ReadPassword(path)
		if got != c.want || (err == nil) != (c.want != "") || errors.Is(err, secret.ErrLoose) != c.loose {
			t.Errorf("%s: ReadPassword = %q, %v; want %q, ErrLoose: %t", c.name, got, err, c.want, c.loose)
		}
		if err != nil && strings.Contains(err.Error(), "staple") {
			t.Errorf("%s: the error reveals the password: %v", c.name, err)
		}
	}
	if _, err := secret.ReadPassword(t.TempDir()); !errors.Is(err, secret.ErrFile) {
		t.Errorf("ReadPassword of a directory = %v, want ErrFile", err)
	}
}

func TestSecretEncodings(t *testing.T) {
	s := secret.New()
	text := "# comment\r" + s.Text() + "\r\n"
	for _, data := range []string{text, "\ufeff" + text, "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"} {
		if got, err := secret.Parse([]byte(data)); err != nil || got[0] != s {
			t.Errorf("Parse(%.8q) = %v, %v; want %v", data, got, err, s)
		}
	}
}
