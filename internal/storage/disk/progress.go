// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"os"
	"time"
)

const (
	// stallTime is how long changes may wait without any batch being finished.
	stallTime = 30 * time.Second
	// renameTime is how long Abandon waits for the file system.
	renameTime = 2 * time.Second
)

// writerProgress is what Tick has seen of the writer.
type writerProgress struct {
	waited time.Duration // by queued changes, since the last batch was finished
	logged bool          // the current stall is in the log
}

// Tick is called at a fixed interval, by another goroutine than Run's. It logs when the writer
// stalls and when it continues. It counts intervals, so that a paused process is no stall.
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
		d.c.Log.Info("disk: the writer continues", "region", d.c.Region, "dir", d.c.Dir)
	}
}

// Stalled says for how long the writer has made no progress, or returns "" if it works.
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

// Abandon is called when the node ends although Run has not returned. A file that lacks queued
// changes is set aside, as the next start would restore elements that were removed.
func (d *Disk) Abandon() {
	d.abandoned.Store(true)
	d.mu.Lock()
	open, unwritten := d.store != nil, d.unwrittenLocked()
	d.mu.Unlock()
	if !open {
		return
	}
	d.c.Log.Error("disk: the writer has not ended in time", "region", d.c.Region, "dir", d.c.Dir)
	if !unwritten {
		return
	}
	renamed := make(chan error, 1)
	go func() { renamed <- os.Rename(d.file(""), d.file(unproven)) }()
	err := os.ErrDeadlineExceeded
	select {
	case err = <-renamed:
	case <-time.After(renameTime):
	}
	if err != nil {
		d.c.Log.Error("disk: outdated file cannot be renamed; delete it before the next start", "file", d.file(""), "error", err)
		return
	}
	d.c.Log.Warn("disk: file set aside, as it lacks changes", "region", d.c.Region, "file", d.file(unproven))
}
