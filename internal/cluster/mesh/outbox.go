// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/storage/changelog"
)

// An Outbox has the frames that wait for the write loop of a link. Any goroutine may add some. Queue and
// Offer drop a frame if too many wait. The Send methods drop none, so their protocol bounds how many there are.
// All drop a frame that is not for the peer's role.
type Outbox struct {
	link          *Link         // nil permits every frame
	bytesOut      *atomic.Int64 // for what the bypass writes
	poke          chan struct{}
	bulk          chan []byte  // frames of a sync, one at a time
	frontierHolds atomic.Int64 // answers being read from memory
	bypass        bypass
	layer         layerFrames

	mu      sync.Mutex   // guards what follows; taken last
	queue   frameQueue   // of the urgent lane
	ordered frameQueue   // of the ordered lane, see needsOrderedLane
	express expressQueue // frames of SendExpress, for the urgent lane
	goaway  string       // the goodbye to send, if any
}

// The small frames queued for a slow connection are limited by number and, except for the
// first, by size. Replies beyond that are dropped, and the requests time out at the peer.
const (
	maxQueue      = 1024
	maxQueueBytes = 4 << 20
)

// Wake makes the write loop look for something to send.
func (o *Outbox) Wake() { sleep.Wake(o.poke) }

func (o *Outbox) forbids(t FrameType) bool { return o.link != nil && !o.link.Permits(t) }

// Queue queues a frame in its lane, and reports whether there was room.
func (o *Outbox) Queue(f []byte) bool {
	if o.forbids(FrameType(f[0])) {
		return false
	}
	q := &o.queue
	if needsOrderedLane(f) {
		q = &o.ordered
	}
	o.mu.Lock()
	room := q.push(f)
	o.mu.Unlock()
	o.Wake()
	return room
}

// Offer queues a frame that may be lost, unless many are queued already.
func (o *Outbox) Offer(f []byte, many int) bool {
	if o.forbids(FrameType(f[0])) {
		return false
	}
	o.mu.Lock()
	few := len(o.queue.frames) < many && o.queue.push(f)
	o.mu.Unlock()
	if few {
		o.Wake()
	}
	return few
}

// SendOrdered queues whole frames in the ordered lane, and keeps them.
func (o *Outbox) SendOrdered(frames [][]byte) { o.send(&o.ordered, frames) }

// SendUrgent is SendOrdered for the urgent lane.
func (o *Outbox) SendUrgent(frames [][]byte) { o.send(&o.queue, frames) }

func (o *Outbox) send(q *frameQueue, frames [][]byte) {
	o.mu.Lock()
	for _, f := range frames {
		if !o.forbids(FrameType(f[0])) {
			q.force(f)
		}
	}
	o.mu.Unlock()
	o.Wake()
}

// Answer queues the answer of a Frame.Refuse, whatever the peer's role is.
func (o *Outbox) Answer(f []byte) {
	o.mu.Lock()
	o.queue.push(f)
	o.mu.Unlock()
	o.Wake()
}

var errForbidden = errors.New("the frame is not for the role of the peer")

// SendBulk passes a frame to the ordered lane, and waits until that has taken the previous one. The frame before
// that has then been written.
func (o *Outbox) SendBulk(ctx context.Context, frame []byte) error {
	if len(frame) > 0 && o.forbids(FrameType(frame[0])) {
		return errForbidden
	}
	select {
	case o.bulk <- frame:
		o.Wake()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// SendExpress queues a frame, and does not keep the payload. Small ones stay in order, and are sent
// before any later acknowledgement. With now the caller may write to the socket.
func (o *Outbox) SendExpress(t FrameType, payload []byte, now bool) {
	o.HoldExpress(t, payload)
	written := now && o.tryExpress(nil)
	if !written {
		o.Wake()
	}
}

// HoldExpress is SendExpress for a frame that may wait for the next Flush.
func (o *Outbox) HoldExpress(t FrameType, payload []byte) {
	if o.forbids(t) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(payload) > fragmentSize {
		o.ordered.force(AppendFrame(nil, t, payload))
		o.Wake()
	} else {
		o.express.push(t, payload)
	}
}

// maxFlushed bounds the frames of the Layer that a caller of Flush encrypts and writes. More are worth the hand-over to
// the write loop, which works beside the caller.
const maxFlushed = 16 << 10

// Flush sends the express frames and the frames of the Layer. If they are few and the write loop is idle, the caller
// writes them, as one packet. It must hold no lock of the Layer.
func (o *Outbox) Flush() {
	written := o.tryFlush()
	if !written {
		o.Wake()
	}
}

func (o *Outbox) tryFlush() (written bool) {
	locked := o.layer.mu.TryLock()
	if !locked {
		return false
	}
	defer o.layer.mu.Unlock()
	if !o.bypass.isOpen() {
		return false
	}
	for len(o.layer.frames) <= maxFlushed {
		before := len(o.layer.frames)
		o.layer.frames = o.link.m.layer.AppendFrames(o.link, o.layer.frames)
		if len(o.layer.frames) > before {
			continue
		}
		written = o.tryExpress(o.layer.frames)
		if written {
			o.layer.frames = o.layer.frames[:0]
		}
		return written
	}
	return false
}

// layerFrames has what Flush has taken from the Layer, and has left to the write loop.
type layerFrames struct {
	mu     sync.Mutex // also held during Layer.AppendFrames; taken before the locks of the Layer
	frames []byte
}

// takeLayer appends the next frames of the Layer, for the write loop.
func (o *Outbox) takeLayer(buf []byte) []byte {
	o.layer.mu.Lock()
	defer o.layer.mu.Unlock()
	left := o.layer.frames
	switch {
	case len(left) == 0:
		return o.link.m.layer.AppendFrames(o.link, buf)
	case len(buf) == 0:
		o.layer.frames = buf
		return left
	}
	o.layer.frames = reuse(left)
	return append(buf, left...)
}

// tryExpress sends the express frames, and then some frames of the ordered lane, if the write loop is idle and has
// nothing that precedes them. It does not keep those.
func (o *Outbox) tryExpress(ordered []byte) (taken bool) {
	b := &o.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	overtakes := len(ordered) > 0 && len(o.ordered.frames) > 0
	if b.out == nil || len(o.queue.frames) > 0 || len(o.express.full) > 0 || overtakes {
		return false
	}
	frames := append(o.express.last, ordered...)
	o.bytesOut.Add(int64(len(frames)))
	whole := len(frames) == 0 || b.out.TryWrite(frames)
	o.express.last = frames[:0]
	if !whole {
		b.out = nil
		o.Wake() // the write loop sends the rest
	}
	return true
}

// ExpressIdle reports whether the small express frames have left their queue.
func (o *Outbox) ExpressIdle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.express.isEmpty()
}

// tryFrame sends a frame if the write loop is idle. It does not keep f.
func (o *Outbox) tryFrame(f []byte) bool {
	b := &o.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	o.mu.Lock()
	first := len(o.queue.frames) == 0 && o.express.isEmpty()
	o.mu.Unlock()
	if b.out == nil || !first || needsOrderedLane(f) {
		return false
	}
	o.bytesOut.Add(int64(len(f)))
	whole := b.out.TryWrite(f)
	if !whole {
		b.out = nil
		o.Wake()
	}
	return true
}

// takeOrdered appends the queued frames of the ordered lane.
func (o *Outbox) takeOrdered(buf []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ordered.drain(buf)
}

func (o *Outbox) takeBulk() []byte {
	select {
	case f := <-o.bulk:
		return f
	default:
		return nil
	}
}

// idle waits until there is something to write.
func (o *Outbox) idle(ctx context.Context, cur *changelog.Cursor) {
	if cur == nil {
		select {
		case <-o.poke:
		case <-ctx.Done():
		}
		return
	}
	cur.Wait(ctx, o.poke)
}

func (o *Outbox) goawaySent() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.goaway == goawaySentMark
}

// HoldFrontier is called before elements are read from memory for the peer. The peer is sent no newer
// frontier until ReleaseFrontier, by which time they must be queued.
func (o *Outbox) HoldFrontier() { o.frontierHolds.Add(1) }

// ReleaseFrontier undoes HoldFrontier.
func (o *Outbox) ReleaseFrontier() { o.frontierHolds.Add(-1) }

// hasUnsentData reports whether data read from a region has not been written to the connection yet.
func (o *Outbox) hasUnsentData() bool {
	if o.frontierHolds.Load() != 0 || len(o.bulk) > 0 {
		return true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue.frames)+len(o.ordered.frames) > 0
}

// goawaySentMark marks a goodbye that has been put into the buffer.
const goawaySentMark = "sent"

// A bypass lets other goroutines write to the socket while the write loop is idle, which
// spares waking it.
type bypass struct {
	mu  sync.Mutex        // guards out
	out rawsock.TryWriter // nil while the write loop has work
}

func (b *bypass) open(out rawsock.BuffersWriter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.out, _ = out.(rawsock.TryWriter)
}

func (b *bypass) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out != nil
}

func (b *bypass) close() { b.open(nil) }

// A frameQueue holds frames until the write loop takes them.
type frameQueue struct {
	frames [][]byte
	bytes  int
}

func (q *frameQueue) push(f []byte) (room bool) {
	few := len(q.frames) < maxQueue || FrameType(f[0]) == frameMessage // those of a transaction come at once
	room = len(q.frames) == 0 || (few && q.bytes+len(f) <= maxQueueBytes)
	if room {
		q.force(f)
	}
	return room
}

// force is push for a frame that must not be dropped, and of which the callers bound the number.
func (q *frameQueue) force(f []byte) {
	q.frames = append(q.frames, f)
	q.bytes += len(f)
}

// drain appends all frames to buf.
func (q *frameQueue) drain(buf []byte) []byte {
	for _, f := range q.frames {
		buf = append(buf, f...)
	}
	clear(q.frames)
	q.frames, q.bytes = q.frames[:0], 0
	return buf
}

// sendGoaway has a goodbye follow the urgent frames. Only the first counts.
func (o *Outbox) sendGoaway(payload []byte) {
	o.mu.Lock()
	o.goaway = cmp.Or(o.goaway, string(payload))
	o.mu.Unlock()
	o.Wake()
}

func (o *Outbox) hasGoaway() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.goaway != ""
}

// takeUrgent returns the frames of the urgent lane: those of a burst in blocks, and then the rest in an empty buffer.
// The caller gives each block to borrow.Return when it has been written.
func (o *Outbox) takeUrgent(blocks [][]byte, buf []byte) ([][]byte, []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.express.full) > 0 {
		blocks = o.express.takeFull(append(blocks, o.queue.drain(nil)))
	}
	buf = o.express.takeLast(o.queue.drain(buf))
	if o.goaway != "" && o.goaway != goawaySentMark {
		buf = AppendFrame(buf, frameGoaway, []byte(o.goaway))
		o.goaway = goawaySentMark
	}
	return blocks, buf
}
