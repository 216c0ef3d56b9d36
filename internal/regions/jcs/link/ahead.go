// SPDX-License-Identifier: Apache-2.0

package link

import (
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

// A JCS 3 or 4 node waits a second for a write to complete, and then abandons the connection
// for good, with everything it had still to send. Decoding and applying a message takes ten
// times as long as reading it, so on a machine short of CPU time the node must not have to
// wait for that: its bytes are read ahead.
const (
	aheadLeast = 64 << 10 // per connection, whatever the others use
	aheadMost  = 64 << 20 // per connection
	aheadAll   = 64 << 20 // for all connections of an endpoint, in addition to aheadLeast of each

	pieceLeast = 4 << 10 // what an idle connection keeps allocated
	pieceMost  = 256 << 10
)

// ahead reads a connection ahead of the goroutine that decodes its messages.
type ahead struct {
	in   io.Reader
	used *atomic.Int64 // used by all connections
	more chan struct{} // signals new data, or the end
	room chan struct{} // signals that data was taken
	gone chan struct{} // closed when the reader has stopped

	mu    sync.Mutex // guards what follows
	queue []*piece   // received and not taken, in order
	held  int        // the sum of their capacities
	spare *piece
	err   error // returned after the queue is empty
}

// A piece is a buffer of received bytes; those from at on have not been taken yet.
type piece struct {
	b  []byte
	at int
}

// readAhead starts reading. stop ends it, after in has been closed.
func readAhead(in io.Reader, used *atomic.Int64) (a *ahead, stop func()) {
	a = &ahead{in: in, used: used, more: make(chan struct{}, 1), room: make(chan struct{}, 1), gone: make(chan struct{})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run()
	}()
	return a, func() {
		close(a.gone)
		<-done
		used.Add(-int64(a.held))
	}
}

// run reads until in ends. The size of the last read determines that of the next buffer.
func (a *ahead) run() {
	p := a.piece(pieceLeast)
	for a.wait() {
		n, err := a.in.Read(p.b[:cap(p.b)])
		p.b = p.b[:n]
		if a.add(p, err) {
			p = a.piece(min(max(2*n, pieceLeast), pieceMost))
		}
		if err != nil {
			return
		}
	}
}

// piece returns an empty buffer.
func (a *ahead) piece(size int) *piece {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.spare; p != nil && cap(p.b) >= size && cap(p.b) <= 4*size {
		a.spare = nil
		return p
	}
	a.spare = nil
	return &piece{b: make([]byte, 0, size)}
}

// wait returns true when there is room for another piece, or false when the reader has
// stopped.
func (a *ahead) wait() bool {
	for {
		a.mu.Lock()
		held := a.held
		a.mu.Unlock()
		if held < aheadLeast || held < aheadMost && a.used.Load() < aheadAll {
			return true
		}
		select {
		case <-a.room:
		case <-a.gone:
			return false
		}
	}
}

// add queues what was read, and reports whether the piece itself was queued.
func (a *ahead) add(p *piece, err error) (kept bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.queue); n > 0 && cap(a.queue[n-1].b)-len(a.queue[n-1].b) >= len(p.b) {
		a.queue[n-1].b = append(a.queue[n-1].b, p.b...)
	} else if len(p.b) > 0 {
		a.queue = append(a.queue, p)
		a.held += cap(p.b)
		a.used.Add(int64(cap(p.b)))
		kept = true
	}
	if err != nil {
		a.err = err
	}
	sleep.Wake(a.more)
	return kept
}

// read returns received bytes, and waits for them until the given time, or without a limit if
// that is zero. It is called by one goroutine.
func (a *ahead) read(b []byte, until time.Time) (int, error) {
	var late <-chan time.Time
	for {
		if n, err := a.take(b); n > 0 || err != nil {
			return n, err
		}
		if late == nil && !until.IsZero() {
			t := time.NewTimer(time.Until(until))
			defer t.Stop()
			late = t.C
		}
		select {
		case <-a.more:
		case <-late:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (a *ahead) take(b []byte) (n int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n < len(b) && len(a.queue) > 0 {
		p := a.queue[0]
		k := copy(b[n:], p.b[p.at:])
		n += k
		if p.at += k; p.at == len(p.b) {
			a.queue[0] = nil
			a.queue = a.queue[1:]
			a.held -= cap(p.b)
			a.used.Add(-int64(cap(p.b)))
			p.b, p.at = p.b[:0], 0
			a.spare = p
		}
	}
	if n > 0 {
		sleep.Wake(a.room)
		return n, nil
	}
	return 0, a.err
}
