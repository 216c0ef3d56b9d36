// SPDX-License-Identifier: Apache-2.0

package service

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

const (
	// logQueueBytes bounds the total size of the lines that wait to be written.
	logQueueBytes = 1 << 20
	// logStall is how long flush waits if the reader of the log accepts no line at all.
	logStall = time.Second
	// logFlushTime bounds the total time that flush waits for a slow reader.
	logFlushTime = 5 * time.Second
)

// A logQueue is a writer that never blocks, so that a stalled reader of the log cannot stall the
// service. Each Write is one line. Lines that would exceed logQueueBytes are dropped and counted.
type logQueue struct {
	out     io.Writer
	dropped atomic.Uint64 // total lines dropped
	written chan struct{} // signaled after each line; has a buffer of one

	mu         sync.Mutex // guards the fields below
	lines      [][]byte
	size       int  // bytes in lines, plus the line being written
	running    bool // a goroutine is writing the lines
	unreported uint64
	report     func(dropped uint64) // logs that lines were dropped; may be nil
}

func newLogQueue(out io.Writer) *logQueue {
	return &logQueue{out: out, written: make(chan struct{}, 1)}
}

// onResume sets the function that is called when the reader has caught up after lines were dropped.
func (q *logQueue) onResume(report func(dropped uint64)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.report = report
}

func (q *logQueue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size > 0 && q.size+len(line) > logQueueBytes {
		q.dropLocked()
		return len(line), nil
	}
	q.lines = append(q.lines, bytes.Clone(line))
	q.size += len(line)
	if !q.running {
		q.running = true
		go q.run()
	}
	return len(line), nil
}

func (q *logQueue) dropLocked() {
	q.dropped.Add(1)
	q.unreported++
}

// run writes the queued lines, and returns when the queue is empty.
func (q *logQueue) run() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		line := q.lines[0]
		q.lines[0], q.lines = nil, q.lines[1:]
		q.mu.Unlock()
		_, err := q.out.Write(line)
		q.mu.Lock()
		q.size -= len(line)
		if err != nil {
			q.dropLocked()
		} else if q.size < logQueueBytes/2 {
			q.reportLocked()
		}
		sleep.Wake(q.written)
	}
	q.running = false
}

// reportLocked logs how many lines were dropped since the last report. It releases the lock during
// the call, because the report is itself written to the queue.
func (q *logQueue) reportLocked() {
	n, report := q.unreported, q.report
	if n == 0 || report == nil {
		return
	}
	q.unreported = 0
	q.mu.Unlock()
	defer q.mu.Lock()
	report(n)
}

func (q *logQueue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.running
}

// flush returns when all lines are written, or the reader has stalled.
func (q *logQueue) flush() {
	limit := time.After(logFlushTime)
	for !q.idle() {
		select {
		case <-q.written:
		case <-time.After(logStall):
			return
		case <-limit:
			return
		}
	}
}
