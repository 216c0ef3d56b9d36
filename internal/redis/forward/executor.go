// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/wire"
)

// A Scope runs forwarded commands and transactions (units) atomically on the primary. It embeds a
// Caller.
type Scope interface {
	command.Host
	OwnCaller() *Caller

	// Configure receives the session state that Target.AppendSettings encoded on the forwarding
	// host. If it fails, no unit runs.
	Configure(settings string) error
	// Run executes a unit and writes its reply to Caller.Out. If it returns an error, the unit has
	// had no effect and gets no outcome, and the request ends.
	Run(u *Unit, wellFormed bool) error
	// EndUnit is called after a unit's outcome has been recorded. It returns the bytes written so
	// far that wait for the request's commit. The Executor ends the request once they grow large.
	EndUnit() (written int)
	// Prepare is called with the units that will run next.
	Prepare(units []Unit)
	// RunSeries executes as many of the first units as it can together, instead of Run, and returns
	// their number, which may be 0. It calls answered whenever Caller.Out holds the reply of a
	// unit, and stops if that returns false. EndUnit is called once for the whole series.
	RunSeries(units []Unit, answered func() (more bool)) (done int)
}

// ErrBadUnit is the error for a unit that is malformed, or has an unknown command.
var ErrBadUnit = errors.New("the host that runs the command does not know it; run the same version on all hosts")

// ExecutorConfig configures an Executor. All fields except SlowThreshold are required.
type ExecutorConfig struct {
	Table       *command.Table
	Catalog     func() *acl.Catalog
	AnswerLimit func() int // returns the current size limit of one reply, in bytes
	Logger      *slog.Logger
	Libraries   *library.Registry
	// SlowThreshold decides for which commands of a script the arguments are returned.
	SlowThreshold *command.SlowThreshold
}

// An Executor runs the requests that hosts forward for their clients. Only one goroutine may use it
// at a time.
type Executor struct {
	scope       Scope
	caller      *Caller
	answerLimit func() int
	guard       aclGuard
	answered    func() bool // x.record, stored to avoid an allocation per call

	reply []byte // the outcomes of the current request so far
	// lapOpen means that reply ends in timedWithNext, which endLap has to replace.
	lapOpen bool
}

// NewExecutor returns an Executor that runs commands in the session of a Scope.
func NewExecutor(c ExecutorConfig, scope Scope, session *keyspace.Session) *Executor {
	x := &Executor{scope: scope, caller: scope.OwnCaller(), answerLimit: c.AnswerLimit}
	x.answered = x.record
	x.guard = aclGuard{caller: x.caller, catalog: c.Catalog}
	x.caller.Runner = command.Runner{
		Session:   session,
		Table:     c.Table,
		Host:      scope,
		Scripts:   &command.Scripts{Private: true},
		Logger:    c.Logger,
		Libraries: c.Libraries,
	}
	x.caller.Runner.Meter.Init(session, c.SlowThreshold)
	x.caller.Out.Failed = x.caller.Runner.Meter.NoteError
	return x
}

// timeSlice is how long a request may run before it is cut short. The forwarding host then sends
// the remaining commands again.
const timeSlice = 50 * time.Millisecond

// Run executes units from the start of a request, not necessarily all of them, and returns their
// outcomes. An error comes from the Scope, and concerns the first unit without an outcome.
func (x *Executor) Run(d *Decoded) (reply []byte, err error) {
	began := keyspace.Monotonic()
	if err := x.configure(d.settings); err != nil {
		return nil, err
	}
	defer x.release()
	more, err := x.runUnits(d.reader.units, d.rest.Bad == "", began)
	for more && d.rest.Rest != "" {
		d.next()
		more, err = x.runUnits(d.reader.units, d.rest.Bad == "", began)
	}
	// Do not reuse d after an error. The error may mean that a blocking command is waiting, and
	// that command still refers to the decoded arguments.
	if err == nil {
		d.release()
	}
	return x.reply, err
}

func (x *Executor) release() {
	x.caller.release()
	x.reply = nil
}

// runUnits executes a batch of units, and reports whether the request may continue with the next
// batch.
func (x *Executor) runUnits(units []Unit, wellFormed bool, began time.Duration) (more bool, err error) {
	const usualOutcome = 16
	x.reply = slices.Grow(x.reply, usualOutcome*len(units))
	x.scope.Prepare(units)
	meter, clock := &x.caller.Runner.Meter, &x.caller.Runner.Session.Stopwatch
	meter.Begin()
	defer x.stopMeter()
	for len(units) > 0 {
		done, err := x.runFirst(units, wellFormed)
		if err != nil {
			return false, err
		}
		last := &units[done-1]
		units = units[done:]
		written := x.scope.EndUnit()
		if x.caller.outcome.blocks() { // Later commands must not overtake a blocked one.
			return false, nil
		}
		if len(x.reply)+written >= maxBatchBytes {
			return false, nil
		}
		if len(units) > 0 && last.Single != nil && meter.SharesLap(last.Single, units[0].Single, last.Commands[0], len(x.caller.Out.B)) {
			continue
		}
		x.endLap()
		if clock.ReadAt()-began >= timeSlice {
			return false, nil
		}
	}
	return true, nil
}

// endLap writes the time since the last lap into the last outcome. The time is the outcome's last
// field, so that it can include the work of Scope.EndUnit.
func (x *Executor) endLap() {
	if x.lapOpen {
		x.lapOpen = false
		x.reply = binary.AppendUvarint(x.reply[:len(x.reply)-1], encodeTime(x.caller.Runner.Session.Stopwatch.Lap()))
	}
}

// stopMeter ends the last lap of a batch, and drops the report of a unit that has got no outcome.
func (x *Executor) stopMeter() {
	x.endLap()
	x.caller.Runner.Meter.End()
	x.caller.Runner.Meter.Clear()
	x.caller.Runner.Session.Stopwatch.Reset()
}

// runFirst executes the first unit, or a series of units if the Scope can, and returns how many it
// executed.
func (x *Executor) runFirst(units []Unit, lastWellFormed bool) (done int, err error) {
	x.caller.reset()
	x.guard.strip(&units[0])
	if lastWellFormed && !x.caller.Runner.Meter.Precise() {
		done = x.scope.RunSeries(units, x.answered)
	}
	if done > 0 {
		return done, nil
	}
	if err := x.scope.Run(&units[0], lastWellFormed || len(units) > 1); err != nil {
		return 0, err
	}
	x.record()
	return 1, nil
}

// record appends the current unit's outcome to the reply, and reports whether the reply is still
// below maxBatchBytes.
func (x *Executor) record() (more bool) {
	x.reply = x.caller.appendOutcome(x.reply)
	x.lapOpen = !x.caller.outcome.blocks()
	x.caller.Answered++
	return len(x.reply) < maxBatchBytes
}

// configure decodes and applies the settings written by Sender.encodeSettings, such as the client's
// RESP version.
func (x *Executor) configure(settings string) error {
	c, r := x.caller, valuecodec.Reader{Rest: settings}
	c.Out.RESP3 = readFlag(&r)
	c.Runner.Session.PuttingBack = readFlag(&r)
	c.Out.Limit = min(x.answerLimit(), cache.MaxValue)
	return x.scope.Configure(r.Rest)
}

// A Caller represents the client of a forwarded request, which has no connection on this host. It
// implements the part of command.Host that is common to all Scopes.
type Caller struct {
	Runner command.Runner

	Answered int // number of units answered in the current request

	// State of the current unit.
	Out     wire.Writer
	outcome unitOutcome
	report  []byte // a buffer for outcome.report
}

// OwnCaller gives the Executor the Caller that a Scope embeds.
func (c *Caller) OwnCaller() *Caller { return c }

// reset drops the results of a unit.
func (c *Caller) reset() {
	c.outcome = unitOutcome{}
	c.Out.Truncate(0)
}

// release clears all references to the request.
func (c *Caller) release() {
	c.outcome, c.Answered = unitOutcome{}, 0
	if cap(c.Out.B) > wire.MaxKeptBuffer {
		c.Out.B = nil
	}
	if cap(c.report) > wire.MaxKeptBuffer {
		c.report = nil
	}
}

func (c *Caller) appendOutcome(reply []byte) []byte {
	ks := c.Runner.Session
	c.outcome.reply = borrow.String(c.Out.B)
	c.outcome.hits, c.outcome.misses = uint64(ks.Hits), uint64(ks.Misses)
	c.addMeasurement()
	long := c.Out.B
	if len(long) <= wire.MaxKeptBuffer || cap(long)-len(long) < len(reply)+outcomeFraming {
		return c.outcome.append(slices.Grow(reply, min(len(long), wire.MaxKeptBuffer)+8))
	}
	// Build the message in the long reply's own buffer, because a second buffer of that size may
	// not fit in the heap.
	c.Out.B = nil
	return c.outcome.appendRest(prepend(long, binary.AppendUvarint(reply, uint64(len(long)))))
}

// addMeasurement moves the Meter's report to the outcome. A plain command needs none even if it has
// failed, because the origin sees the error in the reply.
func (c *Caller) addMeasurement() {
	m := &c.Runner.Meter
	c.outcome.report = ""
	if !c.outcome.blocks() {
		c.outcome.time = timedWithNext
	}
	if m.IsEmpty() {
		return
	}
	onlyReply := len(m.Errors) == 1 && m.Errors[0].Count == 1 && command.IsError(c.Out.B, 0)
	if len(m.Nested) > 0 || len(m.Actions) > 0 || m.Rejected || !onlyReply {
		c.report = appendReport(c.report[:0], &m.Report)
		c.outcome.report = borrow.String(c.report)
	}
	m.Clear()
}

const (
	// outcomeFraming is an upper bound on the bytes that the outcome of a read needs in addition to
	// its reply.
	outcomeFraming = 64
	// OutcomeSpareCapacity is the spare capacity to leave in the buffer of a long reply, so that it can
	// usually become the message without being copied.
	OutcomeSpareCapacity = 4 << 10
)

// prepend inserts head at the start of b, which must have enough capacity. It moves the bytes in
// steps, so that the garbage collector can stop the goroutine in between.
func prepend(b, head []byte) []byte {
	const step = 1 << 20
	end := len(b)
	b = b[:end+len(head)]
	for ; end > 0; end -= step {
		from := max(end-step, 0)
		copy(b[from+len(head):], b[from:end])
		runtime.Gosched()
	}
	copy(b, head)
	return b
}

// tellOrigin adds an entry to unitOutcome.publish. It retains args.
func (c *Caller) tellOrigin(args [][]byte) { c.outcome.publish = append(c.outcome.publish, args) }

// HandBack tells the forwarding host to send the command again in a request of its own, as a
// blocking command. It retains args.
func (c *Caller) HandBack(args [][]byte, timeout time.Duration) {
	c.outcome.retry, c.outcome.time = args, uint64(timeout)
}

// isPublished reports whether an entry of unitOutcome.publish is the marker added by NotePublished.
// The marker is a single word, so no receiver can mistake it for a valid command.
func isPublished(args [][]byte) bool { return len(args) == 1 }

// publishedWord starts the marker added by NotePublished. It is followed by the ID of the
// publishing node.
const publishedWord = "PUBLISHED "

func publisherOf(mark [][]byte) cache.NodeID {
	node, _ := strconv.ParseUint(strings.TrimPrefix(string(mark[0]), publishedWord), 10, 64)
	return cache.NodeID(node)
}

// NotePublished adds a marker to the outcome that makes the forwarding host wait until the messages
// published here are delivered. publisher is this node's ID.
func (c *Caller) NotePublished(publisher cache.NodeID) {
	if !slices.ContainsFunc(c.outcome.publish, isPublished) {
		c.tellOrigin([][]byte{strconv.AppendUint([]byte(publishedWord), uint64(publisher), 10)})
	}
}

// CloneArgs returns a copy of a command that outlasts its request or script.
func CloneArgs(args [][]byte) [][]byte {
	kept := make([][]byte, len(args))
	for i, arg := range args {
		kept[i] = bytes.Clone(arg)
	}
	return kept
}

// Failed does nothing, because the forwarding host keeps the statistics.
func (*Caller) Failed(error) {}

// Subscribed reports false, because a forwarded command has no subscriptions on this host.
func (*Caller) Subscribed() bool { return false }

// Unwatch does nothing, because the forwarding host keeps the watched keys.
func (*Caller) Unwatch() {}

// Interruptible returns a context that is already cancelled. A forwarded command must not wait,
// because other clients' requests are queued behind it.
func (*Caller) Interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx, cancel
}
