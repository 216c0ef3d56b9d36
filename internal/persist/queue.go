// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/invariant"
)

const (
	chunkSize = 64 << 10
	maxSpare  = 64
	// recordRoom is more than a record takes beside its key, value and tags.
	recordRoom = 160
	// earlyWrite is the size from which a block is written before its time.
	earlyWrite = 4 << 20
	// transactionPatience is how long a block waits for the end of a transaction.
	transactionPatience = 50 * time.Millisecond
)

// A batch is records in chunks.
type batch struct {
	chunks [][]byte
	bytes  int
	since  time.Time // of the oldest; zero without any
}

// A queue has the records that the writer has not taken yet. Its methods may be called concurrently.
type queue struct {
	owner cache.NodeID
	limit int           // bytes
	wake  chan struct{} // has room for one

	mu sync.Mutex // guards what follows
	batch
	taken     int64 // bytes that the writer has taken so far
	spare     [][]byte
	large     int       // bytes in records that have a chunk of their own
	accepting bool      // false before the files are read, and from an overflow until the next log
	dropped   time.Time // of the oldest record that an overflow has dropped; zero while accepting
	open      bool      // a transaction is under way
	whole     int       // bytes before it
	ended     chan struct{}
	atEnd     batch // what was queued when a transaction ended that take waits for
}

func (q *queue) append(region uint64, kind byte, c *cache.Change) {
	need := recordRoom + len(c.Element.Key) + len(c.Element.Value.Bytes)
	if a := c.Element.Attr; a != nil {
		need += len(a.Tags)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.accepting {
		return
	}
	last := len(q.chunks) - 1
	if last < 0 || cap(q.chunks[last])-len(q.chunks[last]) < need {
		grown := q.grow(need)
		if !grown {
			return
		}
		last++
	}
	before := len(q.chunks[last])
	q.chunks[last] = changelog.Append(append(q.chunks[last], kind), c, region, q.owner)
	q.bytes += len(q.chunks[last]) - before
}

// grow adds a chunk, or drops the queue if the disk is too far behind.
func (q *queue) grow(need int) bool {
	if q.bytes >= min(earlyWrite, q.limit/2) {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
	late := q.bytes > q.limit && time.Since(q.since) > MaxBehind
	if late || q.bytes-min(q.large, 2*cache.MaxValue) > 2*q.limit {
		q.dropLocked(q.since)
		return false
	}
	if q.bytes == 0 {
		q.since = time.Now()
	}
	var chunk []byte
	switch spare := len(q.spare) - 1; {
	case need > chunkSize:
		chunk = make([]byte, 0, need)
		q.large += need
	case spare >= 0:
		chunk, q.spare = q.spare[spare], q.spare[:spare]
	default:
		chunk = make([]byte, 0, chunkSize)
	}
	q.chunks = append(q.chunks, chunk)
	return true
}

// drop ends the log as an overflow does.
func (q *queue) drop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(time.Now())
}

func (q *queue) dropLocked(since time.Time) {
	q.accepting, q.dropped = false, since
	q.batch, q.large, q.whole = batch{}, 0, 0
}

// atomic marks the beginning or the end of a transaction.
func (q *queue) atomic(open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if invariant.Enabled {
		q.checkAtomic(open)
	}
	q.open, q.whole = open, q.bytes
	if !open && q.ended != nil {
		q.atEnd = q.cut(q.bytes)
		close(q.ended)
		q.ended = nil
	}
}

// take returns the records up to where no transaction is open. all says that it has every earlier record.
func (q *queue) take() (b batch, all bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.open {
		return q.cut(q.bytes), q.accepting
	}
	ended := make(chan struct{})
	q.ended = ended
	q.mu.Unlock()
	patience := time.NewTimer(transactionPatience)
	select {
	case <-ended:
	case <-patience.C:
	}
	patience.Stop()
	q.mu.Lock()
	if q.ended == nil {
		b, q.atEnd = q.atEnd, batch{}
		return b, q.accepting
	}
	q.ended = nil
	return q.cut(q.whole), false
}

// cut takes the first bytes out of the queue.
func (q *queue) cut(bytes int) batch {
	if invariant.Enabled {
		q.checkCut(bytes)
	}
	q.taken += int64(bytes)
	taken := batch{bytes: bytes}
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
	q.bytes, q.whole = q.bytes-bytes, 0
	q.since = time.Now() // the rest is a transaction, which has not been answered
	if q.bytes == 0 {
		q.batch, q.large = batch{}, 0
	}
	return taken
}

// recycle takes back the chunks of a batch that has been written, and frees those that it did not need.
func (q *queue) recycle(b batch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.spare)
	q.spare = q.spare[:0]
	for _, chunk := range b.chunks {
		if cap(chunk) == chunkSize && len(q.spare) < maxSpare {
			q.spare = append(q.spare, chunk[:0])
		}
	}
}

// accept begins to take records.
func (q *queue) accept() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accepting, q.dropped = true, time.Time{}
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
