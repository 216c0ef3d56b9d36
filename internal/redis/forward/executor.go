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

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Scope is the way in which a mode makes a unit atomic. It embeds a Caller.
type Scope interface {
	command.Host
	caller() *Caller

	// Configure is given what Target.AppendSettings has written. After an error no unit runs.
	Configure(settings string) error
	// Run carries out a unit, and writes its reply to Caller.Out. After an error the unit has had no
	// effect and has no outcome, and the request ends.
	Run(u *Unit, wellFormed bool) error
	// EndUnit is called when the outcome of a unit has been recorded. It returns how many bytes of writes
	// wait for the end of the request.
	EndUnit() (written int)
}

// A PipelineScope runs several units faster than one by one.
type PipelineScope interface {
	// Prepare is given the units that will run next.
	Prepare(units []Unit)
	// RunSeries carries out the first units in place of Run, and returns how many; that may be none. It calls
	// answered when Caller.Out has the reply of one, and ends if that returns false. One EndUnit follows them all.
	RunSeries(units []Unit, answered func() (more bool)) (done int)
}

// ErrBadUnit is the error for a unit that is malformed, or has an unknown command.
var ErrBadUnit = errors.New("the leader of the exact region does not know this command; run the same version on all members")

// ExecutorConfig configures an Executor. All fields are required.
type ExecutorConfig struct {
	Table       *command.Table
	Catalog     func() *acl.Catalog
	AnswerLimit func() int // bytes of one reply, at present
	Logger      *slog.Logger
}

// An Executor carries out the requests of all members' clients. One goroutine at a time may use it.
type Executor struct {
	scope       Scope
	caller      *Caller
	answerLimit func() int
	guard       aclGuard
	pipeline    PipelineScope // the scope, or nil
	answered    func() bool   // x.record, bound once

	reply []byte // of the current request
}

// NewExecutor returns an Executor that runs commands in the session of a Scope.
func NewExecutor(c ExecutorConfig, scope Scope, session *keyspace.Session) *Executor {
	x := &Executor{scope: scope, caller: scope.caller(), answerLimit: c.AnswerLimit}
	x.pipeline, _ = scope.(PipelineScope)
	x.answered = x.record
	x.guard = aclGuard{caller: x.caller, catalog: c.Catalog}
	x.caller.Runner = command.Runner{
		Session: session,
		Table:   c.Table,
		Host:    scope,
		Scripts: &command.Scripts{Private: true},
		Logger:  c.Logger,
	}
	return x
}

// timeSlice is the time after which a pipeline is interrupted. Its origin sends the rest again.
const timeSlice = 50 * time.Millisecond

// Handle is Run for a request that is not decoded.
func (x *Executor) Handle(request string) (reply []byte, err error) {
	return x.Run(Decode(x.caller.Runner.Table, request))
}

// Run carries out the first units of a request, and returns their outcomes. An error is that of the
// Scope, and concerns the unit after these.
func (x *Executor) Run(d *Decoded) (reply []byte, err error) {
	began := time.Now()
	if err := x.configure(d.settings); err != nil {
		return nil, err
	}
	defer x.release()
	more, err := x.runUnits(d.reader.units, d.rest.Bad == "", began)
	for more && d.rest.Rest != "" {
		d.next()
		more, err = x.runUnits(d.reader.units, d.rest.Bad == "", began)
	}
	if err == nil { // a command that waits for an item keeps its words
		d.release()
	}
	return x.reply, err
}

func (x *Executor) release() {
	x.caller.release()
	x.reply = nil
}

// runUnits reports whether the request may go on.
func (x *Executor) runUnits(units []Unit, wellFormed bool, began time.Time) (more bool, err error) {
	const usualOutcome = 16
	x.reply = slices.Grow(x.reply, usualOutcome*len(units))
	if x.pipeline != nil {
		x.pipeline.Prepare(units)
	}
	for len(units) > 0 {
		done, err := x.runFirst(units, wellFormed)
		if err != nil {
			return false, err
		}
		units = units[done:]
		written := x.scope.EndUnit()
		if x.caller.outcome.blocks() { // later commands must not overtake it
			return false, nil
		}
		if len(x.reply)+written >= maxBatchBytes || time.Since(began) >= timeSlice {
			return false, nil
		}
	}
	return true, nil
}

// runFirst carries out the first unit, or a series.
func (x *Executor) runFirst(units []Unit, lastWellFormed bool) (done int, err error) {
	x.caller.reset()
	x.guard.strip(&units[0])
	if x.pipeline != nil && lastWellFormed {
		done = x.pipeline.RunSeries(units, x.answered)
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

// record adds the outcome of the current unit to the reply, and reports whether that has room for more.
func (x *Executor) record() (more bool) {
	x.reply = x.caller.appendOutcome(x.reply)
	x.caller.Answered++
	return len(x.reply) < maxBatchBytes
}

// configure is the inverse of the settings in Sender.encode.
func (x *Executor) configure(settings string) error {
	c, r := x.caller, valuecodec.Reader{Rest: settings}
	c.Out.RESP3 = readFlag(&r)
	readFlag(&r) // c582e3b marks its user reader, whose scripts are read-only anyway
	c.Out.Limit = min(x.answerLimit(), cache.MaxValue)
	return x.scope.Configure(r.Rest)
}

// A Caller stands for the client of a request, which has no connection here. It is the part of a
// command.Host that all scopes share.
type Caller struct {
	Runner command.Runner

	Answered int // units of the current request

	// Of the current unit.
	Out       wire.Writer
	Published int // bytes of its messages; the Scope counts them
	outcome   unitOutcome
}

func (c *Caller) caller() *Caller { return c }

// reset drops the results of a unit.
func (c *Caller) reset() {
	c.outcome, c.Published = unitOutcome{}, 0
	c.Out.Truncate(0)
}

// release drops what refers to the request.
func (c *Caller) release() {
	c.outcome, c.Answered = unitOutcome{}, 0
	if cap(c.Out.B) > wire.MaxKeptBuffer {
		c.Out.B = nil
	}
}

func (c *Caller) appendOutcome(reply []byte) []byte {
	ks := c.Runner.Session
	c.outcome.reply = borrow.String(c.Out.B)
	c.outcome.hits, c.outcome.misses = uint64(ks.Hits), uint64(ks.Misses)
	long := c.Out.B
	if len(long) <= wire.MaxKeptBuffer || cap(long)-len(long) < len(reply)+outcomeFraming {
		return c.outcome.append(slices.Grow(reply, min(len(long), wire.MaxKeptBuffer)+8))
	}
	c.Out.B = nil // its buffer becomes the message, since a second one of that size may not fit into the heap
	return c.outcome.appendRest(prepend(long, binary.AppendUvarint(reply, uint64(len(long)))))
}

const (
	// outcomeFraming is more than the outcome of a read takes beside its reply.
	outcomeFraming = 64
	// OutcomeRoom is the spare capacity with which the buffer of a long reply mostly needs no copy.
	OutcomeRoom = 4 << 10
)

// prepend puts a head before the bytes of a buffer that has room for it. It moves them in steps, between which the
// collector can stop the goroutine.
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

// PublishAtOrigin leaves a message to the origin, since it must not be seen before the commit. It keeps args.
func (c *Caller) PublishAtOrigin(args [][]byte) { c.outcome.publish = append(c.outcome.publish, args) }

// HandBack has the origin send a command again on its own, as one that blocks. It keeps args.
func (c *Caller) HandBack(args [][]byte, timeout time.Duration) {
	c.outcome.retry, c.outcome.timeout = args, uint64(timeout)
}

// isPublished reports whether a command of an outcome is the mark of NotePublished, which no origin can run.
func isPublished(args [][]byte) bool { return len(args) == 1 }

// publishedWord is followed by the member in such a mark.
const publishedWord = "PUBLISHED "

func publisherOf(mark [][]byte) cache.NodeID {
	node, _ := strconv.ParseUint(strings.TrimPrefix(string(mark[0]), publishedWord), 10, 64)
	return cache.NodeID(node)
}

// NotePublished has the origin wait for the messages that this member, which is by, publishes.
func (c *Caller) NotePublished(by cache.NodeID) {
	if !slices.ContainsFunc(c.outcome.publish, isPublished) {
		c.PublishAtOrigin([][]byte{strconv.AppendUint([]byte(publishedWord), uint64(by), 10)})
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

// Failed does nothing, as the origin counts the reply.
func (*Caller) Failed(error) {}

// Subscribed reports false.
func (*Caller) Subscribed() bool { return false }

// Unwatch does nothing, as the origin has the watched keys.
func (*Caller) Unwatch() {}

// Interruptible returns a context that has ended: the requests of other clients wait behind this one.
func (*Caller) Interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx, cancel
}
