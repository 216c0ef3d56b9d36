// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/wire"
)

// An outputQueue holds the replies that a client's socket has not accepted yet. Most client
// libraries send a whole pipeline before they read the first reply, so a server that stopped
// reading while it writes would deadlock with them. Redis buffers replies for the same reason
// (client-output-buffer-limit).
//
// The caller writes whatever the socket accepts immediately. A writer goroutine runs only while
// something is left over.
type outputQueue struct {
	c      *client
	direct func(b []byte) (n int, err error) // writes without blocking; nil if the connection does not support that

	// progressed is the Server.uptimeSeconds at which the client last read some output, or 0 if
	// nothing is pending.
	progressed atomic.Int64
	stalled    atomic.Bool // no requests are read until the client has read more
	// overSince is the Server.uptimeSeconds since which the soft limit of client-output-buffer-limit has been
	// exceeded, or 0. Only the housekeeper uses it.
	overSince int64

	mu      sync.Mutex // guards the fields below; only the budget's lock is taken under it
	changed sync.Cond  // signals a change of size, running or err
	queue   []outputSegment
	// the capacity, in bytes, of the queued buffers and the buffer being written
	held    int
	size    int  // the unsent bytes in the queue and in the current write
	running bool // the writer goroutine is running
	err     error

	// unlimited is set at a restart. The client then need not wait for the queue to drain, because
	// the next process sends the rest.
	unlimited bool
	taken     bool   // takeUnsent has been called
	unsent    []byte // the bytes that takeUnsent returns
}

// An outputSegment is one entry of the output queue. It holds either the unsent bytes b, which are
// the tail of buffer, or the streamed remainder of a long reply.
type outputSegment struct {
	b      []byte
	buffer []byte
	rest   *wire.Rest
}

const (
	// outputChunk is the size of the buffers in which small replies are collected.
	outputChunk = 64 << 10
	// maxWriteSize limits a single write, so that a client that reads slowly can be told from a
	// client that does not read at all.
	maxWriteSize = 256 << 10
	// outputTotal limits the pending output of all clients together, as a multiple of
	// Config.OutputLimit. Beyond that total, only clients with less than outputShare bytes pending
	// are served.
	outputTotal = 4
	outputShare = 1 << 20
	// stallTime is how many seconds a client with a full output queue may go without reading before
	// it is closed. Its requests are not read in that state, so if it sends everything before it
	// reads, both sides would wait forever.
	stallTime = 5
)

func (o *outputQueue) init(c *client) {
	o.c = c
	o.direct = rawsock.WriteNow(c.conn)
	o.changed.L = &o.mu
}

// add writes b, and queues what the socket does not accept immediately. If own is true, the queue
// takes ownership of the buffer.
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

// addRest queues the streamed remainder of a long reply, which is not charged to the client's
// memory.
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

// keepLocked queues unsent bytes. It appends them to the last buffer if they fit, keeps a large
// buffer that it owns, and otherwise copies them.
func (o *outputQueue) keepLocked(rest outputSegment, own bool) {
	b := rest.b
	o.countLocked(len(b))
	if last := len(o.queue) - 1; last >= 0 && len(o.queue[last].b)+len(b) <= cap(o.queue[last].b) {
		o.queue[last].b = append(o.queue[last].b, b...)
		return
	}
	if !own || len(b) < outputChunk {
		// Size the buffer by what is pending, up to outputChunk. It starts small, because a backlog
		// is usually short.
		room := max(len(b), min(o.size, outputChunk))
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

// sendLocked writes b, which is already counted in o.size. It releases the lock during each write.
// After an error it drops the remaining bytes, or keeps them for takeUnsent.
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

// sendRestLocked generates and writes a streamed reply, releasing the lock while each part is
// generated. o.size contains an estimate of the reply's size, which is replaced by the real size
// part by part.
func (o *outputQueue) sendRestLocked(rest *wire.Rest) {
	estimate := rest.Size
	o.mu.Unlock()
	rest.Send(func(part []byte) (more bool) {
		o.mu.Lock()
		defer o.mu.Unlock()
		covered := min(estimate, len(part))
		estimate -= covered
		o.countLocked(len(part) - covered)
		o.c.counters.CountOutput(len(part))
		o.sendLocked(part)
		return o.err == nil || o.err == errTaken
	})
	o.mu.Lock()
	o.countLocked(-estimate)
}

var errTaken = errors.New("the next process writes the output")

// takeUnsent stops the writer, and returns the bytes that the socket has not accepted. Nothing may
// be added afterwards.
func (o *outputQueue) takeUnsent() (unsent []byte, open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.taken = true
	if o.running {
		// Interrupt the write. If setting the deadline fails, the write fails too.
		o.c.conn.SetWriteDeadline(longAgo)
	}
	for o.running {
		o.changed.Wait()
	}
	return o.unsent, o.err == nil || o.err == errTaken
}

// removeLimit stops awaitRoom from blocking. It is used at a restart, for a client that will
// execute at most one more request before the next process takes it over.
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
	if o.c.access.isAnonymous.Load() {
		most = outputChunk
	}
	if o.size >= most {
		return true
	}
	if o.size >= outputChunk && !o.c.memory.mayHoldMore() {
		return true
	}
	return o.size >= outputShare && o.c.server.unread.Load() >= int64(outputTotal*o.c.server.host.OutputLimit)
}

func (o *outputQueue) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fullLocked()
}

// awaitRoom waits until the queue is no longer full, or the connection has failed.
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

// drain waits until everything is written, or the connection has failed.
func (o *outputQueue) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.running {
		o.changed.Wait()
	}
}

// sendPushes moves the queued pushes to the client's output. It returns false if the connection has failed or the
// queue is closed. The caller must hold the client's lock.
func (c *client) sendPushes() (open bool) {
	size, open := c.pubsub.Pushes.Pending()
	if size == 0 {
		return open
	}
	// Wait before taking the buffers, so that they stay charged to the budget.
	c.awaitOutputRoom()
	earlier, last := c.pubsub.Pushes.Take()
	for _, b := range earlier {
		c.write(b, true) // if this write fails, the last write below fails too
	}
	// Hand over only a long buffer. The output queue would copy a shorter one anyway, so that one
	// can be reused.
	handsOver := len(last) >= outputChunk
	sent := c.write(last, handsOver)
	if !handsOver {
		borrow.Return(last)
	}
	return sent && open
}
