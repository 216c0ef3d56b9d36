// SPDX-License-Identifier: Apache-2.0

package order

import (
	"sync"
	"time"

	"lateral/internal/db/gate"
)

// flushLog writes the changes to the files, and only then sends them. So the primary's files have all that a
// client has seen on any host.
func (l *lead) flushLog() {
	if !l.leading.Load() {
		return
	}
	epoch, commits, end := l.View().Epoch(), l.lastCommit.Load(), l.logEnd()
	if l.host.Files != nil {
		l.writeOut()
	}
	var then callbacks
	l.mu.Lock()
	defer l.unlock(&then)
	if epoch != l.View().Epoch() {
		return
	}
	for _, f := range l.followers {
		if f.feed != nil && end > l.flushed {
			f.member.link.Wake()
			l.probes.expect(f.member)
		}
	}
	l.flushed, l.writtenCommit = max(l.flushed, end), max(l.writtenCommit, commits)
	l.syncs.begin()
	l.advanceLocked(&then)
}

func (l *lead) writeOut() {
	quiet := l.gate.Try(gate.Exclusive)
	l.marker.mark(l.log, quiet)
	if quiet {
		l.gate.Unlock()
	}
	l.host.Files.WriteOut()
}

// A flusher calls flushLog for the goroutine that sends heartbeats, which must not wait until the files have a
// long write.
type flusher struct {
	lead  *lead
	tasks *sync.WaitGroup
	done  chan struct{} // of a call that has taken too long, or nil; has room for one
}

func (f *flusher) flush() {
	if f.lead.host.Files == nil || !f.lead.leading.Load() { // only this goroutine makes it lead
		f.lead.flushLog()
		return
	}
	if f.done != nil && len(f.done) == 0 {
		return
	}
	done := make(chan struct{}, 1)
	f.tasks.Go(func() {
		f.lead.flushLog()
		done <- struct{}{}
	})
	select {
	case <-done:
		f.done = nil
	case <-time.After(f.lead.config.Silence / 4):
		f.done = done
	}
}
