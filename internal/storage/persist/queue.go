// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/changelog"
)

const (
	// chunkSize is less than any value that becomes a chunk itself, which must not be recycled.
	chunkSize = changelog.MaxCopied
	// maxRecordOverhead is more than a record takes beside its key, value and tags.
	maxRecordOverhead = 160
	// earlyWrite is the size from which a block is written before its time.
	earlyWrite = 4 << 20
	// transactionTimeout is how long a block waits for the end of a transaction.
	transactionTimeout = 50 * time.Millisecond
)

// A recordBatch is records in chunks.
type recordBatch struct {
	chunks [][]byte
	bytes  int
	since  time.Time   // of the oldest; zero without any
	end    streamPoint // set when it is cut
}

// A queue has the records that the writer has not taken yet. Its methods may be called concurrently.
type queue struct {
	effects atomic.Bool // a record has needed version 2

	owner      cache.NodeID
	limit      int           // bytes
	extraLimit func() int64  // Config.Spare
	wake       chan struct{} // has room for one

	mu        sync.Mutex // guards what follows
	chunks    [][]byte
	bytes     int
	since     time.Time   // of the oldest record; zero without any
	held      [][]byte    // taken by the writer, and not synced yet
	synced    streamPoint // where held begins
	end       streamPoint // where chunks ends
	anchored  bool        // the files that count have a block of this stream, so the tail can continue them
	spare     [][]byte
	lent      int64       // the offset up to which the tail may read the chunks themselves
	large     int         // bytes in long records and long transactions, and behind a block of those
	accepting bool        // false before the files are read, and from an overflow until the next log
	dropped   time.Time   // of the oldest record that an overflow has dropped; zero while accepting
	open      bool        // a transaction is under way
	opened    streamPoint // where it began
	cutDone   chan struct{}
	progress  chan struct{} // closed by anchor; nil unless Sync waits
	cutBatch  recordBatch   // what was queued at the boundary that take waits for

	latest   markState // of the regions; that of end stays behind during a refill
	fullSync fullSyncStage
	saved    chan struct{} // closed when the refill is on disk; nil without one
	barrier  uint64        // events that must be synced before the next log begins
}

func (q *queue) append(j *Journal, kind byte, c *cache.Change, head string) {
	q.noteRecord(c)

	q.mu.Lock()
	defer q.mu.Unlock()
	if j.changesData != nil && q.end.stream != 0 {
		q.latest.after = q.latest.after || j.changesData(kind)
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
}

// appendCopy returns the size of the record, or 0 if the queue has been dropped.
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

// appendShared is appendCopy for a value that becomes a chunk itself. It is full and long, so nothing writes to it.
func (q *queue) appendShared(head []byte, value string) (size int) {
	admitted := q.admit(len(value))
	if !admitted {
		return 0
	}
	q.chunks = append(q.chunks, head, borrow.Bytes(value))
	return len(head) + len(value)
}

// blockSize is earlyWrite under a small limit. A busy queue holds two such blocks.
func (q *queue) blockSize() int { return min(earlyWrite, q.limit/16) }

// admit precedes a new chunk. It drops the queue if the disk is too far behind.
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

// openBytes returns those of the transaction that is under way.
func (q *queue) openBytes() int { return int(q.end.offset - q.lastWholePoint().offset) }

// overflows reports whether the disk is too far behind. One large write comes faster than any disk takes it, and
// says nothing about that.
func (q *queue) overflows() bool {
	if q.bytes <= q.limit {
		return false
	}
	var loan int64
	if q.extraLimit != nil {
		loan = q.extraLimit()
	}
	beyond := func(allowed int64) int { return q.bytes - max(int(min(int64(q.large), allowed)), q.openBytes()) }
	late := beyond(loan) > q.limit && time.Since(q.since) > MaxBehind
	return late || beyond(max(loan, 2*cache.MaxValue)) > 2*q.limit
}

// Pace waits while the queue is half full, unless the disk stalls. It is for a writer that is faster than the disk.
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

// drop ends the log as an overflow does.
func (q *queue) drop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(time.Now())
}

func (q *queue) dropLocked(since time.Time) {
	q.accepting, q.dropped = false, since
	q.chunks, q.bytes, q.since, q.large = nil, 0, time.Time{}, 0
	q.held, q.anchored = nil, false
}

// continueFrom sets the marking that the files end with. Empty transactions may be under way while they are read.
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

// lastWholePoint returns the last point that is outside of a transaction.
func (q *queue) lastWholePoint() streamPoint {
	if q.open {
		return q.opened
	}
	return q.end
}

// atBoundary reports whether neither the end of a transaction nor a mark is to be expected.
func (q *queue) atBoundary() bool {
	awaitsMark := q.end.after && q.end.mark != "" && q.bytes > 0
	return !q.open && !awaitsMark
}

// offerCut ends the wait of take, if a block may end here.
func (q *queue) offerCut() {
	if q.cutDone != nil && q.atBoundary() {
		q.cutBatch = q.cut(q.end)
		close(q.cutDone)
		q.cutDone = nil
	}
}

// take returns the records up to where no transaction is open. all says that it has every earlier record.
func (q *queue) take() (b recordBatch, all bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.atBoundary() {
		return q.cut(q.end), q.accepting
	}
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
	q.cutDone = nil
	return q.cut(q.lastWholePoint()), q.accepting && !q.open
}

// cut takes the records before a point out of the queue.
func (q *queue) cut(at streamPoint) recordBatch {
	if !q.accepting {
		return recordBatch{end: q.synced} // later marks describe records that were dropped
	}
	bytes := q.bytes - int(q.end.offset-at.offset)
	if invariant.Enabled {
		q.checkCut(at)
	}
	taken := recordBatch{bytes: bytes, end: at}
	if bytes > 0 {
		taken.since = q.since
	}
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
	q.since = time.Now() // the rest is a transaction, which has not been answered
	if q.bytes == 0 {
		q.chunks, q.since, q.large = nil, time.Time{}, 0
	}
	return taken
}

// recycle takes back the chunks of a batch that has been synced. A short one frees the spare chunks.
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

// accept begins a stream, unless one is under way.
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

// syncedPoint returns the point up to which the log is synced, which at first is the beginning of the stream.
func (q *queue) syncedPoint() streamPoint {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.synced
}

// anchor follows each block of this stream that has reached the files that count.
func (q *queue) anchor() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.anchored = q.accepting
	if q.progress != nil {
		close(q.progress)
		q.progress = nil
	}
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
