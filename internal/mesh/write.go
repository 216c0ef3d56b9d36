// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"lateral/internal/changelog"
	"lateral/internal/rawsock"
)

// A writer is the state of a link's write loop.
type writer struct {
	l    *Link
	beat *time.Timer

	cur      *changelog.Cursor // nil until the peer's resume has arrived
	names    int               // of regions that the peer has been sent
	priority priorityLane

	urgent, head, tail []byte      // reused buffers
	batch              net.Buffers // what the ordered lane has still to write of its current batch
	first, end         uint64      // the changes in that batch
	batchSpace         [4][]byte
	space              [5][]byte
}

// write is the loop that sends. Each pass writes the urgent frames and then a batch of the
// ordered lane, or one fragment of it. A batch has the next changes and one frame of a sync, so
// that neither delays the other.
func (l *Link) write(ctx context.Context) error {
	w := &writer{l: l, priority: priorityLane{l: l}}
	w.beat = time.AfterFunc(l.m.c.Heartbeat, func() { l.beatDue.Store(true); l.Wake() })
	defer w.beat.Stop()
	l.beaten = time.Now()
	limitUnsent(rawConn(l.conn))
	_, out := rawsock.Raw(l.conn)
	// A peer behind an MTU black hole must still learn that it is behind, which the first frames say.
	first := l.small(nil, w.beat)
	l.m.counters.bytesOut.Add(int64(len(first)))
	if err := rawsock.WriteSmall(l.conn, first); err != nil {
		return cause(err)
	}
	for {
		pieces, err := w.next()
		if err != nil {
			return err
		}
		if len(pieces) == 0 && l.farewellSent() {
			return l.hangUp()
		}
		if len(pieces) == 0 {
			l.bypass.open(out)
			l.idle(ctx, w.cur)
			l.bypass.close()
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		n, err := out.WriteBuffers(pieces) // without pieces: the rest of a frame of the bypass
		l.m.counters.bytesOut.Add(n)
		if err != nil {
			return cause(err)
		}
	}
}

// next returns what to write in one call; nothing if the link is idle.
func (w *writer) next() (net.Buffers, error) {
	l := w.l
	clear(w.space[:])
	w.urgent = l.small(reuse(w.urgent), w.beat)
	fragmented := len(w.batch) > 0
	if !fragmented {
		if err := w.nextBatch(); err != nil {
			return nil, err
		}
		fragmented = l.peerHello.Version >= laneVersion && sizeOf(w.batch) > fragmentSize
	}
	if w.readsAhead(fragmented) {
		w.urgent = w.priority.appendFrames(w.urgent)
	}
	size := sizeOf(w.batch)
	if len(w.urgent)+size == 0 {
		w.batch = nil
		return nil, nil
	}
	if fragmented {
		size = min(size, fragmentSize)
		w.urgent = AppendHeader(w.urgent, frameFragment, size)
		l.fragmentsOut.Add(1)
	}
	var pieces net.Buffers
	pieces, w.batch = cutFront(append(w.space[:0], w.urgent), w.batch, size)
	return pieces, nil
}

// readsAhead reports whether the priority lane is in use: beside fragments, and for what a gap
// has taken from the ordered lane.
func (w *writer) readsAhead(fragmented bool) bool {
	if w.cur == nil || w.l.peerHello.Version < laneVersion || !w.l.m.supervisor.hasSessions.Load() {
		return false
	}
	return fragmented || w.priority.next < w.first
}

// nextBatch collects what the ordered lane has to send.
func (w *writer) nextBatch() error {
	l := w.l
	w.priority.passed(w.first, w.end)
	w.head = l.m.layer.AppendFrames(l, l.takeOrdered(reuse(w.head)))
	records, err := w.changes()
	if err != nil {
		return err
	}
	frame := l.takeBulk()
	l.told.next = next(w.cur)
	w.tail = l.m.On.AfterChanges.appendTo(l, w.tail[:0])
	busy := len(w.urgent)+len(w.head)+len(frame)+len(w.tail) > 0
	if busy && time.Since(l.beaten) >= l.m.c.Heartbeat/2 {
		w.urgent = l.beat(w.urgent, w.beat) // sent together with other frames
	}
	w.tail = l.front(w.tail, next(w.cur))
	w.batch = append(w.batchSpace[:0], w.head, records, frame, w.tail)
	return nil
}

// reuse empties a buffer, and drops it if one large frame has made it grow.
func reuse(buf []byte) []byte {
	if cap(buf) > maxKept {
		return nil
	}
	return buf[:0]
}

// takeOrdered appends the queued frames of the ordered lane.
func (l *Link) takeOrdered(buf []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ordered.drain(buf)
}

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

func (b *bypass) close() { b.open(nil) }

// tryFrame sends a frame if the write loop is idle. It does not keep f.
func (l *Link) tryFrame(f []byte) bool {
	b := &l.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	l.mu.Lock()
	first := len(l.queue.frames) == 0 && len(l.express) == 0
	l.mu.Unlock()
	if b.out == nil || !first || isOrdered(f) {
		return false
	}
	if l.m.counters.bytesOut.Add(int64(len(f))); !b.out.TryWrite(f) {
		b.out = nil
		l.Wake()
	}
	return true
}

// acknowledge is called by the read loop. While more has arrived, the write loop sends one
// acknowledgement for several frames.
func (l *Link) acknowledge() {
	if l.in.Buffered() > 0 || !l.tryFrame(appendAck(make([]byte, 0, HeaderSize+8), l.peer.received.Load())) {
		l.ackDue.Store(true)
		l.Wake()
	}
}

func appendAck(buf []byte, received uint64) []byte {
	return binary.BigEndian.AppendUint64(AppendHeader(buf, frameAck, 8), received)
}

// small collects the frames of the urgent lane from the queue and the flags.
func (l *Link) small(buf []byte, beat *time.Timer) []byte {
	acknowledges := l.ackDue.Swap(false)
	var received uint64
	if acknowledges {
		received = l.peer.received.Load() // first, so that it passes no express frame
	}
	l.mu.Lock()
	buf = l.queue.drain(buf)
	buf = append(buf, l.express...)
	l.express = reuse(l.express)
	if l.farewell != "" && l.farewell != sent {
		buf = AppendFrame(buf, frameGoaway, []byte(l.farewell))
		l.farewell = sent
	}
	l.mu.Unlock()
	if l.moreDue.Swap(false) {
		buf = l.shares(buf)
	}
	if l.healthDue.Swap(false) {
		buf = l.appendHealth(buf)
	}
	if l.rowDue.Swap(false) {
		buf = l.rows(buf)
	}
	buf = l.m.On.Urgent.appendTo(l, buf)
	if acknowledges {
		buf = appendAck(buf, received)
	}
	if l.priorityAckDue.Swap(false) {
		buf = binary.BigEndian.AppendUint64(AppendHeader(buf, framePriorityAck, 8), l.priorityApplied.Load())
	}
	if l.beatDue.Swap(false) {
		buf = l.beat(buf, beat)
	}
	return buf
}

// rows appends the changes of this node's row that the peer has not been sent yet.
func (l *Link) rows(buf []byte) []byte {
	f, told, more := l.m.row.tell(l.told.row, l)
	l.told.row = told
	if more {
		l.rowDue.Store(true)
		l.Wake()
	}
	if f == nil {
		return buf
	}
	return appendJSON(buf, frameRow, f)
}

// next returns the number of the change that a cursor reads next, or 0 without a cursor.
func next(cur *changelog.Cursor) uint64 {
	if cur == nil {
		return 0
	}
	return cur.Seq()
}

// sent marks a goodbye that has been put into the buffer.
const sent = "sent"

func (l *Link) farewellSent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.farewell == sent
}

// hangUp closes the sending half, so that the goodbye is not lost in a reset. The read loop
// ends when the peer has closed its half.
func (l *Link) hangUp() error {
	half, ok := l.conn.(interface{ CloseWrite() error })
	if !ok {
		return errors.New("goodbye")
	}
	l.in.timeout.Store(0)
	l.conn.SetReadDeadline(time.Now().Add(farewellTime))
	half.CloseWrite()
	return nil
}

func (l *Link) takeBulk() []byte {
	select {
	case f := <-l.bulk:
		return f
	default:
		return nil
	}
}

// idle waits until there is something to write.
func (l *Link) idle(ctx context.Context, cur *changelog.Cursor) {
	if cur == nil {
		select {
		case <-l.poke:
		case <-ctx.Done():
		}
		return
	}
	cur.Wait(ctx, l.poke)
}

// beat appends a heartbeat: the local clock, and the time since the peer's last one arrived.
// The next is due after Heartbeat.
func (l *Link) beat(buf []byte, due *time.Timer) []byte {
	l.beaten = time.Now()
	due.Reset(l.m.c.Heartbeat)
	l.frontDue.Store(true)
	l.wantRound()
	l.mu.Lock()
	e := l.echo
	l.mu.Unlock()
	now := l.m.c.Now()
	held := int64(0)
	if e.theirs != 0 {
		held = int64(now.Sub(e.received))
	}
	buf = AppendHeader(buf, frameBeat, 24)
	buf = binary.BigEndian.AppendUint64(buf, uint64(now.UnixNano()))
	buf = binary.BigEndian.AppendUint64(buf, uint64(e.theirs))
	return binary.BigEndian.AppendUint64(buf, uint64(held))
}

// NextChange returns the first change that the peer has not been sent, or 0 if it does not follow the log.
// Only Events.AfterChanges may call it.
func (l *Link) NextChange() uint64 { return l.told.next }
