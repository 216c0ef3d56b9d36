// SPDX-License-Identifier: Apache-2.0

package order

import (
	"sync"
	"time"

	"lateral/internal/db/gate"
)

// flushLog writes the changes to the files, and only then sends them. So the primary's files have all that a
// client has seen on any host.
func (l *Lead) flushLog() {
	if !l.core.leading.Load() {
		return
	}
	epoch, commits, end := l.core.View().Epoch(), l.lastCommit.Load(), l.core.logEnd()
	if l.core.host.Files != nil {
		l.writeOut()
	}
	var then callbacks
	l.core.mu.Lock()
	defer l.core.unlock(&then)
	if epoch != l.core.View().Epoch() {
		return
	}
	for _, f := range l.followers {
		if f.feed != nil && end > l.syncs.flushed {
			f.member.link.Wake()
			l.probes.expect(f.member)
		}
	}
	l.syncs.flushed, l.syncs.writtenCommit = max(l.syncs.flushed, end), max(l.syncs.writtenCommit, commits)
	l.syncs.begin()
	l.advanceLocked(&then)
}

func (l *Lead) writeOut() {
	quiet := l.core.gate.Try(gate.Exclusive)
	l.core.marker.mark(l.core.log, quiet)
	if quiet {
		l.core.gate.Unlock()
	}
	l.core.host.Files.WriteOut()
}

// A flusher calls flushLog for the goroutine that sends heartbeats, which must not wait until the files have a
// long write.
type flusher struct {
	lead  *Lead
	tasks *sync.WaitGroup
	done  chan struct{} // of a call that has taken too long, or nil; has room for one
}

func (f *flusher) flush() {
	if f.lead.core.host.Files == nil || !f.lead.core.leading.Load() { // only this goroutine makes it lead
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
	case <-time.After(f.lead.core.config.Silence / 4):
		f.done = done
	}
}
