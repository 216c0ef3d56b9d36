// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"os"
	"path/filepath"
)

// Normally a Disk discards its file after a write error, because the file misses the removals that
// follow and would bring those keys back. With a Protection, the file may hold the only copy of an
// element, so it stays in use. The Disk is then "blocked": changes wait in memory until they can be
// written. If the file is deleted while open, it is written to its path again.

// block records that a batch could not be written. The batch stays in d.writing, where readers find
// it. If only the final sync failed, the batch is already visible in the file. ch then holds its
// changes, which the retry will not report again.
func (d *Disk) block(s *boltStore, ch txResult, cause error) {
	d.mu.Lock()
	if d.store == s {
		d.noteChangeLocked(ch)
	}
	before := d.downReason
	d.blocked, d.downReason, d.fault = true, cause.Error(), faultOf(cause)
	d.count.failures++
	// Wake the callers of Flush so that they fail, and reset the stall timer.
	d.settleLocked(d.done)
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

// unblock retries the batch that failed. If that succeeds, it also writes the queue.
func (d *Disk) unblock() {
	if !d.isBlocked() {
		return
	}
	d.write()
	if !d.isBlocked() {
		d.c.Log.Info("disk: recovered", "region", d.c.Region, "dir", d.c.Dir)
		d.write()
	}
}

// rewrite recreates a deleted or replaced file from the copy that is still open. If it fails, the
// next check tries again.
func (d *Disk) rewrite(cause error) {
	d.c.Log.Error("disk: the file is written again", "region", d.c.Region, "dir", d.c.Dir, "error", cause)
	d.mu.Lock()
	d.fault = faultOf(cause)
	d.count.failures++
	d.mu.Unlock()
	os.MkdirAll(d.c.Dir, 0o700) // if this fails, compact logs the resulting error
	d.compact(context.Background())
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	d.writeOrRemoveState()
}

// writeOrRemoveState writes the state file, or removes it if the write fails. Without a state file,
// the next start safely assumes that this run had peers. The caller must hold stateMu.
func (d *Disk) writeOrRemoveState() {
	if err := d.writeState(d.alone); err != nil {
		d.c.Log.Warn("disk: state not written", "region", d.c.Region, "error", err)
		os.Remove(filepath.Join(d.c.Dir, stateFile))
	}
}

// noteLoss calls Config.Lost if protected elements may have been lost with the store.
func (d *Disk) noteLoss() {
	if d.c.Lost != nil && d.protection() != ProtectNone {
		d.c.Lost()
	}
}
