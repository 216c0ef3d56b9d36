// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
)

// Only a URL that does not demand TLS gets the advice to turn TLS off.
func TestFailedHandshakeSuggestsPlainText(t *testing.T) {
	failure := errors.New("tls: first record does not look like a TLS handshake")
	for query, want := range map[string]bool{"": true, "?sslmode=require": false} {
		s := &Store{target: mustParse(t, "mysql://app@db/shop"+query)}
		if got := s.explainLogin(failure).Error(); strings.Contains(got, "sslmode=disable") != want {
			t.Errorf("error with %q = %s, want the advice: %v", query, got, want)
		}
	}
}

// The ID is found after any version string, and a greeting that is cut off before the end of the ID yields none.
func FuzzMySQLConnectionID(f *testing.F) {
	f.Add([]byte("5.5.5-10.11.6-MariaDB"), uint32(4711))
	f.Add([]byte("\xff\x10\x04Too many connections"), uint32(1))
	f.Fuzz(func(t *testing.T, version []byte, id uint32) {
		mysqlConnectionID(version)
		greeting := append([]byte("\x4a\x00\x00\x00\x0a"), bytes.ReplaceAll(version, []byte{0}, nil)...)
		greeting = binary.LittleEndian.AppendUint32(append(greeting, 0), id)
		if got := mysqlConnectionID(greeting); got != id {
			t.Errorf("ID in %q = %d, want %d", greeting, got, id)
		}
		for end := range greeting {
			if got := mysqlConnectionID(greeting[:end]); got != 0 {
				t.Errorf("ID in %q = %d, want 0", greeting[:end], got)
			}
		}
	})
}
