// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/wire"
)

// A pushQueue holds the data that a client is sent without a request: pub/sub messages and
// invalidations. Adding to it does not block. A client that does not read is disconnected when the
// queue reaches its limit.
//
// Only the holder of the client's lock writes to the connection. During a turn, that is the
// goroutine answering requests, which sends the pushes together with its last replies. The queue's
// own writer goroutine is woken only between turns.
type pushQueue struct {
	c    *client
	wake chan struct{}
	done chan struct{} // closed when the writer goroutine exits; nil if it was never started

	mu sync.Mutex // guards the fields below; only the budget's lock is taken under it
	// earlier holds the filled buffers that precede queue. A single buffer would be copied whenever
	// it grew.
	earlier    [][]byte
	size, held int // the total length and total capacity of earlier
	largest    int // the size of the largest message in earlier and queue
	queue      wire.Writer
	// lastSentSize is how many bytes were last taken from the queue, up to outputChunk. It sizes
	// the next buffer.
	lastSentSize int
	ended        bool
	// inTurn is set while the client's requests are being answered. The queue is then sent with the
	// replies, so the writer goroutine need not be woken.
	inTurn bool

	// overSince is the Server.uptimeSeconds since which the soft limit of
	// client-output-buffer-limit has been exceeded, or 0.
	overSince int64
}

func (p *pushQueue) init(c *client) { p.c, p.wake = c, make(chan struct{}, 1) }

// setProtocol selects RESP2 or RESP3 for the pushes that are added later.
func (p *pushQueue) setProtocol(resp3 bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.RESP3 = resp3
}

func (p *pushQueue) isRESP3() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.RESP3
}

// add queues what f writes.
func (p *pushQueue) add(f func(w *wire.Writer)) { p.addMessage(0, f) }

// addMessage queues what f writes. size is the length of the message's text, or 0 if unknown. The
// client is disconnected if the queue exceeds its limit.
func (p *pushQueue) addMessage(size int, f func(w *wire.Writer)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended || p.c.memory.removed.Load() {
		return
	}
	if len(p.queue.B) >= outputChunk {
		p.retireLocked()
	}
	if p.queue.B == nil {
		p.queue.B = borrow.Take(p.lastSentSize)
	}
	p.largest = max(p.largest, size)
	if size >= outputChunk {
		p.queue.B = slices.Grow(p.queue.B, size+1<<10) // leave space for the channel name, so that the text is copied only once
	}
	f(&p.queue)
	if limit := p.limitLocked(); p.size+len(p.queue.B) > limit {
		p.ended = true
		p.takeLocked()
		p.c.server.counts.slow.Add(1)
		p.c.server.log.Info("RESP client closed: messages not read", "client", p.c.String(), "limit", limit)
		closeAtOnce(p.c.conn)
	}
	p.c.memory.charge(pushBuffer, p.held+cap(p.queue.B))
	p.wakeLocked()
}

func (p *pushQueue) wakeLocked() {
	if p.inTurn || p.ended || len(p.queue.B) == 0 {
		return
	}
	if p.done == nil {
		p.done = make(chan struct{})
		go p.write(p.done)
	}
	sleep.Wake(p.wake)
}

// setInTurn records whether the client's requests are being answered, and returns the previous
// state. The caller must hold the client's lock.
func (p *pushQueue) setInTurn(inTurn bool) (was bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, p.inTurn = p.inTurn, inTurn
	p.wakeLocked()
	return was
}

// appendTo appends the queued pushes to replies, if they are short. A caching client then gets the
// invalidation for its own write in the same packet as the reply, and cannot read the old value in
// between.
func (p *pushQueue) appendTo(replies []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue.B) == 0 || p.size+len(p.queue.B) >= outputChunk {
		return replies
	}
	_, queued := p.takeLocked()
	defer borrow.Return(queued)
	return append(replies, queued...)
}

// retireLocked moves the current buffer (p.queue) to the list of filled buffers (p.earlier). A long
// buffer is copied into chunks, which fit into the gaps of a full heap; keeping one large buffer
// per message would make the heap grow. A very long buffer is not copied, because that would delay
// the publisher.
func (p *pushQueue) retireLocked() {
	const longestCopy = 4 << 20
	keep := func(b []byte) { p.earlier, p.size, p.held = append(p.earlier, b), p.size+len(b), p.held+cap(b) }
	b := p.queue.B
	if len(b) < 2*outputChunk || len(b) > longestCopy {
		keep(b)
		p.queue.B = nil
		return
	}
	for piece := range slices.Chunk(b, outputChunk) {
		keep(slices.Clone(piece))
	}
	p.queue.B = b[:0]
}

// write is the writer goroutine. It sends the queue while no requests of the client are being
// answered.
func (p *pushQueue) write(done chan struct{}) {
	defer close(done)
	for range p.wake {
		// Wait for the socket first, so that new pushes stay in the queue and count towards its
		// limit.
		p.c.output.drain()
		p.c.mu.Lock()
		ok := p.send()
		p.c.mu.Unlock()
		if !ok {
			return
		}
	}
}

// discard drops what is queued.
func (p *pushQueue) discard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takeLocked()
}

// takeLocked empties the queue, and returns its buffers.
func (p *pushQueue) takeLocked() (earlier [][]byte, last []byte) {
	earlier, last = p.earlier, p.queue.B
	p.lastSentSize = min(p.size+len(last), outputChunk)
	p.earlier, p.queue.B = nil, nil
	p.size, p.held, p.largest = 0, 0, 0
	p.c.memory.charge(pushBuffer, 0)
	return earlier, last
}

// send moves the queued pushes to the client's output. It returns false if the connection has
// failed or the queue is closed. The caller must hold the client's lock.
func (p *pushQueue) send() bool {
	p.mu.Lock()
	ended, empty := p.ended, len(p.queue.B) == 0 // p.earlier is empty whenever p.queue is
	p.mu.Unlock()
	if empty {
		return !ended
	}
	// Wait before taking the buffers, so that they stay charged to the budget.
	p.c.awaitOutputRoom()
	p.mu.Lock()
	earlier, last := p.takeLocked()
	p.mu.Unlock()
	for _, b := range earlier {
		p.c.write(b, true) // if this write fails, the last write below fails too
	}
	// Hand over only a long buffer. The output queue would copy a shorter one anyway, so that one
	// can be reused.
	handsOver := len(last) >= outputChunk
	sent := p.c.write(last, handsOver)
	if !handsOver {
		borrow.Return(last)
	}
	return sent && !ended
}

// close stops the writer goroutine and waits for it. The caller must ensure that the writer cannot
// block, normally by closing the connection.
func (p *pushQueue) close() {
	p.mu.Lock()
	p.ended = true
	done := p.done
	p.mu.Unlock()
	sleep.Wake(p.wake)
	if done != nil {
		<-done
	}
}

// limitLocked returns the bytes that the queue may hold. It is the lower of two limits: the hard
// pubsub limit of client-output-buffer-limit, and the limit derived from maxmemory, which does not
// count the largest message.
func (p *pushQueue) limitLocked() int {
	s := p.c.server
	hard := int(min(cmp.Or(s.outputLimits.Load().PubSub.Hard, math.MaxInt), math.MaxInt))
	return min(hard-p.largest, s.limits.Load().pushes) + p.largest
}

// exceedsOutputLimit reports whether a client's unread replies and pushes together exceed
// client-output-buffer-limit. It is called once a second, and tracks how long the soft limit has
// been exceeded.
func exceedsOutputLimit(c *client, now int64) bool {
	classes, p := c.server.outputLimits.Load(), &c.pushes
	limit := classes.Normal
	if c.subscribed.Load() {
		limit = classes.PubSub
	}
	unread := int64(c.output.pending())
	p.mu.Lock()
	defer p.mu.Unlock()
	unread += int64(p.size + len(p.queue.B))
	p.overSince = cmp.Or(p.overSince, now)
	if limit.Soft == 0 || unread < limit.Soft {
		p.overSince = 0
	}
	return (limit.Hard > 0 && unread >= limit.Hard) || (p.overSince != 0 && now-p.overSince > limit.Seconds)
}
