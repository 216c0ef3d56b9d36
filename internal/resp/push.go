// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"sync"

	"lateral/internal/resp/wire"
)

// pushes are what a client is sent without a request: messages and invalidations. Adding one
// does not block; a client that does not read them is disconnected when PushLimit bytes are
// pending.
type pushes struct {
	c    *client
	wake chan struct{}
	done chan struct{} // closed when the writer has ended; nil: it was never started

	mu         sync.Mutex // guards the fields below; only the budget's lock is taken under it
	earlier    [][]byte   // full buffers of queue; one large buffer would be copied whenever it grows
	size, held int        // the lengths and the capacities of those
	queue      wire.Writer
	ended      bool
}

func (p *pushes) init(c *client) { p.c, p.wake = c, make(chan struct{}, 1) }

// setProtocol sets RESP2 or RESP3 for all that is added from now on.
func (p *pushes) setProtocol(resp3 bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.RESP3 = resp3
}

func (p *pushes) isRESP3() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.RESP3
}

// add queues what f writes.
func (p *pushes) add(f func(w *wire.Writer)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended || p.c.memory.removed.Load() {
		return
	}
	if b := p.queue.B; len(b) >= outputChunk {
		p.earlier, p.queue.B = append(p.earlier, b), nil
		p.size += len(b)
		p.held += cap(b)
	}
	f(&p.queue)
	if limit := p.c.server.limits.Load().pushes; p.size+len(p.queue.B) > limit {
		p.ended = true
		p.takeLocked()
		p.c.server.counts.slow.Add(1)
		p.c.server.log.Info("RESP client closed: messages not read", "client", p.c.String(), "limit", limit)
		p.c.conn.Close()
	}
	p.c.memory.charge(pushBuffer, p.held+cap(p.queue.B))
	if p.done == nil {
		p.done = make(chan struct{})
		go p.write(p.done)
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// write sends what is queued while no request is being answered.
func (p *pushes) write(done chan struct{}) {
	defer close(done)
	for range p.wake {
		p.c.output.drain() // what is added meanwhile counts towards PushLimit
		p.c.mu.Lock()
		ok := p.send()
		p.c.mu.Unlock()
		if !ok {
			return
		}
	}
}

// discard drops what is queued.
func (p *pushes) discard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takeLocked()
}

// takeLocked empties the queue.
func (p *pushes) takeLocked() (earlier [][]byte, last []byte) {
	earlier, last = p.earlier, p.queue.B
	p.earlier, p.queue.B = nil, nil
	p.size, p.held = 0, 0
	p.c.memory.charge(pushBuffer, 0)
	return earlier, last
}

func (p *pushes) send() bool {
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
	sent := p.c.write(last, true)
	return sent && !ended
}

// close ends the writer and waits for it. The connection is closed by then.
func (p *pushes) close() {
	p.mu.Lock()
	p.ended = true
	done := p.done
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
	if done != nil {
		<-done
	}
}
