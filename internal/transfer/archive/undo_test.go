// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"slices"
	"testing"
)

func TestFrequentRemovalsKeepTheRankOfOtherPoints(t *testing.T) {
	point := func(kind Kind) []Point { return []Point{{Summary: Summary{Kind: kind}}} }
	newestFirst := slices.Concat(slices.Repeat(point(BeforeRemoval), 2*maxUndo), point(BeforeLimit), point(BeforeRestore), point(BeforeImport))
	for i, p := range rankUndo(newestFirst)[:3] {
		if want := []Kind{BeforeRestore, BeforeLimit, BeforeRemoval}[i]; p.Kind != want || p.rank != 0 {
			t.Errorf("place %d has %s with rank %d, want %s", i, p.Kind, p.rank, want)
		}
	}
}
