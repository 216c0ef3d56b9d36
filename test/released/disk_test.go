// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestDiskUpgrade(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		handDown(t, samplesOf(p.Release), p.old, p.current, p.current)
	})
}

// A release reads disk files that the current build has written. The test omits values that cannot be
// rolled back (see docs/reference/upgrade.md), because one such record makes the release reject the
// whole file.
func TestDiskRollback(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		readable := slices.DeleteFunc(samplesOf(p.Release), func(s sample) bool { return !p.Has(s.onDisk) })
		handDown(t, readable, p.old, p.current, p.old)
	})
}

// handDown runs the builds in turn on the same disk files. Each build checks the existing keys, changes them and adds more.
// The node has no peer, so replication cannot hide data loss.
func handDown(t *testing.T, samples []sample, builds ...build) {
	regions := []region{swapped, spilled, logged}
	n := newCluster(t, layout{hosts: 1, regions: regions}).nodes[0]
	var ledgers []*ledger
	for _, r := range regions {
		ledgers = append(ledgers, newLedger(t, r, samples))
	}
	for _, b := range builds {
		n.start(b)
		n.AwaitReady()
		for _, l := range ledgers {
			l.check(n)
			l.write(n)
			l.check(n)
		}
		n.Stop()
		rejected, err := filepath.Glob(n.Path("disk/*/*/elements.db.*"))
		if err != nil || len(rejected) > 0 {
			t.Fatalf("%s rejected disk files: %v, %v", n, rejected, err)
		}
	}
}
