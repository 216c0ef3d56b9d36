// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/changelog"
)

const (
	// chunkSize is the capacity of the queue's reusable buffers. A value that is queued without
	// copying is always larger, so it is never mistaken for a reusable buffer.
	chunkSize = changelog.MaxCopied
	// maxRecordOverhead is an upper bound on the size of a record, excluding its key, value and
	// tags.
	maxRecordOverhead = 160
	// earlyWrite is the number of queued bytes at which the writer is woken before its next tick.
	earlyWrite = 4 << 20
	// transactionTimeout is how long a block waits for the end of a transaction.
	transactionTimeout = 50 * time.Millisecond
)

// A recordBatch holds the encoded records that were taken from the queue for one block.
type recordBatch struct {
	chunks [][]byte
	bytes  int
	since  time.Time   // when the oldest record was queued; zero if there are none
	end    streamPoint // the position after the last record
}

// A queue holds the encoded records that the writer has not taken yet. It is safe for concurrent
// use.
type queue struct {
	owner      cache.NodeID
	limit      int           // Config.MaxQueue, in bytes
	extraLimit func() int64  // Config.Spare
	wake       chan struct{} // wakes the writer; has capacity 1
	resumed    chan struct{} // ends the writer's rest; has capacity 1

	mu     sync.Mutex // guards what follows
	chunks [][]byte
	bytes  int
	since  time.Time   // when the oldest record was queued; zero if there are none
	held   [][]byte    // chunks that the writer has taken but not yet synced
	synced streamPoint // the position up to which the log is synced, where held begins
	end    streamPoint // the position after the last queued record
	// true once the files that a restart would load include a block written since Start or the last
	// overflow; tail files are usable only from then on
	anchored bool
	resting  bool // the writer has stopped its frequent ticks; see rest
	// spare holds empty chunks for reuse.
	spare [][]byte
	// chunks before this offset must not be reused, because the tail may be reading them
	lent int64
	// number of queued bytes that belong to large writes, which get an extra allowance; see
	// queue.overflows
	large     int
	accepting bool        // false before Start, and from an overflow until the next log is created
	dropped   time.Time   // when the oldest dropped record was queued; zero while accepting
	open      bool        // true while a transaction is open
	opened    streamPoint // the position at which the open transaction began
	// cutDone is non-nil while take waits for a place to end a block. offerCut closes it.
	cutDone  chan struct{}
	cutBatch recordBatch // the records that offerCut has cut for the waiting take

	// the databases' latest replication position; during a full sync, q.end keeps the position from
	// before it
	latest   markState
	fullSync fullSyncStage
	// closed when the result of a full sync is on disk; nil outside a full sync
	saved chan struct{}
	// when a full sync ended whose result the disk has failed to store since; otherwise zero
	unsavedSince time.Time
	// number of records and marks that must be synced before the next log may be created
	barrier uint64
	// paused is true between PauseSnapshots and ResumeSnapshots, and pauses counts these periods.
	paused bool
	pauses uint64

	// the unsynced changes of durable databases, and of the other databases; see Store.Unsynced
	durable, relaxed unsyncedChanges
	waiters          []syncWaiter // the callers of Sync and AfterSync
}

// append encodes a record into the queue. head is the record's existing encoding, or "".
func (q *queue) append(j *Journal, kind byte, c *cache.Change, head string) {

	q.mu.Lock()
	defer q.mu.Unlock()
	// A database record may make the last mark (replication position) outdated. During a full sync
	// the record is discarded, because a snapshot will follow. While that snapshot is written, the
	// record is flagged as depending on it.
	if j.changesData != nil && q.end.stream != 0 {
		if j.changesData(kind) {
			q.latest.after = true
			q.noteUnsynced(j)
		}
		if q.fullSync.discardsRecords() {
			return
		}
		q.end.after = q.latest.after
		if q.fullSync == fullSyncSaving {
			kind |= provisionalKind
		}
	}
	if !q.accepting {
		return
	}
	// Queue a large value by reference, and copy anything else.
	var size int
	if head != "" && len(c.Element.Value.Bytes) > changelog.MaxCopied {
		size = q.appendShared(changelog.CopyHead([]byte{kind}, head, j.region), c.Element.Value.Bytes)
	} else {
		size = q.appendCopy(j, kind, c, head)
	}
	if size == 0 {
		return
	}
	q.bytes += size
	q.end.offset += int64(size)
	q.end.events++
	q.resumeLocked()
}

// rest reports whether the log has every record and mark. If so, the next one is signaled on q.resumed.
func (q *queue) rest() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.resting = q.accepting && q.fullSync == noFullSync && q.end.events == q.synced.events
	return q.resting
}

func (q *queue) resumeLocked() {
	if q.resting {
		q.resting = false
		sleep.Wake(q.resumed)
	}
}

// appendCopy copies a record into the last chunk or a new one. It returns the record's size, or 0
// if the queue has overflowed and been dropped.
func (q *queue) appendCopy(j *Journal, kind byte, c *cache.Change, head string) (size int) {
	need := maxRecordOverhead + len(c.Element.Key) + len(c.Element.Value.Bytes)
	if a := c.Element.Attr; a != nil {
		need += len(a.Tags)
	}
	last := len(q.chunks) - 1
	if last < 0 || cap(q.chunks[last])-len(q.chunks[last]) < need {
		admitted := q.admit(need)
		if !admitted {
			return 0
		}
		q.chunks = append(q.chunks, q.newChunk(need))
		last++
	}
	before := len(q.chunks[last])
	q.chunks[last] = changelog.AppendOrCopy(append(q.chunks[last], kind), c, head, j.region, q.owner)
	return len(q.chunks[last]) - before
}

// appendShared queues a large value as a chunk of its own, without copying. It returns the record's
// size, or 0 if the queue has overflowed. The chunk has no spare capacity and is too large to be
// reused, so nothing writes to the value.
func (q *queue) appendShared(head []byte, value string) (size int) {
	admitted := q.admit(len(value))
	if !admitted {
		return 0
	}
	q.chunks = append(q.chunks, head, borrow.Bytes(value))
	return len(head) + len(value)
}

func (q *queue) queuedBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// blockSize returns the number of queued bytes at which the writer is woken early. It is
// earlyWrite, or less if the queue's limit is small. A busy queue holds two blocks of this size.
func (q *queue) blockSize() int { return min(earlyWrite, q.limit/16) }

// admit is called before a chunk is added for need bytes. If the disk is too far behind, it drops
// all queued records and returns false.
func (q *queue) admit(need int) bool {
	if q.bytes >= q.blockSize() {
		sleep.Wake(q.wake)
	}
	if q.overflows() {
		q.dropLocked(q.since)
		return false
	}
	if q.bytes == 0 {
		q.since = time.Now()
	}
	// Count the chunk as part of a large write if it holds a large record, belongs to a large
	// transaction, or has to wait while a very large block is written.
	behindLarge := q.end.offset-int64(q.bytes)-q.synced.offset > 2*int64(q.limit)
	if need > chunkSize || q.openBytes() > chunkSize || behindLarge {
		q.large += max(need, chunkSize)
	}
	return true
}

func (q *queue) newChunk(need int) (chunk []byte) {
	switch spare := len(q.spare) - 1; {
	case need > chunkSize:
		chunk = make([]byte, 0, need)

	case spare >= 0:
		chunk, q.spare = q.spare[spare], q.spare[:spare]
	default:
		chunk = make([]byte, 0, chunkSize)
	}
	return chunk
}

// openBytes returns the size of the open transaction's records, or 0 if none is open.
func (q *queue) openBytes() int { return int(q.end.offset - q.lastWholePoint().offset) }

// overflows reports whether the disk is so far behind that the queue must be dropped. Large writes
// get an extra allowance, because they arrive faster than any disk can store them, and so do not
// show that the disk is slow.
func (q *queue) overflows() bool {
	if q.bytes <= q.limit {
		return false
	}
	var loan int64
	if q.extraLimit != nil {
		loan = q.extraLimit()
	}
	// beyond returns the queued bytes, less the open transaction or the allowance for large writes.
	// The queue may exceed its limit for up to MaxBehind, but may not exceed twice the limit.
	beyond := func(allowed int64) int { return q.bytes - max(int(min(int64(q.large), allowed)), q.openBytes()) }
	late := beyond(loan) > q.limit && time.Since(q.since) > MaxBehind
	return late || beyond(max(loan, 2*cache.MaxValue)) > 2*q.limit
}

// Pace blocks while the queue is more than half full, so that a bulk writer does not overflow it.
// It returns early if the disk stalls or ctx is done.
func (s *Store) Pace(ctx context.Context) {
	const pause = 2 * time.Millisecond
	for ctx.Err() == nil && s.queue.isDraining() {
		time.Sleep(pause)
	}
}

func (q *queue) isDraining() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes > q.limit/2 && time.Since(q.since) < 2*MaxBehind
}

// drop discards the queued records, and ignores new ones until the writer has started a new log
// with a snapshot.
func (q *queue) drop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(time.Now())
}

func (q *queue) dropLocked(since time.Time) {
	q.resumeLocked()
	q.accepting, q.dropped = false, since
	q.chunks, q.bytes, q.since, q.large = nil, 0, time.Time{}, 0
	q.held, q.anchored = nil, false
}

// continueFrom sets the mark (replication position) that was loaded from the files. It also updates
// q.opened, because an empty transaction may be open during the load.
func (q *queue) continueFrom(m markState) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.latest, q.end.markState, q.opened.markState = m, m, m
}

// atomic marks the beginning or the end of a transaction.
func (q *queue) atomic(open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if invariant.Enabled {
		q.checkAtomic(open)
	}
	q.open, q.opened = open, q.end
	q.offerCut()
}

// lastWholePoint returns the latest position that is not inside an open transaction.
func (q *queue) lastWholePoint() streamPoint {
	if q.open {
		return q.opened
	}
	return q.end
}

// atBoundary reports whether this is a good place to end a block: no transaction is open, and no
// queued database change is still waiting for its mark (replication position).
func (q *queue) atBoundary() bool {
	awaitsMark := q.end.after && q.end.mark != "" && q.bytes > 0
	return !q.open && !awaitsMark
}

// offerCut hands the queued records to a waiting take, if a block may end at the current position.
func (q *queue) offerCut() {
	if q.cutDone != nil && q.atBoundary() {
		q.cutBatch = q.cut(q.end)
		close(q.cutDone)
		q.cutDone = nil
	}
}

// take removes the records for the next block from the queue, without splitting a transaction. all
// reports whether they include every record appended before the call.
func (q *queue) take() (b recordBatch, all bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.atBoundary() {
		return q.cut(q.end), q.accepting
	}
	// Wait briefly for the transaction to end or the mark to arrive. offerCut then makes the cut at
	// that exact position, before another transaction can begin.
	ended := make(chan struct{})
	q.cutDone = ended
	q.mu.Unlock()
	maxWait := time.NewTimer(transactionTimeout)
	select {
	case <-ended:
	case <-maxWait.C:
	}
	maxWait.Stop()
	q.mu.Lock()
	if q.cutDone == nil {
		b, q.cutBatch = q.cutBatch, recordBatch{}
		return b, q.accepting
	}
	// The wait has timed out. Leave any open transaction in the queue.
	q.cutDone = nil
	return q.cut(q.lastWholePoint()), q.accepting && !q.open
}

// cut removes the records before the position at from the queue, and returns them. The caller holds
// q.mu.
func (q *queue) cut(at streamPoint) recordBatch {
	if !q.accepting {
		// do not advance the position, because later marks describe records that were dropped
		return recordBatch{end: q.synced}
	}
	bytes := q.bytes - int(q.end.offset-at.offset)
	if invariant.Enabled {
		q.checkCut(at)
	}
	taken := recordBatch{bytes: bytes, end: at}
	if bytes > 0 {
		taken.since = q.since
	}
	// Take whole chunks, and split the last one if necessary. The remainder is copied, because the
	// taken chunk will be reused.
	left := bytes
	for len(q.chunks) > 0 && len(q.chunks[0]) <= left {
		left -= len(q.chunks[0])
		taken.chunks, q.chunks = append(taken.chunks, q.chunks[0]), q.chunks[1:]
	}
	if left > 0 {
		taken.chunks = append(taken.chunks, q.chunks[0][:left])
		q.chunks[0] = slices.Clone(q.chunks[0][left:])
	}
	q.bytes, q.held = q.bytes-bytes, taken.chunks
	q.large = min(q.large, q.bytes)
	// any remaining records belong to an open transaction, which has not been acknowledged yet
	q.since = time.Now()
	if q.bytes == 0 {
		q.chunks, q.since, q.large = nil, time.Time{}, 0
	}
	return taken
}

// recycle records that a batch has been synced, and keeps its chunks for reuse. A small batch shows
// that the load is low, so the chunks saved earlier are freed.
func (q *queue) recycle(b recordBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.synced, q.held = b.end, nil
	if b.bytes < chunkSize {
		q.spare = nil
	}
	if b.end.offset-int64(b.bytes) < q.lent {
		return
	}
	for _, chunk := range b.chunks {
		if cap(chunk) == chunkSize && len(q.spare)*chunkSize < 2*q.blockSize() {
			q.spare = append(q.spare, chunk[:0])
		}
	}
}

// accept makes the queue take records again, as a new stream. It does nothing if the queue is
// already accepting.
func (q *queue) accept() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accepting {
		return
	}
	q.accepting, q.dropped = true, time.Time{}
	q.end.stream = rand.Uint64() | 1
	q.synced, q.opened = q.end, q.end
}

// syncedPoint returns the position up to which the log is synced. Initially this is the start of
// the stream.
func (q *queue) syncedPoint() streamPoint {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.synced
}

func (q *queue) isAnchored() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.anchored
}

// oldest returns the time of the oldest record that is queued or was dropped, and whether it was dropped.
func (q *queue) oldest() (since time.Time, dropped bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.dropped.IsZero() {
		return q.dropped, true
	}
	return q.since, false
}
