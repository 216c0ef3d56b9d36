// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"sync"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/base/sleep"
	"lateral/internal/base/watchdog"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/changelog"
)

// An logApplier takes the frames of the log off the read loop during a burst. Applying a write of hundreds of
// megabytes can outlast a lease, and the heartbeats that renew it arrive by the same link.
type logApplier struct {
	frames    chan []byte
	bytes     atomic.Int64  // of the frames that are queued or being applied
	applied   chan struct{} // has room for one
	ended     chan struct{}
	sinceLong int // frames since the last long one; belongs to the read loop
}

const (
	// longFrame begins a burst. The short frame that ends a group causes most of its work, so a burst outlasts some.
	longFrame, burstFrames = 128 << 10, 8
	// The read loop waits while so much is queued.
	maxQueuedFrames, maxQueuedBytes = 512, 2 << 20
)

func newApplier() logApplier {
	return logApplier{frames: make(chan []byte, maxQueuedFrames), applied: make(chan struct{}, 1), ended: make(chan struct{}), sinceLong: burstFrames}
}

// offer queues a copy of a frame, unless the read loop is to apply it.
func (a *logApplier) offer(frame string) (taken bool) {
	a.sinceLong = min(a.sinceLong+1, burstFrames)
	if len(frame) >= longFrame {
		a.sinceLong = 0
	}
	if a.sinceLong == burstFrames && a.bytes.Load() == 0 {
		return false
	}
	for len(a.frames) == maxQueuedFrames || a.bytes.Load() > maxQueuedBytes {
		select {
		case <-a.applied:
		case <-a.ended:
			return true
		}
	}
	a.bytes.Add(costOf(frame))
	a.frames <- append(takeFrame(len(frame)), frame...)
	return true
}

// partFrame holds a part of a long value with its head, which is just too long for borrow.Take. Unless these buffers
// are reused, each such value leaves its own size in garbage.
const partFrame = changelog.PartSize + 8<<10

var partFrames = sync.Pool{New: func() any { return new([partFrame]byte) }}

func takeFrame(size int) []byte {
	if size > borrow.MaxPooled && size <= partFrame {
		return partFrames.Get().(*[partFrame]byte)[:0]
	}
	return borrow.Take(size)
}

func returnFrame(b []byte) {
	if cap(b) != partFrame {
		borrow.Return(b)
		return
	}
	borrow.Release(b)
	partFrames.Put((*[partFrame]byte)(b[:partFrame]))
}

// costOf is never 0, which would let the next frame overtake this one.
func costOf(frame string) int64 { return int64(mesh.HeaderSize + len(frame)) }

func (t *layer) receiveLog(l *mesh.Link, p *mesh.Payload) error {
	own := t.linkOf(l)
	taken := own.applier.offer(p.Rest)
	if taken {
		return nil
	}
	own.received = true
	frame := borrow.Lend(p.Rest)
	defer borrow.Revoke(frame)
	return t.apply(own, frame)
}

func (t *layer) apply(l *link, frame string) error {
	if err := t.replicator.Following.ReceiveLog(l, frame); err != nil {
		return mesh.ProtocolErrorf("%v", err)
	}
	return nil
}

// applyQueued runs until the link ends. What is left then has not been acknowledged.
func (t *layer) applyQueued(ctx context.Context, l *link) {
	defer close(l.applier.ended)
	watchdog.Run(func(resume func()) bool { return t.applyFrames(ctx, l, resume) })
}

func (t *layer) applyFrames(ctx context.Context, l *link, resume func()) (relieved bool) {
	a := &l.applier
	for {
		select {
		case <-ctx.Done():
			return false
		case buffer := <-a.frames:
			frame := borrow.String(buffer)
			if err := t.apply(l, frame); err != nil {
				l.End(err)
				return false
			}
			a.bytes.Add(-costOf(frame))
			sleep.Wake(a.applied)
			returnFrame(buffer)
		}
		relieved = t.replicator.WorkInLoop(true, resume)
		if relieved {
			return true
		}
	}
}
