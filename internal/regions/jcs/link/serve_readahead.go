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

// Limits on reading ahead, in bytes.
//
// If a write blocks for one second, a JCS 3 or 4 node abandons the connection for good, along with
// all its unsent changes. Decoding and applying a message takes ten times as long as reading it, so
// on a busy machine the socket buffer could fill up and block the sender. To prevent that, a
// separate goroutine reads the connection into a buffer.
const (
	// minReadAhead is what each connection may buffer, regardless of what other connections use.
	minReadAhead = 64 << 10
	maxReadAhead = 64 << 20 // per connection
	// maxTotalReadAhead limits all connections of an endpoint together. A connection that is below
	// minReadAhead may exceed it.
	maxTotalReadAhead = 64 << 20

	// minChunkSize is the size of the smallest read buffer, which an idle connection keeps
	// allocated.
	minChunkSize = 4 << 10
	// maxChunkSize is the size of the largest single read.
	maxChunkSize = 256 << 10
)

// A readAheadBuffer reads a connection in the background, and buffers the data for the goroutine
// that decodes the messages.
type readAheadBuffer struct {
	in         io.Reader
	used       *atomic.Int64 // bytes buffered by all connections of the endpoint
	dataReady  chan struct{} // signals new data or a read error
	spaceFreed chan struct{} // signals that the consumer has taken data
	stopped    chan struct{} // closed when the consumer stops

	mu          sync.Mutex   // guards what follows
	queue       []*readChunk // received data that the consumer has not taken yet, in order
	queuedBytes int          // total capacity of the chunks in queue
	spare       *readChunk
	err         error // returned after the queue is empty
}

// A readChunk is a buffer of received bytes. b[at:] has not been consumed yet.
type readChunk struct {
	b  []byte
	at int
}

// readAhead starts reading from in on a new goroutine. The caller must close in and then call stop,
// which waits for that goroutine.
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

// run reads until the connection fails or the consumer stops. It sizes each new chunk from the
// previous read, so that idle connections use little memory.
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

// newChunk returns an empty chunk with capacity for at least size bytes. It reuses the spare chunk
// if its size is suitable.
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

// waitForSpace blocks until the limits allow another chunk to be buffered. It returns false if the
// consumer stops first.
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

// add queues the data in p and records the read error, if any. Data that fits into the last queued
// chunk is copied there. kept reports whether p itself was queued, in which case the caller needs a
// new chunk.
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

// read copies buffered data into b. If there is none, it waits for data or for the given deadline;
// a zero time means no deadline. Only one goroutine may call read.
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
