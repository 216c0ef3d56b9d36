// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"testing"

	"lateral/internal/testutil/redistest"
)

func TestKnownNodeNeedsTheOwner(t *testing.T) {
	named, known := redistest.Start(t), redistest.Cluster(t, 1, false)[0]
	named.Kill()
	known.CLI("HSET", "lateral:%", ownerField, "ours")
	for owner, reached := range map[string]bool{"ours": true, "another": false} {
		c := Config{Addrs: []string{named.Addr()}, Known: func() ([]string, string) { return []string{known.Addr()}, owner }}
		if _, err := Probe(t.Context(), c); (err == nil) != reached {
			t.Errorf("with the owner %s: %v", owner, err)
		}
	}
}
