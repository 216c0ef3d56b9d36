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

// pushQueue are what a client is sent without a request: messages and invalidations. Adding one
// does not block; a client that does not read them is disconnected at its limit.
//
// Only the holder of the client's lock writes to the connection. During a turn that is the goroutine that answers, which
// sends the pushes together with its last replies. A goroutine of the pushes is woken only between turns.
type pushQueue struct {
	c    *client
	wake chan struct{}
	done chan struct{} // closed when the writer has ended; nil: it was never started

	mu           sync.Mutex // guards the fields below; only the budget's lock is taken under it
	earlier      [][]byte   // full buffers of queue; one large buffer would be copied whenever it grows
	size, held   int        // the lengths and the capacities of those
	largest      int        // of the messages in those and in queue
	queue        wire.Writer
	lastSentSize int // the length of the last queue that was sent, up to outputChunk
	ended        bool
	inTurn       bool // the goroutine that answers will look at the queue

	overSince int64 // for the housekeeper: the second from which the soft limit is exceeded, or 0
}

func (p *pushQueue) init(c *client) { p.c, p.wake = c, make(chan struct{}, 1) }

// setProtocol sets RESP2 or RESP3 for all that is added from now on.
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

// addMessage is add for a message with a text of some size.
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
		p.queue.B = slices.Grow(p.queue.B, size+1<<10) // with the channel, so that it is copied once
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

// setInTurn is called under the client's lock, and returns the previous state.
func (p *pushQueue) setInTurn(inTurn bool) (was bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, p.inTurn = p.inTurn, inTurn
	p.wakeLocked()
	return was
}

// appendTo moves a short queue to the end of the replies. A client with a cache thus gets the invalidation of its
// own write in the same packet as the reply, and cannot read the old value in between.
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

// retireLocked empties queue into earlier. A backlog of long messages is copied into chunks, which fit between the
// values in a full heap; a buffer for each would make it grow. Copying a very long one would hold up the publisher.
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

// write sends what is queued while no request is being answered.
func (p *pushQueue) write(done chan struct{}) {
	defer close(done)
	for range p.wake {
		p.c.output.drain() // what is added meanwhile counts towards the limit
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

// takeLocked empties the queue.
func (p *pushQueue) takeLocked() (earlier [][]byte, last []byte) {
	earlier, last = p.earlier, p.queue.B
	p.lastSentSize = min(p.size+len(last), outputChunk)
	p.earlier, p.queue.B = nil, nil
	p.size, p.held, p.largest = 0, 0, 0
	p.c.memory.charge(pushBuffer, 0)
	return earlier, last
}

func (p *pushQueue) send() bool {
	p.mu.Lock()
	ended, empty := p.ended, len(p.queue.B) == 0 // earlier is empty then too
	p.mu.Unlock()
	if empty {
		return !ended
	}
	p.c.awaitOutputRoom() // before the buffers are taken, so that they stay charged meanwhile
	p.mu.Lock()
	earlier, last := p.takeLocked()
	p.mu.Unlock()
	for _, b := range earlier {
		p.c.write(b, true) // the last write fails too
	}
	handsOver := len(last) >= outputChunk // the output copies what it keeps of a shorter one
	sent := p.c.write(last, handsOver)
	if !handsOver {
		borrow.Return(last)
	}
	return sent && !ended
}

// close ends the writer and waits for it. The connection is closed by then.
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

func (p *pushQueue) limitLocked() int {
	s := p.c.server
	hard := int(min(cmp.Or(s.outputLimits.Load().PubSub.Hard, math.MaxInt), math.MaxInt))
	return min(hard-p.largest, s.limits.Load().pushes) + p.largest
}

// exceedsOutputLimit applies client-output-buffer-limit to all that a client has not read. It is called once a second.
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
