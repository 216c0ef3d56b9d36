// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"slices"

	"lateral/internal/transfer/archive/retention"
)

// This file decides which regular backups are deleted. A backup is deleted when enough newer backups
// exist, and the period for which it was made has passed. While backup-every is unchanged, both
// happen at the same moment. After a slip such as 1s for 1d, the daily backups stay for their week.

// regularBackups returns this cluster's regular backups, newest first. The backups of another
// cluster are neither counted nor deleted, because they may be all that is left of that cluster.
func (a *Archive) regularBackups() []Point {
	return slices.DeleteFunc(a.c.Lineage.markForeign(a.backupFiles()), func(p Point) bool { return p.Kind != Regular || p.Foreign })
}

// recordRetention extends the period of the existing backups after keep= has been raised. It also
// gives a period to the backups of earlier releases, which have recorded none.
func (a *Archive) recordRetention(b retention.Backups) {
	if b.Every == 0 {
		return
	}
	for _, p := range a.regularBackups() {
		until := b.KeepUntil(p.Time)
		hasOtherInterval := p.interval != 0 && p.interval != b.Every
		if hasOtherInterval || !until.After(p.KeepUntil) {
			continue
		}
		p.interval, p.KeepUntil = b.Every, until
		if err := p.writeDetails(); err != nil {
			a.c.Log.Warn("the retention period of a backup cannot be recorded", "error", err)
		}
	}
}

// pruneBackups deletes the surplus backups whose period has passed. justWritten is the name of the
// backup that has just been made, or "".
func (a *Archive) pruneBackups(justWritten string, keep int) {
	now := a.c.Now()
	surplus := surplusBackups(a.regularBackups(), justWritten, keep)
	a.removeBackups(slices.DeleteFunc(surplus, func(p Point) bool { return p.KeepUntil.After(now) }))
}

// pruneForSpace frees disk space after a failed backup. A lowered keep= then takes effect at once,
// but only among the backups of the current interval, so a wrong interval still displaces nothing.
func (a *Archive) pruneForSpace(b retention.Backups) {
	ofInterval := slices.DeleteFunc(a.regularBackups(), func(p Point) bool { return p.interval != b.Every })
	a.removeBackups(surplusBackups(ofInterval, "", b.Keep))
	a.pruneBackups("", b.Keep)
}

// surplusBackups returns the backups beyond the number given by keep, from a list that is sorted
// newest first. It never returns justWritten. Neither does it return the latest backup that contains
// keys, so that empty backups after a flush cannot push out the last useful one.
func surplusBackups(backups []Point, justWritten string, keep int) (surplus []Point) {
	kept, hasKeys := 0, false
	if justWritten != "" {
		kept++
	}
	for _, p := range backups {
		lastWithKeys := !hasKeys && (p.Keys == nil || *p.Keys > 0)
		hasKeys = hasKeys || lastWithKeys
		if p.Name == justWritten { // it may not sort first if the clock was set back
			continue
		}
		kept++
		if kept > keep && !lastWithKeys {
			surplus = append(surplus, p)
		}
	}
	return surplus
}

func (a *Archive) removeBackups(backups []Point) {
	for _, p := range backups {
		if err := p.removeFile(); err != nil {
			a.c.Log.Warn("an old backup cannot be deleted", "error", err)
		}
	}
}
