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
	minReadAhead      = 64 << 10 // per connection, whatever the others use
	maxReadAhead      = 64 << 20 // per connection
	maxTotalReadAhead = 64 << 20 // for all connections of an endpoint, in addition to minReadAhead of each

	minChunkSize = 4 << 10 // what an idle connection keeps allocated
	maxChunkSize = 256 << 10
)

// readAheadBuffer reads a connection ahead of the goroutine that decodes its messages.
type readAheadBuffer struct {
	in         io.Reader
	used       *atomic.Int64 // used by all connections
	dataReady  chan struct{} // signals new data, or the end
	spaceFreed chan struct{} // signals that data was taken
	stopped    chan struct{} // closed when the reader has stopped

	mu          sync.Mutex   // guards what follows
	queue       []*readChunk // received and not taken, in order
	queuedBytes int          // the sum of their capacities
	spare       *readChunk
	err         error // returned after the queue is empty
}

// A readChunk is a buffer of received bytes; those from at on have not been taken yet.
type readChunk struct {
	b  []byte
	at int
}

// readAhead starts reading. stop ends it, after in has been closed.
func readAhead(in io.Reader, used *atomic.Int64) (a *readAheadBuffer, stop func()) {
	a = &readAheadBuffer{in: in, used: used, dataReady: make(chan struct{}, 1), spaceFreed: make(chan struct{}, 1), stopped: make(chan struct{})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run()
	}()
	return a, func() {
		close(a.stopped)
		<-done
		used.Add(-int64(a.queuedBytes))
	}
}

// run reads until in ends. The size of the last read determines that of the next buffer.
func (a *readAheadBuffer) run() {
	p := a.newChunk(minChunkSize)
	for a.waitForSpace() {
		n, err := a.in.Read(p.b[:cap(p.b)])
		p.b = p.b[:n]
		if a.add(p, err) {
			p = a.newChunk(min(max(2*n, minChunkSize), maxChunkSize))
		}
		if err != nil {
			return
		}
	}
}

// newChunk returns an empty buffer.
func (a *readAheadBuffer) newChunk(size int) *readChunk {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.spare; p != nil && cap(p.b) >= size && cap(p.b) <= 4*size {
		a.spare = nil
		return p
	}
	a.spare = nil
	return &readChunk{b: make([]byte, 0, size)}
}

// waitForSpace returns true when there is room for another piece, or false when the reader has
// stopped.
func (a *readAheadBuffer) waitForSpace() bool {
	for {
		a.mu.Lock()
		held := a.queuedBytes
		a.mu.Unlock()
		if held < minReadAhead || held < maxReadAhead && a.used.Load() < maxTotalReadAhead {
			return true
		}
		select {
		case <-a.spaceFreed:
		case <-a.stopped:
			return false
		}
	}
}

// add queues what was read, and reports whether the piece itself was queued.
func (a *readAheadBuffer) add(p *readChunk, err error) (kept bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.queue); n > 0 && cap(a.queue[n-1].b)-len(a.queue[n-1].b) >= len(p.b) {
		a.queue[n-1].b = append(a.queue[n-1].b, p.b...)
	} else if len(p.b) > 0 {
		a.queue = append(a.queue, p)
		a.queuedBytes += cap(p.b)
		a.used.Add(int64(cap(p.b)))
		kept = true
	}
	if err != nil {
		a.err = err
	}
	sleep.Wake(a.dataReady)
	return kept
}

// read returns received bytes, and waits for them until the given time, or without a limit if
// that is zero. It is called by one goroutine.
func (a *readAheadBuffer) read(b []byte, until time.Time) (int, error) {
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
		case <-a.dataReady:
		case <-late:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (a *readAheadBuffer) take(b []byte) (n int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n < len(b) && len(a.queue) > 0 {
		p := a.queue[0]
		k := copy(b[n:], p.b[p.at:])
		n += k
		if p.at += k; p.at == len(p.b) {
			a.queue[0] = nil
			a.queue = a.queue[1:]
			a.queuedBytes -= cap(p.b)
			a.used.Add(-int64(cap(p.b)))
			p.b, p.at = p.b[:0], 0
			a.spare = p
		}
	}
	if n > 0 {
		sleep.Wake(a.spaceFreed)
		return n, nil
	}
	return 0, a.err
}
