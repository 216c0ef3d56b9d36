// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"bytes"
	"testing"
)

// parseKill must not panic, accept an odd number of arguments, or return more than one filter per pair.
func FuzzOptions(f *testing.F) {
	for _, seed := range []string{"", "ID 1 SKIPME no", "TYPE pubsub USER reader MAXAGE 9223372036854775807", "ADDR"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		args := bytes.Fields([]byte(text))
		if filters, _, err := parseKill(args); err == nil && (len(args)%2 != 0 || len(filters) > len(args)/2) {
			t.Errorf("parseKill(%q) returned %d filters, want an error or at most one per pair", text, len(filters))
		}
	})
}
