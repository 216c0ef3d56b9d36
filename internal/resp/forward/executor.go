// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// A Tx is the view of a region in which one request runs.
type Tx interface {
	keyspace.Tx
	// Atomically calls f, and takes its writes back if it aborts or exceeds a limit.
	Atomically(f func()) error
	// Written returns the size of the writes so far.
	Written() int
}

// ExecutorConfig configures an Executor. All fields are required.
type ExecutorConfig struct {
	Region      *keyspace.Region
	Table       *command.Table
	ScriptTime  time.Duration // for all scripts of a command or transaction
	AnswerLimit func() int    // bytes of its reply, at present
	MaxMessages int           // bytes that it may publish
	Logger      *slog.Logger
}

// An Executor carries out the requests of all members' clients for one region. One goroutine at a
// time may use it.
type Executor struct {
	config  ExecutorConfig
	session *keyspace.TxSession
	runner  command.Runner
	out     wire.Writer

	settings string // of the last request; session, out and readOnly are set up for them
	readOnly bool

	// Of the current unit.
	tx        Tx
	unit      unit
	outcome   outcome
	published int    // bytes in outcome.publish
	runUnit   func() // x.run, bound once: a closure for Tx.Atomically would be allocated for each unit
}

const (
	// maxScriptTime is well below the time for which other clients wait for a reply.
	maxScriptTime = 2 * time.Second
	// timeSlice is the time after which a pipeline is interrupted. Its origin sends the rest again.
	timeSlice = 50 * time.Millisecond
)

var errBadUnit = errors.New("the leader of the exact region does not know this command; run the same version on all members")

// NewExecutor returns an Executor.
func NewExecutor(c ExecutorConfig) *Executor {
	c.ScriptTime = min(c.ScriptTime, maxScriptTime)
	x := &Executor{config: c, session: keyspace.NewTxSession(c.Region)}
	x.runner = command.Runner{
		Session: x.session.Session,
		Table:   c.Table,
		Host:    executorHost{x},
		Scripts: &command.Scripts{Private: true}, // the origin has replaced the hashes that it knows
		Logger:  c.Logger,
	}
	x.runUnit = x.run
	return x
}

// Handle carries out the first units of a request, and returns their outcomes.
func (x *Executor) Handle(tx Tx, request []byte) (reply []byte) {
	began := time.Now()
	x.out.Limit = min(x.config.AnswerLimit(), cache.MaxValue)
	lent := borrow.Lend(borrow.String(request))
	defer borrow.Revoke(lent)
	r := valuecodec.Reader{Rest: lent}
	x.configure(r.Text())
	x.tx = tx
	defer x.release()
	for {
		x.handleUnit(&r)
		reply = slices.Grow(reply, len(x.out.B)+16)
		reply = x.outcome.append(reply)
		if r.Rest == "" || x.outcome.blocks() { // later commands must not overtake a blocked one
			return reply
		}
		if len(reply)+tx.Written() >= maxBatchBytes || time.Since(began) >= timeSlice {
			return reply
		}
	}
}

// release drops what refers to the request and its Tx.
func (x *Executor) release() {
	x.session.End()
	x.tx = nil
	x.unit = unit{}
	x.outcome = outcome{}
	if cap(x.out.B) > wire.MaxKeptBuffer {
		x.out.B = nil
	}
}

// configure is the inverse of the settings in Sender.encode.
func (x *Executor) configure(settings string) {
	if settings == x.settings {
		return
	}
	x.settings = strings.Clone(settings)
	r := valuecodec.Reader{Rest: x.settings}
	x.out.RESP3 = readFlag(&r)
	x.readOnly = readFlag(&r)
	x.session.ResetMapping(readFlag(&r))
	for r.Rest != "" {
		text := r.Text()
		kind := r.Byte()
		if kind != ownDatabase {
			x.session.MapPrefix(text, kind == ownPrefix)
		} else if index, err := strconv.Atoi(text); err == nil {
			x.session.MapDatabase(index)
		}
	}
}

func (x *Executor) handleUnit(r *valuecodec.Reader) {
	x.unit = readUnit(r)
	x.outcome = outcome{}
	x.published = 0
	x.out.Truncate(0)
	x.session.Begin(x.tx, x.unit.multi)
	err := errBadUnit
	if r.Bad == "" {
		err = x.tx.Atomically(x.runUnit)
	}
	if err != nil {
		x.outcome = outcome{}
		x.out.Truncate(0)
		x.runner.Fail(&x.out, fmt.Errorf("%w; nothing was written", err))
	}
	x.outcome.reply = borrow.String(x.out.B)
	x.outcome.hits = uint64(x.session.Hits)
	x.outcome.misses = uint64(x.session.Misses)
}

func (x *Executor) run() {
	for _, w := range x.unit.watched {
		if e, _ := x.tx.Get(w.name); e.Version() != w.version {
			x.out.NullArray()
			return
		}
	}
	if x.unit.multi {
		x.out.Array(len(x.unit.commands))
	}
	x.runner.ScriptTime = x.config.ScriptTime
	written := x.tx.Written()
	for _, args := range x.unit.commands {
		if err := x.runCommand(args); err != nil {
			x.tx.Abort(err)
			return
		}
	}
	if refusal := x.session.Refusal(); refusal != nil && x.tx.Written() > written {
		x.tx.Abort(errors.New(strings.TrimPrefix(refusal.Error(), "ERR ")))
	}
}

func (x *Executor) runCommand(args [][]byte) error {
	cmd := x.config.Table.LookupValid(args)
	switch {
	case cmd == nil:
		return errBadUnit
	case !canForward(cmd):
		return keyspace.ErrCrossRegion
	case cmd.Has(command.Script):
		began := time.Now()
		x.runner.Run(cmd, &x.out, args)
		x.runner.ScriptTime -= time.Since(began)
	default:
		x.session.AllowMoves(!cmd.Has(command.DenyOOM))
		x.runner.Run(cmd, &x.out, args)
	}
	if x.runner.ScriptTime <= 0 {
		return fmt.Errorf("scripts in an exact region may run for %v", x.config.ScriptTime)
	}
	if len(x.out.B) > x.out.Limit {
		return fmt.Errorf("%w: answers of more than %d MiB", cache.ErrTooLarge, x.out.Limit>>20)
	}
	if waiter := x.session.TakeWaiter(); waiter != nil {
		x.outcome.retry = args
		x.outcome.timeout = uint64(waiter.Timeout)
	}
	return nil
}

// executorHost is the command.Host of an Executor, which has no connection.
type executorHost struct{ x *Executor }

func (executorHost) Failed(error)     {} // the origin counts the reply
func (executorHost) Subscribed() bool { return false }
func (executorHost) Unwatch()         {}

func (executorHost) Interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	cancel() // nothing may wait in a Tx
	return ctx, cancel
}

func (h executorHost) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	if cmd.UsesAllDatabases() {
		return h.x.tx.Abort(keyspace.ErrCrossRegion)
	}
	if h.x.readOnly {
		return cmd.CheckReadOnlyUser(args)
	}
	return nil
}

// Publish leaves a message to the origin: it must not be seen before the commit.
func (h executorHost) Publish(args [][]byte, _ bool) (receivers int, err error) {
	x := h.x
	x.published += wire.Size(args)
	if x.published > x.config.MaxMessages {
		x.outcome.publish = nil
		x.tx.Abort(fmt.Errorf("%w: messages of more than %d MiB", cache.ErrTooLarge, x.config.MaxMessages>>20))
		return 0, nil
	}
	kept := make([][]byte, len(args))
	for i, arg := range args {
		kept[i] = bytes.Clone(arg)
	}
	x.outcome.publish = append(x.outcome.publish, kept)
	return 0, nil
}

// Watch answers with the versions of the keys in place of a reply of RESP; see Sender.Watch.
func (h executorHost) Watch(w *wire.Writer, keys [][]byte) error {
	for _, key := range keys {
		v := h.x.session.Get(key)
		w.B = valuecodec.AppendStamp(w.B, v.Version())
	}
	return nil
}
