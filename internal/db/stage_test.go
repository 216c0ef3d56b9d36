// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"strconv"
	"testing"

	"lateral/internal/db"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Blocked reads learn of writes through OnWrite. A switch must report every imported key there, either
// by name or, if there are too many keys, as AnyKey.
func TestSwitchReportsItsKeysToWatchers(t *testing.T) {
	for _, keys := range []int{10, journal.MaxReportedKeys + 1} {
		for _, replaces := range []bool{false, true} {
			h := newHost(t, setup{discards: true, stages: new(db.Stages)})
			d := h.dbs[0]
			apply := func(step journal.Step) {
				step.Stage, step.Replaces = 1, replaces
				_, err := d.ApplyStep(h.now, &step)
				h.must(err)
			}
			var block []byte
			for i := range keys {
				block = journal.AppendStagedKey(block, &journal.StagedKey{Key: strconv.Itoa(i), Value: text("imported")})
			}
			apply(journal.Step{Kind: journal.BeginStage})
			apply(journal.Step{Kind: journal.AddToStage, Keys: string(block)})

			isReported := false
			d.table.Watchers().OnWrite(func(key string) { isReported = isReported || key == "7" || key == store.AnyKey })
			h.budget.Freeze()
			apply(journal.Step{Kind: journal.SwitchToStage, Blocks: 1})
			h.budget.Thaw()
			apply(journal.Step{Kind: journal.EndStage})
			if got := d.text("7"); got != "imported" || !isReported {
				t.Errorf("%d keys, Replaces=%t: key 7 = %q and reported = %t, want imported and true", keys, replaces, got, isReported)
			}
		}
	}
}
