// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"errors"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
)

// A loop is a poller and the connections that it watches. One goroutine at a time runs it, and only
// that one uses the fields above mu.
type loop struct {
	group  *Group
	poller *poller

	writes      flushBatch // see Conn.Defer
	requests    flushBatch // see Conn.FlushAfterPoll
	rate        writeRate
	deadlineSet bool // the poller's wait ends when writes are due

	mu    sync.Mutex    // guards conns
	conns map[int]*Conn // by descriptor
}

// yieldEvery is the number of polls without a wait after which a loop yields the processor, so that
// other goroutines run, such as those that send writes to peers.
const yieldEvery = 16

// start has a new goroutine run the loop. If that is relieved, its successor takes its place in Group.running, so that
// Close waits for no stalled disk.
func (l *loop) start() {
	l.group.running.Add(1)
	go l.resume()
}

func (l *loop) resume() {
	relieved := l.run(l.resume)
	if !relieved {
		l.group.running.Done()
	}
}

// run serves the connections that are ready, until one of them or a flush keeps the goroutine, or the loop ends.
func (l *loop) run(resume func()) (relieved bool) {
	for {
		more, detached := l.serveReady()
		if detached {
			return false
		}
		relieved = l.requests.flushBetweenTurns(resume)
		if relieved {
			return true
		}
		if more {
			continue
		}
		l.flushWhenDue()
		if l.poller.busyPolls()%yieldEvery == yieldEvery-1 {
			runtime.Gosched()
		}
		err := l.poller.wait()
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			l.end()
			return false
		}
	}
}

// serveReady gives turns to what is left of the last poll, until a batch of requests is full. After Detach
// the loop is another goroutine's.
func (l *loop) serveReady() (more, detached bool) {
	for l.requests.count < maxBatchRequests {
		fd, ok := l.poller.next()
		if !ok {
			return false, false
		}
		c := l.conn(fd)
		if c == nil { // it has left since the poll
			continue
		}
		c.Handler.Turn()
		if c.detached {
			c.endDetachedTurn()
			return false, true
		}
	}
	return true, false
}

func (l *loop) conn(fd int) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conns[fd]
}

func (l *loop) add(c *Conn) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.poller.add(c.FD); err != nil {
		return false
	}
	c.loop = l
	l.conns[c.FD] = c
	return true
}

func (l *loop) remove(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c.FD)
	l.poller.remove(c.FD)
}

func (l *loop) end() {
	l.flush()
	l.group.refuseMore()
	l.mu.Lock()
	all := slices.Collect(maps.Values(l.conns))
	l.mu.Unlock()
	for _, c := range all {
		c.Dismiss()
	}
}
