// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"math"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
)

const (
	// tailTimeout is how long WriteOut waits for one write, or for each megabyte of a long one.
	tailTimeout = 250 * time.Millisecond
	// tailProbation is how long WriteOut stops waiting for a disk that has stalled twice within
	// this period.
	tailProbation = 10 * time.Second
	// tailSwitch is the size at which writing switches to the other tail file, provided that the
	// log has synced all records in that other file.
	tailSwitch = 64 << 10
	// tailKept is the largest size of a tail file or buffer that is kept while the Store is idle.
	tailKept = 1 << 20
)

var tailNames = [2]string{"0.tail", "1.tail"}

// A tail makes records survive a crash of the process before the log has synced them. It copies
// them to two files, which are overwritten in turn, and are synced only by the next process.
//
// One goroutine at a time uses the files: either a caller of WriteOutHere, or the tail's own
// goroutine. The tail's goroutine writes on behalf of WriteOut, so that the caller can give up on a
// stalled disk. A blocked write cannot be interrupted.
type tail struct {
	store *Store
	wake  chan struct{} // wakes the tail's goroutine; has capacity 1
	done  chan struct{}

	mu      sync.Mutex // guards this group
	changed sync.Cond
	stopped bool
	// the tail's goroutine should write until this many records and marks are stored
	wanted uint64
	// number of records and marks that have been written, or whose write has been given up
	handled uint64
	// when the write in progress counts as stalled; zero while the files are not in use
	deadline time.Time
	alarmed  bool // true while a timer is set to wake the waiters at the deadline
	// true while the disk is considered stalled, so that WriteOut does not wait
	stalled   bool
	stalledAt time.Time // when the last slow write finished
	resumeAt  time.Time // the earliest time at which stalled may be cleared

	// The remaining fields belong to the goroutine that is inside useFiles.
	files     [2]tailFile
	current   int
	written   streamPoint
	failedAt  time.Time
	checkedAt time.Time // when closeDeleted last looked for the files
	buf       []byte
	trimmer   store.BufferTrimmer[byte]
}

type tailFile struct {
	*file         // nil until it is needed
	events uint64 // number of records and marks up to the end of the file's last block
	// size on disk; if file is nil, the size of the file that a killed process left behind
	length int64
}

func (t *tail) path(index int) string { return filepath.Join(t.store.c.Dir, tailNames[index]) }

// WriteOut blocks until all transactions completed so far would survive a crash of the process,
// though not yet a power failure. It does not wait for a sync or an open transaction, and gives up
// if the disk stalls or fails.
func (s *Store) WriteOut() { s.tail.await(s.queue.unsyncedEvents(), false) }

// WriteOutHere makes all completed transactions survive a crash of the process. Unlike WriteOut, it
// writes in the calling goroutine, which saves two thread switches. If the disk stalls, that
// goroutine stays blocked. The caller must therefore hold no lock, and have no work that another
// goroutine cannot take over.
func (s *Store) WriteOutHere() { s.tail.await(s.queue.unsyncedEvents(), true) }

// await blocks until the tail files hold the given number of events (records and marks), or the
// disk has stalled or failed. If the argument here is true, the calling goroutine does the write,
// unless the disk is stalled.
func (t *tail) await(events uint64, here bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.handled < events {
		if here && !t.stalled && !t.isBusy() {
			t.useFiles(t.write)
			continue
		}
		if events > t.wanted && (!here || t.stalled) {
			t.wanted = events
			sleep.Wake(t.wake)
		}
		if t.stalled {
			return
		}
		t.setAlarm()
		t.changed.Wait()
	}
}

func (t *tail) run() {
	defer close(t.done)
	for range t.wake {
		t.mu.Lock()
		for t.isBusy() {
			t.changed.Wait()
		}
		switch {
		case t.stopped:
			t.mu.Unlock()
			return
		case t.wanted > t.handled:
			t.useFiles(t.write)
		default:
			t.useFiles(func() uint64 { t.shrink(); return 0 })
		}
		t.mu.Unlock()
	}
}

func (t *tail) isBusy() bool    { return !t.deadline.IsZero() }
func (t *tail) isOverdue() bool { return t.isBusy() && !time.Now().Before(t.deadline) }

// setAlarm sets a timer that wakes the waiters at the deadline, and marks the disk as stalled if
// the write is overdue. It keeps an existing timer, so that constant waiting sets only about four
// timers a second.
func (t *tail) setAlarm() {
	if t.alarmed {
		return
	}
	t.alarmed = true
	wait := tailTimeout
	if t.isBusy() {
		wait = time.Until(t.deadline)
	}
	time.AfterFunc(wait, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.alarmed, t.stalled = false, t.stalled || t.isOverdue()
		t.changed.Broadcast()
	})
}

// noteStride extends the deadline after each MiB of a long write, unless the deadline has already
// passed.
func (t *tail) noteStride() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isOverdue() {
		t.deadline = time.Now().Add(tailTimeout)
	}
}

// useFiles calls use with exclusive access to the tail files, and then updates the stalled state.
// The caller holds t.mu, which is released during the call.
func (t *tail) useFiles(use func() (events uint64)) {
	t.deadline = time.Now().Add(tailTimeout)
	before := t.written.events
	t.mu.Unlock()
	events := use()
	t.mu.Lock()
	inTime, wrote := !t.isOverdue(), t.written.events != before
	t.handled, t.deadline = max(t.handled, events), time.Time{}
	// One slow write marks the disk as stalled until a write is fast again. A second slow write
	// within tailProbation keeps it marked for that long.
	switch {
	case !inTime:
		if time.Since(t.stalledAt) < tailProbation {
			t.resumeAt = time.Now().Add(tailProbation)
		}
		t.stalled, t.stalledAt = true, time.Now()
	case t.stalled && wrote:
		t.stalled = time.Now().Before(t.resumeAt)
	}
	t.changed.Broadcast()
}

// write copies the new unsynced records to a tail file. It returns the number of records and marks
// that callers need not wait for any longer, even if the write failed.
func (t *tail) write() (events uint64) {
	q := &t.store.queue
	// do not retry at once after a failure, because each attempt copies all unsynced records
	if time.Since(t.failedAt) < writeEvery {
		return q.wholeEvents()
	}
	t.buf = t.trimmer.Reuse(t.buf, chunkSize)
	x, due := q.excerpt(t.written, t.buf)
	if !due {
		return x.end.events
	}
	t.buf = x.buf
	err := t.append(&x)
	if err != nil {
		t.failedAt = time.Now()
	} else {
		t.written = x.end
	}
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	t.store.tailFailure = err
	return x.end.events
}

func (t *tail) append(x *tailExcerpt) (err error) {
	t.closeDeleted()
	f, other := &t.files[t.current], &t.files[1-t.current]
	if f.file != nil && f.size >= tailSwitch && other.events <= x.synced {
		f, t.current = other, 1-t.current
	}
	if f.file == nil {
		// createFile would truncate a large file that the previous process has left, all at once.
		if f.length > vfs.LargeFileSize {
			t.store.c.FS.Remove(t.path(t.current))
		}
		f.file, err = createFile(t.store.c.FS, t.path(t.current), followsBreak)
		if err != nil {
			return err
		}
		f.advanced, f.length = t.noteStride, 0
	}

	// If the log has synced everything in this file, overwrite the file from the start.
	if f.events <= x.synced {
		f.size = fileHeaderSize
	}
	h := t.store.newHead()
	h.end = x.end
	end, err := f.writeBlock(h.encode(), x.pieces)
	if err != nil {
		return err
	}
	f.size, f.length, f.events = end, max(f.length, end), x.end.events
	return nil
}

// shrink frees the memory and disk space used by a burst of writes, once the log has caught up.
func (t *tail) shrink() {
	if t.store.queue.syncedPoint().events < t.written.events {
		return
	}
	if cap(t.buf) > tailKept {
		t.buf = nil
	}
	for i := range t.files {
		switch f := &t.files[i]; { // errors are ignored, because they only waste space
		case f.length <= tailKept:
		// Truncating a large file would stall the disk, whereas a removed file is freed gradually.
		case f.file != nil && f.length > vfs.LargeFileSize:
			f.Close()
			t.store.c.FS.Remove(t.path(i))
			f.file, f.length = nil, 0
		case f.file != nil:
			f.Truncate(fileHeaderSize)
			f.size, f.length = fileHeaderSize, fileHeaderSize
		// the previous process left this file, and its records are in the log by this point
		case t.store.queue.isAnchored():
			t.store.c.FS.Remove(t.path(i))
			f.length = 0
		}
	}
}

// close stops the tail's goroutine, and removes the tail files if the log is complete.
func (t *tail) close(logComplete bool) {
	t.mu.Lock()
	t.stopped, t.handled = true, math.MaxUint64
	t.changed.Broadcast()
	t.mu.Unlock()
	sleep.Wake(t.wake)
	<-t.done
	for i, f := range t.files {
		if f.file != nil {
			f.Close()
		}
		if logComplete {
			t.store.c.FS.Remove(t.path(i)) // if this fails, the next start ignores the file
		}
	}
}

// A tailExcerpt holds the unsynced records that are to be copied to a tail file. It ends outside
// any transaction.
type tailExcerpt struct {
	pieces [][]byte
	buf    []byte // backs the pieces that were copied
	end    streamPoint
	synced uint64 // number of records and marks that the log has synced
}

// excerpt returns the records of completed transactions that are unsynced and come after the given
// position. due is false if there are none, or if the log has no block yet that a tail file could
// continue.
func (q *queue) excerpt(after streamPoint, buf []byte) (x tailExcerpt, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	x = tailExcerpt{end: q.lastWholePoint(), synced: q.synced.events}
	if !q.anchored || x.end.events <= max(after.events, x.synced) {
		return x, false
	}
	from, offset, run := max(after.offset, q.synced.offset), q.synced.offset, 0
	// Small amounts are copied, because the queue reuses its chunks. Large amounts are referenced
	// in place, because a copy would double the memory of a large transaction.
	lends := x.end.offset-from > tailKept
	if lends {
		q.lent = x.end.offset
	}
	for _, chunks := range [][][]byte{q.held, q.chunks} {
		for _, chunk := range chunks {
			low, high := max(from-offset, 0), min(x.end.offset-offset, int64(len(chunk)))
			offset += int64(len(chunk))
			switch {
			case low >= high:
			case lends, cap(chunk) > chunkSize: // an oversized chunk is never reused, so it needs no copy
				x.pieces, run = append(x.pieces, buf[run:], chunk[low:high]), len(buf)
			default:
				buf = append(buf, chunk[low:high]...)
			}
		}
	}
	x.pieces, x.buf = append(x.pieces, buf[run:]), buf
	return x, true
}

// unsyncedEvents returns the number of records and marks up to the end of the last completed
// transaction. It returns 0 if the log has synced that far, or has no block yet that a tail file
// could continue.
func (q *queue) unsyncedEvents() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if events := q.lastWholePoint().events; q.anchored && events > q.synced.events {
		return events
	}
	return 0
}

func (q *queue) wholeEvents() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lastWholePoint().events
}
