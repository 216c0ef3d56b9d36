// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"os"
	"time"

	"lateral/internal/storage/vfs"
)

const (
	// stallTime is how long changes may wait without any batch finishing before the writer counts
	// as stalled.
	stallTime = 30 * time.Second
	// renameTime is how long Abandon waits for the file system.
	renameTime = 2 * time.Second
)

// writerProgress is the state that Tick uses to detect a stalled writer.
type writerProgress struct {
	waited time.Duration // how long changes have been waiting since the last batch finished
	logged bool          // the current stall has been logged
}

// Tick logs when the writer stalls and when it continues. It must be called at a fixed interval,
// from a goroutine other than Run's. It adds up intervals instead of reading a clock, so that a
// paused process does not look like a stall.
func (d *Disk) Tick(interval time.Duration) {
	d.mu.Lock()
	if d.unwrittenLocked() {
		d.progress.waited += interval
	}
	why := d.stalledLocked()
	wasStalled := d.progress.logged
	d.progress.logged = why != ""
	d.mu.Unlock()
	switch {
	case why != "" && !wasStalled:
		d.c.Log.Error("disk: "+why, "region", d.c.Region, "dir", d.c.Dir)
	case why == "" && wasStalled:
		d.c.Log.Info("disk: the writer has resumed", "region", d.c.Region, "dir", d.c.Dir)
	}
}

// Stalled returns a message that says how long the writer has made no progress, or "" if it is not
// stalled.
func (d *Disk) Stalled() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stalledLocked()
}

func (d *Disk) stalledLocked() string {
	if d.progress.waited < stallTime {
		return ""
	}
	return fmt.Sprintf("the writer has made no progress for %s", d.progress.waited)
}

func (d *Disk) unwrittenLocked() bool { return d.store != nil && d.done < d.seq }

// Abandon is called when the node exits although Run has not returned. If the file lacks queued
// changes, Abandon renames it to elements.db.unproven, because the next start would otherwise
// restore elements that were removed.
func (d *Disk) Abandon() {
	d.abandoned.Store(true)
	d.mu.Lock()
	open, unwritten := d.store != nil, d.unwrittenLocked()
	d.mu.Unlock()
	if !open {
		return
	}
	d.c.Log.Error("disk: the writer has not finished in time", "region", d.c.Region, "dir", d.c.Dir)
	if !unwritten {
		return
	}
	// The file system may be hanging, so limit the wait for the rename.
	renamed := make(chan error, 1)
	go func() { renamed <- vfs.RenameGradually(d.file(""), d.file(unproven)) }()
	err := os.ErrDeadlineExceeded
	select {
	case err = <-renamed:
	case <-time.After(renameTime):
	}
	if err != nil {
		d.c.Log.Error("disk: outdated file cannot be renamed; delete it before the next start", "file", d.file(""), "error", err)
		return
	}
	d.c.Log.Warn("disk: outdated file renamed, as it lacks changes", "region", d.c.Region, "file", d.file(unproven))
}
