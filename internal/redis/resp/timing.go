// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"time"

	"lateral/internal/redis/command"
)

// A stopwatch measures the commands of one client, for INFO, SLOWLOG and LATENCY.
//
// Reading the clock costs a fifth of a pipelined GET, so the clock is read only once per lap. A lap
// is one request, or several requests that share the time equally: repetitions of a fast command in
// a pipeline, or requests that another host answers together. Time spent waiting for other clients
// is not counted.
type stopwatch struct {
	c     *client
	began time.Duration // the start of the current measurement (lap), as a Server.uptime
	runs  []commandRun  // the requests that the current measurement covers
	// remote is set if the current measurement includes requests sent to another host. It then ends
	// when their replies arrive.
	remote    bool
	waitBegan time.Duration
}

// A commandRun is a sequence of consecutive requests with the same command.
type commandRun struct {
	command *command.Command
	count   int64
	args    [][]byte // the arguments of the last request
}

// If the slow log's threshold is below preciseBelow, each local request is timed separately. With a
// higher threshold, even a full batch of fast commands stays far below it.
const preciseBelow = time.Millisecond

func (s *Server) uptime() time.Duration { return time.Since(s.started) }

// start begins timing, unless earlier requests are still being timed.
func (w *stopwatch) start() {
	if len(w.runs) == 0 {
		w.began = w.c.server.uptime()
		w.c.session.Waited = 0
	}
}

func (w *stopwatch) add(cmd *command.Command, args [][]byte, count int) {
	last := len(w.runs) - 1
	if last >= 0 && w.runs[last].command == cmd && cmd.Has(command.Fast|command.Stores) {
		w.runs[last].count += int64(count)
		w.runs[last].args = args
		return
	}
	w.runs = append(w.runs, commandRun{cmd, int64(count), args})
}

// ran records that count requests were executed or forwarded. It then reads the clock and records
// their time, unless the next request repeats the same fast command or replies from another host
// are outstanding.
func (w *stopwatch) ran(cmd *command.Command, args [][]byte, count int, next *command.Command) {
	w.add(cmd, args, count)
	if w.c.sender.Pending() {
		w.remote = true
		return
	}
	if next != cmd || !cmd.Has(command.Fast|command.Stores) || w.c.server.slowLog.precise() {
		w.lap()
	}
}

// answered records the time of forwarded requests, once their replies have arrived.
func (w *stopwatch) answered() {
	if w.remote && !w.c.sender.Pending() {
		w.lap()
	}
}

// lap divides the elapsed time equally among the requests since the last lap, records it, and
// starts timing anew.
func (w *stopwatch) lap() {
	if len(w.runs) == 0 {
		return
	}
	s := w.c.server
	now := s.uptime()
	took := max(now-w.began-w.c.session.Waited, 0)
	w.began = now
	w.c.session.Waited = 0
	var requests int64
	for i := range w.runs {
		requests += w.runs[i].count
	}
	each := took / time.Duration(requests)
	for i := range w.runs {
		r := &w.runs[i]
		w.c.counters.statsOf(&s.counts, r.command).observe(each, r.count)
	}
	if s.slowLog.wants(took) || s.latency.wants(took) {
		w.report(took)
	}
	clear(w.runs)
	w.runs = w.runs[:0]
	w.remote = false
}

// report logs requests that were timed together and were slow. It logs only one of them: the first
// that is not a fast command, or else the last. For a transaction it chooses among the queued
// commands, never EXEC itself.
func (w *stopwatch) report(took time.Duration) {
	var suspect *commandRun
	for i := range w.runs {
		if r := &w.runs[i]; !r.command.Has(command.Executes) {
			suspect = r
		}
		if suspect != nil && !suspect.command.Has(command.Fast|command.Stores) {
			break
		}
	}
	s := w.c.server
	if suspect != nil && s.slowLog.wants(took) {
		s.slowLog.add(w.c, suspect.command, suspect.args, took)
	}
	if suspect != nil && s.latency.wants(took) {
		s.latency.add(suspect.command, took)
	}
}

func (w *stopwatch) pause() { w.waitBegan = w.c.server.uptime() }

func (w *stopwatch) resume() { w.c.session.Waited += w.c.server.uptime() - w.waitBegan }

// forwardsQueued shows a transaction's commands to MONITOR, and adds them to the requests being
// timed. It is called before the transaction is sent to another host.
func (w *stopwatch) forwardsQueued(queued []command.Request) {
	for _, q := range queued {
		w.c.server.monitors.show(w.c, q.Command, q.Args)
		w.add(q.Command, q.Args, 1)
	}
}

// A transactionTimer times, counts and monitors the commands of a transaction that runs on this
// node.
type transactionTimer struct {
	c       *client
	current command.Request // zero before the first command
	from    int             // the offset of the current command's reply in client.out
}

// next finishes the current command and starts q. After the last command, call it with a zero q.
func (t *transactionTimer) next(q command.Request) {
	c := t.c
	if cmd := t.current.Command; cmd != nil {
		c.counters.noteReply(&c.server.counts, cmd, c.out.B, t.from)
		c.stopwatch.ran(cmd, t.current.Args, 1, q.Command)
	}
	t.current = q
	t.from = len(c.out.B)
	if q.Command != nil {
		c.server.monitors.show(c, q.Command, q.Args)
	}
}
