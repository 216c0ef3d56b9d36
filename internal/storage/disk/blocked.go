// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"os"
	"path/filepath"
)

// A disk that fails gives up its file, since that lacks later removals. With a Protection the file may have the only copy
// of an element, so it stays in use: the changes wait in memory until they can be written, and a deleted file is written again.

// block follows a batch that could not be written. It stays in Disk.writing, where readers find it. If only the
// last sync has failed, the file shows the batch already. ch then has its changes, which the retry will not report again.
func (d *Disk) block(s *boltStore, ch txResult, cause error) {
	d.mu.Lock()
	if d.store == s {
		d.noteChangeLocked(ch)
	}
	before := d.downReason
	d.blocked, d.downReason, d.fault = true, cause.Error(), faultOf(cause)
	d.count.failures++
	d.settleLocked(d.done) // Flush gives up, and the writer does not count as stalled
	d.mu.Unlock()
	if before != cause.Error() {
		d.c.Log.Error("disk: cannot write; its keys stay readable, and changes wait in memory", "region", d.c.Region, "dir", d.c.Dir, "error", cause)
	}
}

func (d *Disk) isBlocked() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.blocked
}

// unblock tries that batch again, and then the queue.
func (d *Disk) unblock() {
	if !d.isBlocked() {
		return
	}
	d.write()
	if !d.isBlocked() {
		d.c.Log.Info("disk: works again", "region", d.c.Region, "dir", d.c.Dir)
		d.write()
	}
}

// rewrite puts the contents of an open file at its path again. The next check repeats it after a failure.
func (d *Disk) rewrite(cause error) {
	d.c.Log.Error("disk: the file is written again", "region", d.c.Region, "dir", d.c.Dir, "error", cause)
	d.mu.Lock()
	d.fault = faultOf(cause)
	d.count.failures++
	d.mu.Unlock()
	os.MkdirAll(d.c.Dir, 0o700) // pack reports the consequence
	d.compact(context.Background())
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	d.writeOrRemoveState()
}

// writeOrRemoveState needs marking. Without a state file the next start takes the previous run for one that was not alone.
func (d *Disk) writeOrRemoveState() {
	if err := d.writeState(d.alone); err != nil {
		d.c.Log.Warn("disk: state not written", "region", d.c.Region, "error", err)
		os.Remove(filepath.Join(d.c.Dir, stateFile))
	}
}

// noteLoss follows the end of a store whose elements are gone.
func (d *Disk) noteLoss() {
	if d.c.Lost != nil && d.protection() != ProtectNone {
		d.c.Lost()
	}
}
