// SPDX-License-Identifier: Apache-2.0

//go:build ci

package javanodes

import (
	"slices"
	"testing"

	"lateral/internal/cluster/jcs"
)

func TestOnlyHeardDialectsAreAnnounced(t *testing.T) {
	j := &Side{gen: jcs.JCS133, gens: []*jcs.Generation{jcs.JCS13, jcs.JCS133}}
	for _, want := range [][]*jcs.Generation{{jcs.JCS13, jcs.JCS133, jcs.JCS3}, {jcs.JCS3, jcs.JCS13}, {jcs.JCS3, jcs.JCS13, jcs.JCS133}} {
		heard := want[len(want)-1]
		j.addGeneration(heard)
		if !slices.Equal(j.gens, want) {
			t.Fatalf("after a datagram of %s: %v, want %v", heard.Family, j.gens, want)
		}
	}
}
