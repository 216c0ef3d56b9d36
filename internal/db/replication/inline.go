// SPDX-License-Identifier: Apache-2.0

package replication

// Waking a thread costs more than a SET. So a loop that has read a request or a record does the rest itself before it
// reads on: it runs the request, writes the files, and sends the log, the reply or the acknowledgement.
//
// A long command or a stalled disk may keep that goroutine, while heartbeats and other clients need the loop. The
// watchdog then gives the loop to a new goroutine; see package watchdog. It does so at once for a long script, and
// otherwise within half the interval of heartbeats.

// WorkInLoop follows Receive and ReceiveLog, when no further message is at hand. more says that one is arriving. If
// the result is true, another goroutine has called resume, and the caller must leave the loop to it.
func (o *Replicator) WorkInLoop(more bool, resume func()) (relieved bool) {
	runs := o.queue.pending()
	if runs && (more || o.queue.executorAwake.Load()) { // a burst is decoded by the loop while the executor's goroutine runs it
		o.queue.wake()
		runs = false
	}
	unwritten := o.Following.lastUnwritten()
	if !runs && unwritten == nil {
		return false
	}
	shift := o.watchdog.Begin(resume)
	if shift == nil {
		o.delegate()
		return false
	}
	if runs {
		o.Executor.tryGroup()
	}
	if unwritten != nil {
		o.host.Files.WriteOutHere()
		o.Following.noteWritten(unwritten)
	}
	return o.watchdog.End(shift)
}

// FlushInLoop is Calls.Flush for an event loop. Its argument and result are those of WorkInLoop.
func (o *Replicator) FlushInLoop(resume func()) (relieved bool) {
	o.Calls.sendSubmitted()
	return o.Lead.flushInLoop(resume, o.queue.wake) // the executor flushes even without a job
}

// delegate leaves the work of the loops to goroutines that give up on a stalled disk.
func (o *Replicator) delegate() {
	o.queue.wake()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Following.awaitFiles()
}
