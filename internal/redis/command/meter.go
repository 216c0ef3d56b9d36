// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A SlowThreshold is the setting slowlog-log-slower-than. A nil threshold logs nothing.
type SlowThreshold struct {
	Micros atomic.Int64 // if negative, nothing is logged
}

// Wants reports whether a command that took this long belongs in the slow log.
func (t *SlowThreshold) Wants(took time.Duration) bool {
	if t == nil {
		return false
	}
	micros := t.Micros.Load()
	return micros >= 0 && took.Microseconds() >= micros
}

// Precise reports whether the threshold is below a millisecond. Even a small, fast command may then
// reach it, so each command must be timed separately.
func (t *SlowThreshold) Precise() bool { return t.Wants(time.Millisecond - time.Microsecond) }

// A Sample is the measurement of one or more runs of a command.
type Sample struct {
	Command  *Command
	Count    int           // the number of runs
	Took     time.Duration // their total time
	Failed   int           // how many of the runs returned an error
	Rejected int           // further requests that were refused before they ran

	// Nested means that the command was part of a transaction or was called by a script.
	Nested bool
	// Position is the command's position in its transaction, counted from 1, or 0.
	Position int
	// Untimed means that the host that ran the command has not reported a time.
	Untimed bool

	// The slow log needs either the request's arguments or their Summary. Only a sample of a single
	// run has them.
	Args    [][]byte
	Summary []string
}

// A Recorder receives samples. It must not retain them.
type Recorder interface{ Record(*Sample) }

// A Lap collects consecutive runs of one command that are timed together; see Meter.SharesLap.
type Lap struct{ Sample }

// Add adds runs to the lap. failed means that one of them returned an error.
func (l *Lap) Add(cmd *Command, runs int, failed bool) {
	l.Command = cmd
	l.Count += runs
	if failed {
		l.Failed++
	}
}

// Close records the lap's runs, and empties the lap. args and replySize describe the last run. If
// that run was large, it gets the whole time, because the small runs before it took microseconds.
func (l *Lap) Close(r Recorder, took time.Duration, args [][]byte, replySize int) {
	if l.Count > 1 && IsLarge(args, replySize) {
		l.Count--
		r.Record(&l.Sample)
		l.Position += l.Count * min(l.Position, 1)
		l.Count, l.Failed = 1, 0
	}
	if l.Count == 1 {
		l.Args = args
	}
	if l.Count > 0 {
		l.Took = took
		r.Record(&l.Sample)
	}
	*l = Lap{}
}

// IsLarge reports whether the size of a request or of its reply may make even a fast command slow.
func IsLarge(args [][]byte, replySize int) bool {
	const manyWords = 256
	return replySize >= wire.FlushSize || len(args) > manyWords || wire.Size(args) >= wire.FlushSize
}

// IsError reports whether the reply that begins at the given offset is an error.
func IsError(replies []byte, offset int) bool { return offset < len(replies) && replies[offset] == '-' }

// An ErrorCount is the number of errors with one code, such as WRONGTYPE.
type ErrorCount struct {
	Code  string
	Count int
}

// ErrorCode returns the code of an error reply: its first word, or ERR if there is no short first
// word.
func ErrorCode(text string) string {
	const longest = 32
	end := strings.IndexAny(text[:min(len(text), longest)], " \r\n") // a line break is sent as a space
	if end <= 0 {
		return "ERR"
	}
	return text[:end]
}

// A Report describes what happened within one request.
type Report struct {
	Nested   []Sample // the commands of a transaction or script, in the order in which they ended
	Errors   []ErrorCount
	Actions  []keyspace.Action
	Rejected bool // the request was refused before it ran
}

// A Meter measures requests on the host that runs them. The Runner's owner marks the start and the
// end of each request, and times it with the session's Stopwatch. The Runner fills in the Report.
//
// A request may run more than once, for example after it has missed a key. So nothing is counted
// until the owner knows that a run is final, and takes the Report.
//
// The zero Meter measures nothing.
type Meter struct {
	Report

	stopwatch *keyspace.Stopwatch
	threshold *SlowThreshold
	active    bool // a request is between Begin and End
	inExec    bool // the commands of a transaction are running
	queuedLap Lap
	totals    []int // the indexes in Nested of the samples to which brief runs are added
	separate  int   // the number of samples in Nested that are kept separately for being slow
}

// Init connects the Meter to the session in which the commands run.
func (m *Meter) Init(ks *keyspace.Session, threshold *SlowThreshold) {
	m.stopwatch, m.threshold, ks.OnAction = &ks.Stopwatch, threshold, m.noteAction
}

// maxActions limits the actions of one request, because a script can flush in a loop.
const maxActions = 64

func (m *Meter) noteAction(a keyspace.Action) {
	if len(m.Actions) < maxActions {
		m.Actions = append(m.Actions, a)
	}
}

// Begin marks the start of a request. The Report must be empty.
func (m *Meter) Begin() {
	m.active = true
	m.stopwatch.EnterCommand()
}

// End marks the end of a request. The caller then takes the Report, and calls Clear.
func (m *Meter) End() {
	m.active = false
	m.stopwatch.LeaveCommand()
}

// Active reports whether a request has begun and not ended.
func (m *Meter) Active() bool { return m.active }

// Precise reports whether each command must be timed separately.
func (m *Meter) Precise() bool { return m.threshold.Precise() }

// IsEmpty reports whether the Report is empty, as it is for a plain command that has succeeded.
func (r *Report) IsEmpty() bool {
	return len(r.Nested) == 0 && len(r.Errors) == 0 && len(r.Actions) == 0 && !r.Rejected
}

// Clear empties the Report.
func (m *Meter) Clear() {
	const keptSamples = 16
	if m.IsEmpty() {
		return
	}
	clear(m.Nested)
	m.Report = Report{Nested: m.Nested[:0], Errors: m.Errors[:0]}
	m.totals, m.separate = m.totals[:0], 0
	if cap(m.Nested) > keptSamples {
		m.Nested = nil
	}
}

// SharesLap reports whether a command that has just run may be timed together with the next command,
// which saves a reading of the clock. That is the case for repetitions of a fast command, as long as
// they are small.
func (m *Meter) SharesLap(cmd, next *Command, args [][]byte, replySize int) bool {
	return cmd == next && cmd != nil && cmd.IsEven() && !IsLarge(args, replySize) && !m.Precise()
}

// IsEven reports whether all small requests of the command take about the same, short time.
func (cmd *Command) IsEven() bool {
	return cmd.Has(Fast|Stores) && !cmd.Has(Blocking|MayReplicate|OtherDatabases)
}

// MaxErrorCodes limits the number of different error codes that are counted. A script can make up
// any code.
const MaxErrorCodes = 128

// NoteError adds an error reply to the Report. It suits wire.Writer.Failed.
func (m *Meter) NoteError(text string) {
	code := ErrorCode(text)
	if i := slices.IndexFunc(m.Errors, func(e ErrorCount) bool { return e.Code == code }); i >= 0 {
		m.Errors[i].Count++
	} else if len(m.Errors) < MaxErrorCodes {
		m.Errors = append(m.Errors, ErrorCount{strings.Clone(code), 1})
	}
}
