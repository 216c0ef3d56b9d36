// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"math"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/base/burst"
	"lateral/internal/base/sleep"
)

const (
	// tailTimeout is how long WriteOut waits for one write, or for each megabyte of a long one.
	tailTimeout = 250 * time.Millisecond
	// tailProbation is how long WriteOut does not wait for a disk that has stalled twice within that time.
	tailProbation = 10 * time.Second
	// tailSwitch is the size from which the other file is used, as soon as the log has all that it holds.
	tailSwitch = 64 << 10
	// tailKept is the size up to which a file or buffer is kept while nothing is written.
	tailKept = 1 << 20
)

var tailNames = [2]string{"0.tail", "1.tail"}

// A tail copies the records that the log has not synced yet to two files, which are overwritten in turn, and synced
// only by the next process. One goroutine at a time uses the files, for one round: a caller of WriteOutHere, or the
// tail's own. That goroutine works for the callers of WriteOut, because nothing interrupts a write to a stalled disk.
type tail struct {
	store *Store
	wake  chan struct{} // has room for one
	done  chan struct{}

	mu        sync.Mutex // guards this group
	changed   sync.Cond
	stopped   bool
	wanted    uint64    // events that the tail's goroutine is to write
	handled   uint64    // events that have been written, or given up
	deadline  time.Time // of the present round, or of its present megabyte; zero between rounds
	alarmed   bool      // a timer is set, which ends waits at the deadline
	stalled   bool      // WriteOut does not wait
	stalledAt time.Time // of the end of the last slow write
	resumeAt  time.Time // stalled holds at least until then

	// The rest belongs to the goroutine of the present round.
	files    [2]tailFile
	current  int
	written  streamPoint
	failedAt time.Time
	buf      []byte
	trimmer  burst.Trimmer[byte]
}

type tailFile struct {
	*file         // nil until it is needed
	events uint64 // at the end of its last block
	length int64  // on disk; without a file, of the one that a killed process has left
}

func (t *tail) path(index int) string { return filepath.Join(t.store.c.Dir, tailNames[index]) }

// WriteOut returns when all whole transactions so far outlast the process, though not yet a power failure. It
// waits for neither a sync nor an open transaction, and gives up on a disk that stalls or fails.
func (s *Store) WriteOut() { s.tail.await(s.queue.unsyncedEvents(), false) }

// WriteOutHere is WriteOut in the caller's goroutine, which spares two hand-overs between threads. A disk that
// begins to stall keeps that goroutine, so it must hold no lock, and have no duty that another cannot take over.
func (s *Store) WriteOutHere() { s.tail.await(s.queue.unsyncedEvents(), true) }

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

// setAlarm leaves an alarm alone that is set already, so that a stream of waits sets it four times a second.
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

func (t *tail) noteStride() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isOverdue() {
		t.deadline = time.Now().Add(tailTimeout)
	}
}

// useFiles is called under mu, and releases that while it uses the files.
func (t *tail) useFiles(use func() (events uint64)) {
	t.deadline = time.Now().Add(tailTimeout)
	before := t.written.events
	t.mu.Unlock()
	events := use()
	t.mu.Lock()
	inTime, wrote := !t.isOverdue(), t.written.events != before
	t.handled, t.deadline = max(t.handled, events), time.Time{}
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

// write appends a block, and returns the events that need not be waited for any longer.
func (t *tail) write() (events uint64) {
	q := &t.store.queue
	if time.Since(t.failedAt) < writeEvery { // each attempt copies all that is not synced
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
	f, other := &t.files[t.current], &t.files[1-t.current]
	if f.file != nil && f.size >= tailSwitch && other.events <= x.synced {
		f, t.current = other, 1-t.current
	}
	if f.file == nil {
		f.file, err = createFile(t.store.c.FS, t.path(t.current), Version, followsBreak)
		if err != nil {
			return err
		}
		f.advanced, f.length = t.noteStride, 0
	}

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

// shrink frees the space that a burst has taken, once the log has caught up.
func (t *tail) shrink() {
	if t.store.queue.syncedPoint().events < t.written.events {
		return
	}
	if cap(t.buf) > tailKept {
		t.buf = nil
	}
	for i := range t.files {
		switch f := &t.files[i]; { // a failure costs only space
		case f.length <= tailKept:
		case f.file != nil:
			f.Truncate(fileHeaderSize)
			f.size, f.length = fileHeaderSize, fileHeaderSize
		case t.store.queue.isAnchored(): // the log has what the start has found in it
			t.store.c.FS.Remove(t.path(i))
			f.length = 0
		}
	}
}

// close ends the goroutine, and removes the files if the log is complete.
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
			t.store.c.FS.Remove(t.path(i)) // one that stays is ignored
		}
	}
}

// An tailExcerpt is the last whole transactions of the queue.
type tailExcerpt struct {
	pieces [][]byte
	buf    []byte // backs the pieces that were copied
	end    streamPoint
	synced uint64 // events
}

// excerpt returns what follows both a point and the synced part of the log, if the files can use it.
func (q *queue) excerpt(after streamPoint, buf []byte) (x tailExcerpt, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	x = tailExcerpt{end: q.lastWholePoint(), synced: q.synced.events}
	if !q.anchored || x.end.events <= max(after.events, x.synced) {
		return x, false
	}
	from, offset, run := max(after.offset, q.synced.offset), q.synced.offset, 0
	lends := x.end.offset-from > tailKept // a copy would double the memory of a large transaction
	if lends {
		q.lent = x.end.offset
	}
	for _, chunks := range [][][]byte{q.held, q.chunks} {
		for _, chunk := range chunks {
			low, high := max(from-offset, 0), min(x.end.offset-offset, int64(len(chunk)))
			offset += int64(len(chunk))
			switch {
			case low >= high:
			case lends, cap(chunk) > chunkSize: // it is never recycled
				x.pieces, run = append(x.pieces, buf[run:], chunk[low:high]), len(buf)
			default:
				buf = append(buf, chunk[low:high]...)
			}
		}
	}
	x.pieces, x.buf = append(x.pieces, buf[run:]), buf
	return x, true
}

// unsyncedEvents returns the events up to the last whole transaction, or 0 if the tail has nothing to do for them.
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
