// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync"
	"time"

	"lateral/internal/db/cmdlock"
)

// flushLog writes the changes to the files, and only then sends them. So the primary's files have all that a
// client has seen on any host.
func (l *Lead) flushLog() { l.flushLogBy(Files.WriteOut) }

// flushInLoop is flushLog for a loop that another goroutine can resume; see Order.WorkInLoop. While a disk or a
// command keeps an earlier goroutine, it calls otherwise.
func (l *Lead) flushInLoop(resume, otherwise func()) (relieved bool) {
	if !l.core.leading.Load() || l.core.host.Files == nil {
		l.flushLog()
		return false
	}
	s := l.core.watchdog.Begin(resume)
	if s == nil {
		otherwise()
		return false
	}
	l.flushLogBy(Files.WriteOutHere)
	return l.core.watchdog.End(s)
}

func (l *Lead) flushLogBy(writeOut func(Files)) {
	if !l.core.leading.Load() {
		return
	}
	epoch, commits, end := l.core.View().Epoch(), l.lastCommit.Load(), l.core.logEnd()
	if l.core.host.Files != nil {
		l.markFiles()
		writeOut(l.core.host.Files)
	}
	var then callbacks
	l.core.mu.Lock()
	defer l.core.unlock(&then)
	if epoch != l.core.View().Epoch() {
		return
	}
	l.syncs.flushed, l.syncs.writtenCommit = max(l.syncs.flushed, end), max(l.syncs.writtenCommit, commits)
	l.syncs.begin()
	l.advanceLocked(&then)
	l.expectAcks()
}

// expectAcks starts the probes for the followers that lack a part of the log. The only follower answers its own writes
// and probes for them, so its acknowledgement matters only once a client of this host waits, or once its own probes
// have begun to back off.
func (l *Lead) expectAcks() {
	awaited := len(l.replicas) > 1 || len(l.commits)+len(l.reads.waiting) > 0
	for _, f := range l.replicas {
		if f.feed != nil && max(f.acked, f.expected) < l.syncs.flushed && (awaited || f.member.probing.asked) {
			f.expected, f.member.probing.asked = l.syncs.flushed, false
			l.probes.expect(f.member)
		}
	}
}

func (l *Lead) markFiles() {
	quiet := l.core.commandLock.Try(cmdlock.Exclusive)
	l.core.marker.mark(l.core.log, quiet)
	if quiet {
		l.core.commandLock.Unlock()
	}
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
