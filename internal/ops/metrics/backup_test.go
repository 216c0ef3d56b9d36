// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"math"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A host without any backup must exceed every limit on the age.
func TestBackupAge(t *testing.T) {
	st := &cache.Status{Now: time.Unix(1000, 0), Backup: &cache.BackupStatus{}}
	for last, want := range map[time.Time]float64{{}: math.Inf(1), time.Unix(910, 0): 90} {
		st.Backup.Last = last
		if got := backupAge(backupsOf(st)); got != want {
			t.Errorf("age of a backup from %v = %v, want %v", last, got, want)
		}
	}
}
