// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"
)

// Frames that no full queue drops. Their protocol bounds how many are under way.

// SendOrdered queues whole frames in the ordered lane, and keeps them.
func (l *Link) SendOrdered(frames [][]byte) {
	l.mu.Lock()
	for _, f := range frames {
		l.ordered.force(f)
	}
	l.mu.Unlock()
	l.Wake()
}

// SendExpress queues a frame, and does not keep the payload. Small ones stay in order, and are sent
// before any later acknowledgement. With now the caller may write to the socket.
func (l *Link) SendExpress(t FrameType, payload []byte, now bool) {
	l.mu.Lock()
	if len(payload) > fragmentSize {
		l.ordered.force(AppendFrame(nil, t, payload))
	} else {
		l.express = AppendFrame(l.express, t, payload)
	}
	l.mu.Unlock()
	written := now && len(payload) <= fragmentSize && l.tryExpress()
	if !written {
		l.Wake()
	}
}

// tryExpress writes the express frames if the write loop is idle.
func (l *Link) tryExpress() bool {
	b := &l.bypass
	b.mu.Lock()
	defer b.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.out == nil || len(l.queue.frames) > 0 {
		return false
	}
	l.m.counters.bytesOut.Add(int64(len(l.express)))
	whole := len(l.express) == 0 || b.out.TryWrite(l.express)
	l.express = reuse(l.express)
	if !whole {
		b.out = nil // the write loop sends the rest
	}
	return whole
}

// ExpressIdle reports whether the small express frames have left their queue.
func (l *Link) ExpressIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.express) == 0
}

// Silence returns for how long a read of the connection has been waiting.
func (l *Link) Silence() time.Duration {
	since := l.in.waiting.Load()
	if since == 0 {
		return 0
	}
	return time.Since(l.in.opened) - time.Duration(since)
}

// SendUrgent is SendOrdered for the urgent lane.
func (l *Link) SendUrgent(frames [][]byte) {
	l.mu.Lock()
	for _, f := range frames {
		l.queue.force(f)
	}
	l.mu.Unlock()
	l.Wake()
}

// SendBulk passes a frame to the ordered lane, and waits until that has taken the previous one.
func (l *Link) SendBulk(ctx context.Context, frame []byte) error {
	select {
	case l.bulk <- frame:
		l.Wake()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
