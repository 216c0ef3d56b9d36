// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"slices"
	"time"
)

// Waking the goroutines that send to peers costs as much as two SETs, and each frame costs a peer as
// much as ten. So writes are sent together: those of one poll and, if writes are so
// frequent that the delay does not matter, all within batchTime.
const (
	// batchTime is how long a write may wait for others.
	batchTime = 500 * time.Microsecond
	// frequentWrites is the number of writes in that time from which on they wait. A single client
	// that waits for each answer stays below it, and its writes are sent at once.
	frequentWrites = 16
	// maxBatchWrites is how many writes are sent together, so that a peer can apply them while the
	// next are carried out.
	maxBatchWrites = 512
	// maxBatchRequests is the same for the clients that wait for another member.
	maxBatchRequests = 20
)

// A Flusher sends what it has held back.
type Flusher = interface{ Flush() }

// A LoopFlusher is a Flusher with a faster way, which may keep the goroutine. Another goroutine then calls resume to
// continue the loop, and the result is true; see package watchdog.
type LoopFlusher interface {
	FlushInLoop(resume func()) (relieved bool)
}

// A flushBatch is the Flushers that hold something back.
type flushBatch struct {
	flushers []Flusher // each once
	count    int       // of the calls of add
}

func (b *flushBatch) add(f Flusher) {
	b.count++
	if !slices.Contains(b.flushers, f) {
		b.flushers = append(b.flushers, f)
	}
}

func (b *flushBatch) flush() {
	for _, f := range b.flushers {
		f.Flush()
	}
	b.flushers = b.flushers[:0]
	b.count = 0
}

// flushBetweenTurns is flush where another goroutine could continue the loop, and so flush the rest.
func (b *flushBatch) flushBetweenTurns(resume func()) (relieved bool) {
	b.count = 0
	for !relieved && len(b.flushers) > 0 {
		next := b.flushers[0]
		b.flushers = slices.Delete(b.flushers, 0, 1)
		if f, ok := next.(LoopFlusher); ok {
			relieved = f.FlushInLoop(resume)
		} else {
			next.Flush()
		}
	}
	return relieved
}

// A writeRate measures how frequent writes are.
type writeRate struct {
	flushed  time.Time // when writes were last sent
	frequent bool      // the last period had frequentWrites per batchTime, or more
	since    time.Time // the start of the current period
	count    int       // of its writes
}

// note records that so many writes were sent.
func (p *writeRate) note(now time.Time, writes int) {
	p.flushed = now
	p.count += writes
	period := now.Sub(p.since)
	if period < batchTime {
		return
	}
	period = min(period, time.Minute) // so that the product does not overflow
	p.frequent = int64(p.count)*int64(batchTime) >= frequentWrites*int64(period)
	p.since = now
	p.count = 0
}

// flushWhenDue sends the writes now, or has the next wait end when they are batchTime old.
func (l *loop) flushWhenDue() {
	switch {
	case l.writes.count == 0:
	case !l.rate.frequent || time.Since(l.rate.flushed) >= batchTime:
		l.flush()
	case !l.deadlineSet:
		l.poller.setDeadline(l.rate.flushed.Add(batchTime))
		l.deadlineSet = true
	}
}

func (l *loop) flush() {
	l.requests.flush()
	writes := l.writes.count
	if writes == 0 {
		return
	}
	l.writes.flush()
	l.rate.note(time.Now(), writes)
	if l.deadlineSet {
		l.poller.setDeadline(time.Time{})
		l.deadlineSet = false
	}
}
