// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// After each step, the disk is left to others for twice as long as the step took, within these
	// bounds.
	minReclaimPause, maxReclaimPause = 20 * time.Millisecond, 100 * time.Millisecond
	// maxReaderRounds is the number of rounds, a minute at most, after which a file that still has
	// a reader is closed. The file is then freed when the reader closes it. Without a limit, two
	// processes that have removed links to the same file could wait for each other forever.
	maxReaderRounds = 600
)

// A reclaimQueue holds the removed files of one file system, oldest first. Each queue has its own
// goroutine, so that a hanging disk does not delay other disks.
type reclaimQueue struct {
	files []*removedFile // guarded by mu
	// reports whether the file's disk still has enough free space to free files gradually
	hasFreeSpace func(*os.File) bool
}

var (
	reclaimMu sync.Mutex // never held during a system call
	// reclaimQueues has an entry, by device number, for as long as that queue's goroutine runs.
	reclaimQueues = map[uint64]*reclaimQueue{}
)

func enqueueRemoved(device uint64, f *removedFile) {
	reclaimMu.Lock()
	defer reclaimMu.Unlock()
	q := reclaimQueues[device]
	if q == nil {
		q = &reclaimQueue{hasFreeSpace: isOnGradualDisk}
		reclaimQueues[device] = q
		go q.run(device)
	}
	q.files = append(q.files, f)
}

// pendingByDevice returns the bytes that are about to be freed. Devices without any are left out.
func pendingByDevice() map[uint64]int64 {
	reclaimMu.Lock()
	defer reclaimMu.Unlock()
	pending := map[uint64]int64{}
	for device, q := range reclaimQueues {
		for _, f := range q.files {
			if bytes := f.pending.Load(); bytes > 0 {
				pending[device] += bytes
			}
		}
	}
	return pending
}

func (q *reclaimQueue) run(device uint64) {
	for {
		pause := q.round()
		if q.retireIfEmpty(device) {
			return
		}
		// Sleep in real time. All nodes of a process share the queue, so it must not depend on the
		// virtual clock of the test that happened to start this goroutine.
		left := unix.NsecToTimespec(int64(pause))
		unix.Nanosleep(&left, nil) // a signal only shortens the pause
	}
}

func (q *reclaimQueue) retireIfEmpty(device uint64) bool {
	reclaimMu.Lock()
	defer reclaimMu.Unlock()
	if len(q.files) > 0 {
		return false
	}
	delete(reclaimQueues, device)
	return true
}

// round frees one step of the oldest file that has no reader, and returns how long to pause. The
// queue must not be empty.
func (q *reclaimQueue) round() (pause time.Duration) {
	reclaimMu.Lock()
	files := slices.Clone(q.files)
	reclaimMu.Unlock()

	// On a nearly full disk, a stall is better than a failed write. Free a whole file, and check
	// again without a pause.
	if !q.hasFreeSpace(files[0].file) {
		q.drop(files[0])
		return 0
	}
	for _, f := range files {
		f.rounds++
	}
	began := time.Now()
	for _, f := range files {
		result := f.shrink()
		if result == hasReader && f.rounds < maxReaderRounds {
			continue
		}
		if result != shortened {
			q.drop(f)
		}
		return min(max(2*time.Since(began), minReclaimPause), maxReclaimPause)
	}
	return maxReclaimPause
}

// drop closes a file, which frees the rest of it, and takes the file off the queue.
func (q *reclaimQueue) drop(f *removedFile) {
	f.close()
	reclaimMu.Lock()
	defer reclaimMu.Unlock()
	q.files = slices.DeleteFunc(q.files, func(other *removedFile) bool { return other == f })
}
