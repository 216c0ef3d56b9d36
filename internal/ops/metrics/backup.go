// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"math"
	"time"

	"lateral/internal/base/cache"
)

// A backupState is the status of a host's backups, and the time of that status.
type backupState struct {
	*cache.BackupStatus
	now time.Time
}

var backupFamilies = []family[backupState]{
	gauge("backup_age_seconds", "Age of this host's latest backup, whether regular or made by hand; +Inf if there is none.", most, backupAge),
	gauge("backup_interval_seconds", "The interval of the setting backup-every; 0 if regular backups are off.", most,
		func(b *backupState) float64 { return b.Every.Seconds() }),
}

func backupAge(b *backupState) float64 {
	if b.Last.IsZero() {
		return math.Inf(1)
	}
	return b.now.Sub(b.Last).Seconds()
}

// backupsOf returns nil for a node that makes no backups, such as a witness or a light host.
func backupsOf(st *cache.Status) *backupState {
	if st.Backup == nil {
		return nil
	}
	return &backupState{st.Backup, st.Now}
}
