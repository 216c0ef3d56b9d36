// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/resp/acl"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// A Scope is the way in which a mode makes a unit atomic. It embeds a Caller.
type Scope interface {
	command.Host
	caller() *Caller

	// Configure is given what Target.AppendSettings has written. After an error no unit runs.
	Configure(settings string) error
	// Run carries out a unit, and writes its reply to Caller.Out. After an error the unit has had no
	// effect and has no outcome, and the request ends.
	Run(u Unit, wellFormed bool) error
	// EndUnit is called when the outcome of a unit has been recorded. It returns how many bytes of writes
	// wait for the end of the request.
	EndUnit() (written int)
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
	guard       guard
}

// NewExecutor returns an Executor that runs commands in the session of a Scope.
func NewExecutor(c ExecutorConfig, scope Scope, session *keyspace.Session) *Executor {
	x := &Executor{scope: scope, caller: scope.caller(), answerLimit: c.AnswerLimit}
	x.guard = guard{caller: x.caller, catalog: c.Catalog}
	x.caller.Runner = command.Runner{
		Session: session,
		Table:   c.Table,
		Host:    scope,
		Scripts: &command.Scripts{Private: true}, // the origin has replaced the hashes that it knows
		Logger:  c.Logger,
	}
	return x
}

// timeSlice is the time after which a pipeline is interrupted. Its origin sends the rest again.
const timeSlice = 50 * time.Millisecond

// Handle carries out the first units of a request, and returns their outcomes. An error is that of the
// Scope, and concerns the unit after these.
func (x *Executor) Handle(request string) (reply []byte, err error) {
	began := time.Now()
	in := valuecodec.Reader{Rest: request}
	if err := x.configure(in.Text()); err != nil {
		return nil, err
	}
	c := x.caller
	defer c.release()
	for {
		c.reset()
		u := readUnit(&in)
		x.guard.strip(&u)
		if err := x.scope.Run(u, in.Bad == ""); err != nil {
			return reply, err
		}
		reply = c.appendOutcome(reply)
		written := x.scope.EndUnit()
		if in.Rest == "" || c.outcome.blocks() { // later commands must not overtake a blocked one
			return reply, nil
		}
		if len(reply)+written >= maxBatchBytes || time.Since(began) >= timeSlice {
			return reply, nil
		}
	}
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

	// Of the current unit.
	Out       wire.Writer
	Published int // bytes of its messages; the Scope counts them
	outcome   outcome
}

func (c *Caller) caller() *Caller { return c }

// reset drops the results of a unit.
func (c *Caller) reset() {
	c.outcome, c.Published = outcome{}, 0
	c.Out.Truncate(0)
}

// release drops what refers to the request.
func (c *Caller) release() {
	c.outcome = outcome{}
	if cap(c.Out.B) > wire.MaxKeptBuffer {
		c.Out.B = nil
	}
}

func (c *Caller) appendOutcome(reply []byte) []byte {
	ks := c.Runner.Session
	c.outcome.reply = borrow.String(c.Out.B)
	c.outcome.hits, c.outcome.misses = uint64(ks.Hits), uint64(ks.Misses)
	return c.outcome.append(slices.Grow(reply, min(len(c.Out.B), wire.MaxKeptBuffer)+16))
}

// PublishAtOrigin leaves a message to the origin, since it must not be seen before the commit. It keeps args.
func (c *Caller) PublishAtOrigin(args [][]byte) { c.outcome.publish = append(c.outcome.publish, args) }

// isPublished reports whether a command of an outcome is the mark of NotePublished, which no origin can run.
func isPublished(args [][]byte) bool { return len(args) == 1 }

// NotePublished has the origin wait for the messages that this member publishes.
func (c *Caller) NotePublished() {
	if !slices.ContainsFunc(c.outcome.publish, isPublished) {
		c.PublishAtOrigin([][]byte{[]byte("PUBLISHED")})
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
