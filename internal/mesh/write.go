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
	"lateral/internal/netconn"
)

// write is the loop that sends. It takes small frames first, then changes, then one frame of a
// sync, so that neither a sync nor a burst of changes delays the others.
func (l *link) write(ctx context.Context) error {
	beat := time.AfterFunc(l.m.c.Heartbeat, func() { l.beatDue.Store(true); l.wake() })
	defer beat.Stop()
	l.beaten = time.Now()
	_, out := netconn.Raw(l.conn)
	var (
		cur   *changelog.Cursor
		names int
		buf   = make([]byte, 0, 512)
		space [5][]byte
		lease []byte
		front []byte
	)
	for {
		if cap(buf) > maxKept {
			buf = nil
		}
		buf = l.small(buf[:0], beat)
		if cur == nil {
			cur, buf = l.position(buf)
		}
		var records []byte
		if cur != nil {
			var err error
			if records, cur, buf, err = l.changes(cur, &names, buf); err != nil {
				return err
			}
		}
		frame := l.takeBulk()
		lease = l.grant(lease[:0], cur) // after the changes that it confirms
		front = front[:0]
		if len(buf)+len(lease)+len(frame) > 0 && time.Since(l.beaten) >= l.m.c.Heartbeat/2 {
			front = l.beat(front, beat) // sent together with other frames
		}
		front = l.front(front, next(cur))
		if len(buf)+len(lease)+len(frame)+len(front) == 0 { // records come with a header in buf
			if l.farewellSent() {
				return l.hangUp()
			}
			l.bypass.open(out)
			l.idle(ctx, cur)
			if l.bypass.close(); ctx.Err() != nil {
				return ctx.Err()
			}
			if _, err := out.WriteBuffers(nil); err != nil { // the rest of a frame of the bypass
				return cause(err)
			}
			continue
		}
		pieces := append(net.Buffers(space[:0]), buf, records, lease, frame, front)
		n, err := out.WriteBuffers(pieces)
		l.m.counters.bytesOut.Add(n)
		if err != nil {
			return cause(err)
		}
	}
}

// A bypass lets other goroutines write to the socket while the write loop is idle, which
// spares waking it.
type bypass struct {
	mu  sync.Mutex        // guards out
	out netconn.TryWriter // nil while the write loop has work
}

func (b *bypass) open(out netconn.BuffersWriter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.out, _ = out.(netconn.TryWriter)
}

func (b *bypass) close() { b.open(nil) }

// tryFrame sends a frame if the write loop is idle. It does not keep f.
func (l *link) tryFrame(f []byte) bool {
	b := &l.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	l.mu.Lock()
	first := len(l.queue) == 0
	l.mu.Unlock()
	if b.out == nil || !first {
		return false
	}
	if l.m.counters.bytesOut.Add(int64(len(f))); !b.out.TryWrite(f) {
		b.out = nil
		l.wake()
	}
	return true
}

// acknowledge is called by the read loop. While more has arrived, the write loop sends one
// acknowledgement for several frames.
func (l *link) acknowledge() {
	if l.in.Buffered() > 0 || !l.tryFrame(l.appendAck(make([]byte, 0, headerSize+8))) {
		l.ackDue.Store(true)
		l.wake()
	}
}

func (l *link) appendAck(buf []byte) []byte {
	return binary.BigEndian.AppendUint64(appendHeader(buf, frameAck, 8), l.peer.received.Load())
}

// small collects frames from the queue and the flags.
func (l *link) small(buf []byte, beat *time.Timer) []byte {
	l.mu.Lock()
	for i, f := range l.queue {
		buf = append(buf, f...)
		l.queue[i] = nil
	}
	l.queue, l.queued = l.queue[:0], 0
	if l.farewell != "" && l.farewell != sent {
		buf = appendFrame(buf, frameGoaway, []byte(l.farewell))
		l.farewell = sent
	}
	l.mu.Unlock()
	if l.moreDue.Swap(false) {
		buf = l.shares(buf)
	}
	if l.rowDue.Swap(false) {
		buf = l.rows(buf)
	}
	if l.holdDue.Swap(false) {
		buf = l.holds(buf)
	}
	if l.askDue.Swap(false) {
		buf = l.asks(buf)
	}
	if l.ackDue.Swap(false) {
		buf = l.appendAck(buf)
	}
	if l.beatDue.Swap(false) {
		buf = l.beat(buf, beat)
	}
	return buf
}

// rows appends the changes of this node's row that the peer has not been sent yet.
func (l *link) rows(buf []byte) []byte {
	f, told, more := l.m.row.tell(l.told.row, l)
	l.told.row = told
	if more {
		l.rowDue.Store(true)
		l.wake()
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

func (l *link) farewellSent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.farewell == sent
}

// hangUp closes the sending half, so that the goodbye is not lost in a reset. The read loop
// ends when the peer has closed its half.
func (l *link) hangUp() error {
	half, ok := l.conn.(interface{ CloseWrite() error })
	if !ok {
		return errors.New("goodbye")
	}
	l.in.timeout.Store(0)
	l.conn.SetReadDeadline(time.Now().Add(farewellTime))
	half.CloseWrite()
	return nil
}

func (l *link) takeBulk() []byte {
	select {
	case f := <-l.bulk:
		return f
	default:
		return nil
	}
}

// idle waits until there is something to write.
func (l *link) idle(ctx context.Context, cur *changelog.Cursor) {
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
func (l *link) beat(buf []byte, due *time.Timer) []byte {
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
	buf = appendHeader(buf, frameBeat, 24)
	buf = binary.BigEndian.AppendUint64(buf, uint64(now.UnixNano()))
	buf = binary.BigEndian.AppendUint64(buf, uint64(e.theirs))
	return binary.BigEndian.AppendUint64(buf, uint64(held))
}
