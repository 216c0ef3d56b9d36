// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"time"

	"lateral/internal/redis/command"
)

// A stopwatch measures the commands of one client, for INFO, SLOWLOG and LATENCY.
//
// Reading the clock costs a fifth of a pipelined GET, so it is read once for a lap. A lap is one
// request, or several that share their time equally: the repetitions of a fast command in a pipeline,
// or requests that another member answers together. Waits for other clients do not count.
type stopwatch struct {
	c     *client
	began time.Duration // of the lap, on the clock of Server.uptime
	runs  []commandRun  // the requests of the lap
	// remote says that the lap has requests which were sent to another member, and ends with their replies.
	remote    bool
	waitBegan time.Duration
}

// A commandRun is requests in a row that have the same command.
type commandRun struct {
	command *command.Command
	count   int64
	args    [][]byte // of the last one
}

// preciseBelow is the threshold of the slow log below which each request of this node is a lap.
// Above it, a full batch of fast commands is far from slow.
const preciseBelow = time.Millisecond

func (s *Server) uptime() time.Duration { return time.Since(s.started) }

// start begins a lap, unless one is under way.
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

// ran adds requests that have been carried out or forwarded. It ends the lap unless the next request,
// or the replies of another member, belong to it.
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

// answered ends a lap that has waited for another member, if that has answered.
func (w *stopwatch) answered() {
	if w.remote && !w.c.sender.Pending() {
		w.lap()
	}
}

// lap records the requests so far, and begins the next lap.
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

// report records a slow lap under one of its requests: the first that is not fast, or else the last.
// A transaction is reported by its commands.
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

// forwardsQueued is called before a transaction is sent to another member.
func (w *stopwatch) forwardsQueued(queued []command.Request) {
	for _, q := range queued {
		w.c.server.monitors.show(w.c, q.Command, q.Args)
		w.add(q.Command, q.Args, 1)
	}
}

// A transactionTimer measures the commands of a transaction that runs on this node.
type transactionTimer struct {
	c       *client
	current command.Request // zero before the first
	from    int             // where its reply begins
}

// next ends the current command, and begins q. After the last one q is zero.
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
