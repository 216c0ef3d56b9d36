// SPDX-License-Identifier: Apache-2.0

package pubsub

import (
	"slices"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/wire"
)

// chunkSize is the size of the buffers in which small pushes are collected.
const chunkSize = 64 << 10

// A Queue holds the data that a client is sent without a request: pub/sub messages and
// invalidations. Adding to it does not block. A client that does not read is disconnected when the
// queue reaches its limit.
//
// Only the holder of the client's lock writes to the connection. During a turn, that is the
// goroutine answering requests, which sends the pushes together with its last replies. The queue's
// own writer goroutine is woken only between turns.
type Queue struct {
	conn Conn
	wake chan struct{}
	done chan struct{} // closed when the writer goroutine exits; nil if it was never started

	mu sync.Mutex // guards the fields below; only the budget's lock is taken under it
	// earlier holds the filled buffers that precede queue. A single buffer would be copied whenever
	// it grew.
	earlier    [][]byte
	size, held int // the total length and total capacity of earlier
	largest    int // the size of the largest message in earlier and queue
	queue      wire.Writer
	// lastSentSize is how many bytes were last taken from the queue, up to chunkSize. It sizes
	// the next buffer.
	lastSentSize int
	ended        bool
	// inTurn is set while the client's requests are being answered. The queue is then sent with the
	// replies, so the writer goroutine need not be woken.
	inTurn bool
	// confirms is set if the replies of the current turn confirm a subscription, and killsAfterTurn if the
	// connection must be closed once they are sent.
	confirms, killsAfterTurn bool
}

// SetProtocol selects RESP2 or RESP3 for the pushes that are added later.
func (p *Queue) SetProtocol(resp3 bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.RESP3 = resp3
}

func (p *Queue) isRESP3() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.RESP3
}

// Add queues what f writes.
func (p *Queue) Add(f func(w *wire.Writer)) { p.addMessage(0, f) }

// addMessage queues what f writes. size is the length of the message's text, or 0 if unknown. The
// client is disconnected if the queue exceeds its limit.
func (p *Queue) addMessage(size int, f func(w *wire.Writer)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return
	}
	if len(p.queue.B) >= chunkSize {
		p.retireLocked()
	}
	if p.queue.B == nil {
		p.queue.B = borrow.Take(p.lastSentSize)
	}
	p.largest = max(p.largest, size)
	if size >= chunkSize {
		p.queue.B = slices.Grow(p.queue.B, size+1<<10) // leave space for the channel name, so that the text is copied only once
	}
	f(&p.queue)
	if !p.conn.AdmitPushes(p.size+len(p.queue.B), p.largest, p.held+cap(p.queue.B)) {
		p.ended = true
		p.takeLocked()
	}
	p.wakeLocked()
}

func (p *Queue) wakeLocked() {
	if p.inTurn || p.ended || len(p.queue.B) == 0 {
		return
	}
	if p.done == nil {
		p.wake, p.done = make(chan struct{}, 1), make(chan struct{})
		go p.write(p.wake, p.done)
	}
	sleep.Wake(p.wake)
}

// SetInTurn records whether the client's requests are being answered, and returns the previous
// state. The caller must hold the client's lock.
func (p *Queue) SetInTurn(inTurn bool) (was bool) {
	p.mu.Lock()
	was, p.inTurn, p.confirms = p.inTurn, inTurn, false
	kills := p.killsAfterTurn
	p.wakeLocked()
	p.mu.Unlock()
	if kills {
		p.conn.KillAfterOutput()
	}
	return was
}

// noteConfirmation records that the replies of the current turn confirm a subscription.
func (p *Queue) noteConfirmation() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirms = p.inTurn
}

// disconnect closes the connection of a client that may have missed messages. If the client is waiting for the
// confirmation of a subscription, it gets that reply first, but no further message. Client libraries recover
// from a closed subscription, but not all of them from a failed SUBSCRIBE.
func (p *Queue) disconnect() {
	p.mu.Lock()
	postpones := p.confirms
	if postpones {
		p.ended, p.killsAfterTurn = true, true
		p.takeLocked()
	}
	p.mu.Unlock()
	if !postpones {
		p.conn.Kill()
	}
}

// AppendTo appends the queued pushes to replies, if they are short. A caching client then gets the
// invalidation for its own write in the same packet as the reply, and cannot read the old value in
// between.
func (p *Queue) AppendTo(replies []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue.B) == 0 || p.size+len(p.queue.B) >= chunkSize {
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
func (p *Queue) retireLocked() {
	const longestCopy = 4 << 20
	keep := func(b []byte) { p.earlier, p.size, p.held = append(p.earlier, b), p.size+len(b), p.held+cap(b) }
	b := p.queue.B
	if len(b) < 2*chunkSize || len(b) > longestCopy {
		keep(b)
		p.queue.B = nil
		return
	}
	for piece := range slices.Chunk(b, chunkSize) {
		keep(slices.Clone(piece))
	}
	p.queue.B = b[:0]
}

// write is the writer goroutine. It sends the queue while no requests of the client are being
// answered.
func (p *Queue) write(wake, done chan struct{}) {
	defer close(done)
	for range wake {
		if open := p.conn.SendPushes(); !open {
			return
		}
	}
}

// Pending returns the number of queued bytes, and whether the queue still accepts pushes.
func (p *Queue) Pending() (bytes int, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.size + len(p.queue.B), !p.ended
}

// Take empties the queue, and returns its buffers. The last buffer may come from package borrow.
func (p *Queue) Take() (earlier [][]byte, last []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeLocked()
}

// takeLocked empties the queue, and returns its buffers.
func (p *Queue) takeLocked() (earlier [][]byte, last []byte) {
	earlier, last = p.earlier, p.queue.B
	p.lastSentSize = min(p.size+len(last), chunkSize)
	p.earlier, p.queue.B = nil, nil
	p.size, p.held, p.largest = 0, 0, 0
	p.conn.ReleasePushes()
	return earlier, last
}

// Close stops the writer goroutine and waits for it. The caller must ensure that the writer cannot
// block, normally by closing the connection.
func (p *Queue) Close() {
	p.mu.Lock()
	p.ended = true
	done := p.done
	p.mu.Unlock()
	if done != nil {
		sleep.Wake(p.wake)
		<-done
	}
}
