// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/wire"
)

// outputQueue holds the answers that a client's socket has not accepted yet. Most client libraries
// send a whole pipeline before they read the first answer, so a server that stopped reading
// while it writes would deadlock with them. Redis keeps such answers as well
// (client-output-buffer-limit).
//
// What the socket accepts at once is written by the caller; a goroutine runs only while
// something is left over.
type outputQueue struct {
	c      *client
	direct func(b []byte) (n int, err error) // writes without blocking; nil: writes to this connection always block

	progressed atomic.Int64 // Server.uptimeSeconds in which the client last read some of it; 0: nothing is pending
	stalled    atomic.Bool  // no requests are read until the client has read more

	mu      sync.Mutex // guards the fields below; only the budget's lock is taken under it
	changed sync.Cond  // size, running or err
	queue   []outputSegment
	held    int  // memory of the queue and of the current write
	size    int  // bytes in the queue and in the current write
	running bool // a goroutine writes the queue
	err     error

	unlimited bool   // the client is about to be parked, and must not wait for room
	taken     bool   // see takeUnsent
	unsent    []byte // its result
}

// A outputSegment is pending output, at the end of a buffer that may be larger, or else the rest of a long reply.
type outputSegment struct {
	b      []byte
	buffer []byte
	rest   *wire.Rest
}

const (
	// outputChunk is the size of the buffers in which small answers are kept.
	outputChunk = 64 << 10
	// maxWriteSize is how much is written at a time, to distinguish a client that reads slowly
	// from one that does not read at all.
	maxWriteSize = 256 << 10
	// outputTotal times Config.OutputLimit may be pending for all clients together. Beyond it
	// only clients with less than outputShare pending are served.
	outputTotal = 4
	outputShare = 1 << 20
	// stallTime is for how many seconds a client whose output is full may read nothing. No
	// more of its requests are read then, so if it sends all before it reads, both sides would
	// wait for ever.
	stallTime = 5
)

func (o *outputQueue) init(c *client) {
	o.c = c
	o.direct = rawsock.WriteNow(c.conn)
	o.changed.L = &o.mu
}

// add writes b, or queues what the socket does not accept at once. With own the buffer belongs
// to the output from now on.
func (o *outputQueue) add(b []byte, own bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil || len(b) == 0 {
		return o.err
	}
	buffer := b
	if o.direct != nil && !o.running {
		n, err := o.direct(b)
		o.err = err
		if n == len(b) || err != nil {
			return err
		}
		b = b[n:]
	}
	o.keepLocked(outputSegment{b: b, buffer: buffer}, own)
	o.startLocked()
	return nil
}

// addRest queues the rest of a reply, which takes no memory of the client's.
func (o *outputQueue) addRest(rest wire.Rest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.countLocked(rest.Size)
	o.queue = append(o.queue, outputSegment{rest: &rest})
	o.startLocked()
}

func (o *outputQueue) countLocked(bytes int) {
	o.size += bytes
	o.c.server.unread.Add(int64(bytes))
}

func (o *outputQueue) startLocked() {
	if !o.running {
		o.running = true
		o.noteProgress()
		go o.run()
	}
}

func (o *outputQueue) noteProgress() { o.progressed.Store(max(o.c.server.uptimeSeconds.Load(), 1)) }

func (o *outputQueue) keepLocked(rest outputSegment, own bool) {
	b := rest.b
	o.countLocked(len(b))
	if last := len(o.queue) - 1; last >= 0 && len(o.queue[last].b)+len(b) <= cap(o.queue[last].b) {
		o.queue[last].b = append(o.queue[last].b, b...)
		return
	}
	if !own || len(b) < outputChunk {
		room := max(len(b), min(o.size, outputChunk)) // the first buffer is small: most answers are written at once
		buffer := append(make([]byte, 0, room), b...)
		rest = outputSegment{b: buffer, buffer: buffer}
	}
	o.queue = append(o.queue, rest)
	o.holdLocked(cap(rest.buffer))
}

func (o *outputQueue) holdLocked(more int) {
	o.held += more
	o.c.memory.charge(outputBuffer, o.held)
}

// run writes the queue until it is empty or the connection ends.
func (o *outputQueue) run() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		next := o.queue[0]
		o.queue[0] = outputSegment{}
		o.queue = o.queue[1:]
		if next.rest != nil {
			o.sendRestLocked(next.rest)
			continue
		}
		o.sendLocked(next.b)
		o.holdLocked(-cap(next.buffer))
	}
	o.c.memory.endOverdraft()
	o.queue, o.running = nil, false
	o.progressed.Store(0)
	o.changed.Broadcast()
	if o.err != nil && o.err != errTaken {
		o.c.conn.Close() // wakes the goroutine that reads
	}
}

// sendLocked writes bytes that are counted, without the lock. After an error it drops them, or keeps them for takeUnsent.
func (o *outputQueue) sendLocked(b []byte) {
	for len(b) > 0 && o.err == nil {
		o.mu.Unlock()
		n, err := o.c.conn.Write(b[:min(len(b), maxWriteSize)])
		o.noteProgress()
		o.mu.Lock()
		if o.taken && errors.Is(err, os.ErrDeadlineExceeded) {
			err = errTaken
		}
		b, o.err = b[max(n, 0):], cmp.Or(o.err, err)
		o.countLocked(-max(n, 0))
		o.changed.Broadcast()
	}
	if o.err == errTaken {
		o.unsent = append(o.unsent, b...)
	}
	o.countLocked(-len(b))
}

// sendRestLocked makes the parts without the lock. Each takes the place of a piece of the estimate that is counted.
func (o *outputQueue) sendRestLocked(rest *wire.Rest) {
	estimate := rest.Size
	o.mu.Unlock()
	rest.Send(func(part []byte) (more bool) {
		o.mu.Lock()
		defer o.mu.Unlock()
		covered := min(estimate, len(part))
		estimate -= covered
		o.countLocked(len(part) - covered)
		o.c.server.counts.out.Add(int64(len(part)))
		o.sendLocked(part)
		return o.err == nil || o.err == errTaken
	})
	o.mu.Lock()
	o.countLocked(-estimate)
}

var errTaken = errors.New("the next process writes the output")

// takeUnsent ends the writing, and returns what the socket has not accepted. Nothing may be added afterwards.
func (o *outputQueue) takeUnsent() (unsent []byte, open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.taken = true
	if o.running {
		o.c.conn.SetWriteDeadline(longAgo) // if that fails, so does the write
	}
	for o.running {
		o.changed.Wait()
	}
	return o.unsent, o.err == nil || o.err == errTaken
}

// removeLimit ends the waits for room, of a client that carries out at most one more request.
func (o *outputQueue) removeLimit() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unlimited = true
	o.changed.Broadcast()
}

// fullLocked reports whether the client has to read before more requests are answered.
func (o *outputQueue) fullLocked() bool {
	if o.size == 0 || o.unlimited {
		return false
	}
	most := o.c.server.limits.Load().output
	if o.c.unauthenticatedSince.Load() != 0 { // not authenticated yet
		most = outputChunk
	}
	if o.size >= most {
		return true
	}
	if o.size >= outputChunk && !o.c.memory.mayHoldMore() {
		return true
	}
	return o.size >= outputShare && o.c.server.unread.Load() >= int64(outputTotal*o.c.server.config.OutputLimit)
}

func (o *outputQueue) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fullLocked()
}

// awaitRoom returns when there is room for more, or the connection has ended.
func (o *outputQueue) awaitRoom() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stalled.Store(true)
	defer o.stalled.Store(false)
	for o.running && o.err == nil && o.fullLocked() {
		o.changed.Wait()
	}
}

// pending is how many bytes are pending for the client.
func (o *outputQueue) pending() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.size
}

func (o *outputQueue) empty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.running
}

// drain returns when everything is written, or the connection has ended.
func (o *outputQueue) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.running {
		o.changed.Wait()
	}
}
