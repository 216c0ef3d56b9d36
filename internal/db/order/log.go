// SPDX-License-Identifier: Apache-2.0

package order

import (
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/db/gate"
)

// Append adds a change of an ordered region to the log, which sends it at the next Flush. Only the primary
// logs, so other members drop the change.
func (o *Order) Append(c *cache.Change) {
	o.Changing()
	if o.writers.Load() > 0 {
		o.log.Append(c)
		return
	}
	term := o.Enter() // a change that the region makes by itself has none
	if term != nil {
		o.log.Append(c)
		o.Leave()
	}
}

// mark appends a mark: a removal without a version, which changes no region.
func (o *Order) mark(mark string) {
	c := cache.Change{Op: cache.Remove}
	c.Element.Value.Bytes = mark
	o.log.Append(&c)
}

// logEnd returns the position that the writes so far wait for.
func (o *Order) logEnd() uint64 {
	p, _ := o.log.Position()
	return p.Index
}

// flushLog writes the changes to the files, and only then sends them. So the primary's files have all that a
// client has seen on any host.
func (o *Order) flushLog() {
	if !o.leading.Load() {
		return
	}
	epoch, commits, end := o.View().Epoch(), o.lastCommit.Load(), o.logEnd()
	if o.host.Files != nil {
		o.writeOut()
	}
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	if epoch != o.View().Epoch() {
		return
	}
	for _, f := range o.followers {
		if f.feed != nil && end > o.flushed {
			f.member.link.Wake()
		}
	}
	o.flushed, o.writtenCommit = max(o.flushed, end), max(o.writtenCommit, commits)
	o.beginSync()
	o.advanceLocked(&then)
}

func (o *Order) writeOut() {
	quiet := o.gate.Try(gate.Exclusive)
	o.marker.mark(o.log, quiet)
	if quiet {
		o.gate.Unlock()
	}
	o.host.Files.WriteOut()
}

// A flusher calls flushLog for the goroutine that sends heartbeats, which must not wait until the files have a
// long write.
type flusher struct {
	order *Order
	tasks *sync.WaitGroup
	done  chan struct{} // of a call that has taken too long, or nil; has room for one
}

func (f *flusher) flush() {
	o := f.order
	if o.host.Files == nil || !o.leading.Load() { // only this goroutine makes it lead
		o.flushLog()
		return
	}
	if f.done != nil && len(f.done) == 0 {
		return
	}
	done := make(chan struct{}, 1)
	f.tasks.Go(func() {
		o.flushLog()
		done <- struct{}{}
	})
	select {
	case <-done:
		f.done = nil
	case <-time.After(o.config.Silence / 4):
		f.done = done
	}
}
