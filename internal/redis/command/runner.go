// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Runner carries out commands in one session. It is not safe for concurrent use. Its owner takes
// the gate, and deals with a Waiter that a command leaves.
type Runner struct {
	Session     *keyspace.Session
	Table       *Table
	Host        Host
	Guard       Guard // nil: scripts are not restricted
	Scripts     *Scripts
	ShareScript func(change ScriptChange, source string) // may be nil
	ScriptTime  time.Duration                            // after which a script is ended; 0 is never
	Logger      *slog.Logger
}

// A Host is the owner of a Runner: a client's connection, or the executor of forwarded commands.
type Host interface {
	// Failed is called before an error is written as a reply, so that limits and loads can be reported.
	Failed(err error)
	// AdmitFromScript is called before a script's command, and may refuse it.
	AdmitFromScript(cmd *Command, args [][]byte) error
	// Interruptible returns the context of a wait, which lasts until done is called. Its cause is
	// ErrUnblocked if the wait is to fail.
	Interruptible(ctx context.Context) (_ context.Context, done func())

	// Subscribed reports whether the client has subscriptions.
	Subscribed() bool
	// Publish sends the message of a request, and returns how many clients receive it.
	Publish(args [][]byte, shard bool) (receivers int, err error)
	// Watch answers WATCH.
	Watch(w *wire.Writer, keys [][]byte) error
	Unwatch()
}

// Run carries out a request with a valid number of words, and writes its reply or error.
func (r *Runner) Run(cmd *Command, w *wire.Writer, args [][]byte) {
	from := len(w.B)
	w.BeginReply(cmd.Has(ReadOnly) && !cmd.Has(Script))
	hits, misses := r.Session.Hits, r.Session.Misses
	writes := cmd.Flags&(Write|Script) == Write
	r.Session.Writing = writes
	if !r.Session.InScript() {
		r.Session.AllowOOM = !cmd.Has(DenyOOM)
	}
	r.Session.Transaction().NextCommand()
	if writes && r.Session.MayFetch() && (cmd.Keys.Find != nil || cmd.ReadsSeveral(args)) {
		r.requireKeys(cmd, args)
	}
	if writes && cmd.ReadsSeveral(args) && r.Session.MayFetch() {
		r.requireWritable(cmd, args)
	}
	r.Session.BeginReservations()
	var err error
	if cmd.Run != nil {
		err = cmd.Run(r.Session, w, args)
	} else {
		err = cmd.Control(r, w, args)
	}
	r.Session.EndReservations()
	if unread := keyspace.TakeReadError(r.Session); unread != nil {
		err = unread
	}
	if writes { // what a write looks up is no read
		r.Session.Hits, r.Session.Misses = hits, misses
	}
	if refusal := w.EndReply(); err == nil {
		err = refusal
	}
	if r.Session.Missed() && !r.Session.InScript() { // it runs again, so nothing of it counts
		w.Truncate(from)
		r.Session.Hits, r.Session.Misses = hits, misses
		return
	}
	if err != nil {
		w.Truncate(from)
		r.failCommand(cmd, w, args, err)
		if !r.Session.Transaction().Active() {
			keyspace.TakeAcks(r.Session) // their failure would hide this one, and say that something was written
		}
	}
}

func (r *Runner) requireKeys(cmd *Command, args [][]byte) {
	cmd.EachRead(args, func(key []byte) bool {
		keyspace.Require(r.Session, key)
		return true
	})
}

func (r *Runner) requireWritable(cmd *Command, args [][]byte) {
	for key := range cmd.Keys.In(args) {
		keyspace.RequireWritable(r.Session, key)
	}
}

func (r *Runner) failCommand(cmd *Command, w *wire.Writer, args [][]byte, err error) {
	switch named, isNamed := err.(namedError); {
	case err == keyspace.ErrDeclined:
	case err == wire.ErrNoRoom: // the owner of the writer's Room runs it again, or answers
		r.Session.Transaction().Refuse(err)
	case err == ErrSubcommand:
		helpOrRefuse(cmd, w, args)
	case isNamed:
		w.Error(named.with(cmd.lowerName))
	default:
		r.Fail(w, err)
	}
}

// Fail writes an error as a reply.
func (r *Runner) Fail(w *wire.Writer, err error) {
	if isLateralRefusal(err) {
		r.Session.Transaction().Refuse(err)
	}
	r.Host.Failed(err)
	w.Error(ReplyOf(err))
}

// Exec answers a transaction, which body carries out by RunQueued. If it is Repeatable,
// body may be called again.
func (r *Runner) Exec(w *wire.Writer, queued []Request, body func() error) (err error) {
	from := len(w.B)
	failure := r.Session.Transaction().Run(Repeatable(queued), func() {
		w.Truncate(from)
		err = body()
	})
	err = cmp.Or(failure, err)
	if discarded, ok := err.(keyspace.Discarded); ok {
		r.Host.Failed(discarded.Cause)
		return Aborted(discarded.Cause)
	}
	return err
}

// Repeatable reports whether a transaction can start again: none of its commands acts on the connection.
func Repeatable(queued []Request) bool {
	return !slices.ContainsFunc(queued, func(q Request) bool { return q.Command.Has(Connection) })
}

// Aborted returns the reply of an EXEC that has written nothing.
func Aborted(why error) wire.Error {
	return wire.Error("EXECABORT Transaction discarded because of: " + strings.TrimPrefix(ReplyOf(why), "ERR "))
}

// RunQueued carries out the commands of a transaction. before is called with each.
func (r *Runner) RunQueued(w *wire.Writer, queued []Request, before func(Request)) error {
	from, tx := len(w.B), r.Session.Transaction()
	w.Refused = nil
	w.Array(len(queued))
	for _, q := range queued {
		before(q)
		if err := r.Session.SelectErr(); err != nil && q.Command.TouchesData() { // a SELECT of this transaction was refused
			r.Fail(w, err)
		} else {
			r.Run(q.Command, w, q.Args)
		}
		if err := cmp.Or(w.Refused, w.Allows(len(w.B)-from)); err != nil {
			tx.Refuse(err)
			return keyspace.Discarded{Cause: err}
		}
		if err := tx.Doomed(); err != nil {
			return err
		}
	}
	return nil
}
