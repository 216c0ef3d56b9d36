// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"bytes"
	"testing"
)

// The options of CLIENT KILL are read or refused.
func FuzzOptions(f *testing.F) {
	for _, seed := range []string{"", "ID 1 SKIPME no", "TYPE pubsub USER reader MAXAGE 9223372036854775807", "ADDR"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		args := bytes.Fields([]byte(text))
		if filters, _, err := parseKill(args); err == nil && (len(args)%2 != 0 || len(filters) > len(args)/2) {
			t.Errorf("%q: %d filters", text, len(filters))
		}
	})
}
