// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"math/rand/v2"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
)

// A stopwatch times the requests that a client runs on this host, and records the measurements of all
// the client's requests for INFO, SLOWLOG and LATENCY. A forwarded request is measured by the host that
// runs it, and forward.Sender passes the result to Record.
type stopwatch struct {
	c         *client
	lap       command.Lap
	ended     bool              // end has been called for the current request
	noteError func(text string) // countOrDefer, stored to avoid an allocation per use

	// commitBegan is when the event loop began to wait for a commit, if awaitsCommit is set.
	commitBegan  time.Duration
	awaitsCommit bool
}

func (s *Server) uptime() time.Duration { return time.Since(s.host.Started) }

func (w *stopwatch) init(c *client) {
	w.c, w.noteError = c, w.countOrDefer
	c.out.Failed = w.noteError
	c.runner.Meter.Init(c.session, &c.server.stats.SlowLog.SlowThreshold)
	c.session.Stopwatch.OnWait = c.server.onWait
	if r := c.server.host.Replicator; r != nil {
		c.session.Stopwatch.Failovers = &r.Calls
	}
}

// countOrDefer counts an error reply. The error of a running request is counted when the request ends,
// because the request may still be abandoned and run again.
func (w *stopwatch) countOrDefer(text string) {
	if m := &w.c.runner.Meter; m.Active() {
		m.NoteError(text)
		return
	}
	w.c.counters.CountErrors(command.ErrorCount{Code: command.ErrorCode(text), Count: 1})
}

// begin is called before a request runs on this host. Either end or abandon must follow.
func (w *stopwatch) begin() { w.c.runner.Meter.Begin() }

// abandon drops the measurement of a run whose reply is not used, because the request will run again
// or be forwarded. A later call of end does nothing.
func (w *stopwatch) abandon() {
	w.c.runner.Meter.End()
	w.c.runner.Meter.Clear()
	w.settle()
}

// end records runs consecutive requests with the same command, whose replies begin at the given
// offset in client.out. args belongs to the last of them.
func (w *stopwatch) end(cmd *command.Command, args [][]byte, runs, from int) {
	c, m := w.c, &w.c.runner.Meter
	if !m.Active() {
		return
	}
	m.End()
	w.ended = true
	replySize, next := len(c.out.B)-from, c.batch.command(1)
	// This is the path of most pipelined requests. A lap is open only if SharesLap has allowed that for
	// the command, so just the size remains to be checked.
	continues := w.lap.Count > 0 && next == cmd && m.IsEmpty() && c.out.Rest.At == 0
	if continues && !command.IsLarge(args, replySize) {
		w.lap.Count += runs
		return
	}
	if !m.IsEmpty() {
		w.recordReport(&m.Report)
		m.Clear()
	}
	if c.out.Rest.At > from {
		w.endStreamed(cmd, args)
		return
	}
	w.lap.Add(cmd, runs, command.IsError(c.out.B, from))
	if !m.SharesLap(cmd, next, args, replySize) {
		w.lap.Close(w, c.session.Stopwatch.Lap(), args, replySize)
	}
}

// endStreamed arranges for a request to be recorded when its reply has been generated. That happens
// in the goroutine of the output queue, while the client may already be running other requests.
func (w *stopwatch) endStreamed(cmd *command.Command, args [][]byte) {
	c := w.c
	w.lap.Close(w, 0, nil, 0) // the small runs before a large one; see command.Lap.Close
	s := command.Sample{Command: cmd, Count: 1, Took: c.session.Stopwatch.Lap(), Summary: cmd.Summarize(args)}
	name := c.labels.name
	c.out.Rest.Generated = func(took time.Duration) {
		s.Took += took
		if !c.counters.Internal {
			c.server.stats.Record(&s, c, name)
		}
	}
}

// afterRequest is called after every request. If the request was refused, queued or forwarded, it stops
// the stopwatch, because that work does not belong to the next request.
func (w *stopwatch) afterRequest() {
	if !w.ended {
		w.settle()
	}
	w.ended = false
}

// settle records an open lap, and stops the stopwatch. It is called when no further request of the
// lap follows.
func (w *stopwatch) settle() {
	clock := &w.c.session.Stopwatch
	if w.lap.Command != nil {
		w.lap.Close(w, clock.Lap(), nil, 0)
	}
	clock.Reset()
}

func (w *stopwatch) pause()  { w.c.session.Stopwatch.Pause() }
func (w *stopwatch) resume() { w.c.session.Stopwatch.Resume() }

// beginCommitWait is called when the event loop takes over the wait for a commit.
func (w *stopwatch) beginCommitWait() { w.commitBegan, w.awaitsCommit = keyspace.Monotonic(), true }

func (w *stopwatch) endCommitWait(result error) {
	if w.awaitsCommit {
		w.awaitsCommit = false
		w.c.session.Stopwatch.ReportWait(commitWaitReason(result), keyspace.Monotonic()-w.commitBegan)
	}
}

func (w *stopwatch) recordReport(r *command.Report) {
	for _, e := range r.Errors {
		w.c.counters.CountErrors(e)
	}
	for i := range r.Nested {
		w.Record(&r.Nested[i])
	}
	for _, a := range r.Actions {
		w.c.admin.RecordAction(a)
	}
}

// Record implements command.Recorder.
func (w *stopwatch) Record(s *command.Sample) {
	w.c.counters.Record(s, w.c, w.c.labels.name)
}

// A waitSampler measures how long a client waits for a sample of its replies, for
// Config.ObserveWait. Unlike the stopwatch, it measures the whole wait, including the command lock,
// earlier requests of the pipeline, the primary and the commit.
type waitSampler struct {
	arrived time.Duration // when the current requests arrived, as a Server.uptime
	skip    int           // the number of requests to skip before the next sample
	blocked bool          // the current request blocked on purpose, like BLPOP, and is not sampled
	open    []waitSample  // the samples whose replies have not been sent yet
}

type waitSample struct {
	region  *keyspace.Region
	wrote   bool
	arrived time.Duration
}

// drawSkip returns how many requests to skip before the next sample. The number is geometrically
// distributed, so that short connections are sampled at the same rate as long ones.
func drawSkip(config *host.Host) int {
	return int(rand.ExpFloat64() / -math.Log1p(-1/float64(config.SampleRate)))
}

// ran records count requests with the same command that were executed or forwarded, and samples
// some of them.
func (w *waitSampler) ran(c *client, cmd *command.Command, args [][]byte, count int) {
	if c.server.host.ObserveWait == nil {
		return
	}
	if w.blocked {
		w.blocked, w.arrived = false, c.server.uptime()
		return
	}
	for w.skip -= count; w.skip < 0; w.skip += 1 + drawSkip(c.server.host) {
		if !cmd.Has(command.ReadOnly|command.Write|command.Executes) || c.session.InVacant() {
			continue
		}
		region := c.session.Database().Base
		if key := cmd.FirstKey(args); key != nil {
			region = c.session.Key(key).Region
		}
		w.open = append(w.open, waitSample{region, !cmd.Has(command.ReadOnly), w.arrived})
	}
}

// answered reports the open samples to Config.ObserveWait. It is called just before their replies
// are written.
func (w *waitSampler) answered(s *Server) {
	for _, sample := range w.open {
		s.host.ObserveWait(sample.region.Name(), sample.wrote, s.host.Started.Add(sample.arrived))
	}
	w.open = w.open[:0]
}
