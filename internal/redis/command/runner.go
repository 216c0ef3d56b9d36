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
	"lateral/internal/redis/library"
	"lateral/internal/redis/wire"
)

// A Runner runs commands in one session. It is not safe for concurrent use. The caller must take
// the command lock. A blocking command that has to wait leaves a keyspace.Waiter in the session,
// which the caller must handle.
type Runner struct {
	Session     *keyspace.Session
	Table       *Table
	Host        Host
	Guard       Guard // restricts the commands of scripts; nil means no restrictions
	Scripts     *Scripts
	ShareScript func(change ScriptChange, source string) // sends a change of the script cache to the other nodes; may be nil
	ScriptTime  time.Duration                            // the time limit of a script; 0 means no limit
	Logger      *slog.Logger
	Meter       Meter

	Libraries *library.Registry
	// LibraryHost is needed for FUNCTION outside a transaction, which is never forwarded.
	LibraryHost LibraryHost
	draft       LibraryDraft
}

// A Host is the owner of a Runner: a client's connection, or the executor of forwarded commands.
type Host interface {
	// Failed is called before an error is written as a reply, so that the host can report exceeded
	// limits and regions that are still loading.
	Failed(err error)
	// AdmitFromScript is called before each command of a script, and may refuse the command.
	AdmitFromScript(cmd *Command, args [][]byte) error
	// Interruptible returns a context for a blocking wait. The caller calls done when the wait is
	// over. The context is cancelled with the cause ErrUnblocked if the wait must fail.
	Interruptible(ctx context.Context) (_ context.Context, done func())

	// Subscribed reports whether the client has subscriptions.
	Subscribed() bool
	// Publish sends the message of a PUBLISH or SPUBLISH request, and returns how many clients
	// receive it.
	Publish(args [][]byte, shard bool) (receivers int, err error)
	// Watch runs WATCH and writes its reply.
	Watch(w *wire.Writer, keys [][]byte) error
	Unwatch()
}

// Run runs a request and writes its reply or error. The number of arguments must be valid. Outside
// a script, Run writes no reply if the command needs a key that must first be fetched; the caller
// must then fetch the key and retry, or forward the request.
func (r *Runner) Run(cmd *Command, w *wire.Writer, args [][]byte) {
	from := len(w.B)
	w.BeginReply(cmd.Has(ReadOnly) && !cmd.Has(Script))
	hits, misses := r.Session.Hits, r.Session.Misses
	writes := cmd.Flags&(Write|Script) == Write
	r.Session.Writing = writes
	if !r.Session.InScript() {
		r.Session.AllowOOM = !cmd.Has(DenyOOM) || r.Session.PuttingBack
	}
	r.Session.Transaction().NextCommand()
	if r.Session.WritePermit.Held() && !cmd.Has(Queues|Executes|Selects) {
		r.Session.WritePermit.NoteCommand(r.Session.Database(), cmd.isConfined())
	}
	// Check the keys of a multi-key write up front. A missing or refused key discovered after the
	// first write would leave the command half done.
	if writes && r.Session.MayFetch() && (cmd.Keys.Find != nil || cmd.UsesSeveralKeys(args)) {
		r.requireKeys(cmd, args)
	}
	if writes && cmd.UsesSeveralKeys(args) && r.Session.MayFetch() {
		r.requireWritable(cmd, args)
	}
	r.Session.BeginReservations()
	var err error
	if writes && !r.Session.AllowOOM && len(r.Session.Keyspace().Prefixes()) > 0 {
		err = r.checkMappedMemory(cmd, args)
	}
	switch {
	case err != nil:
	case cmd.Run != nil:
		err = cmd.Run(r.Session, w, args)
	default:
		err = cmd.Control(r, w, args)
	}
	r.Session.EndReservations()
	if unread := keyspace.TakeReadError(r.Session); unread != nil {
		err = unread
	}
	if writes { // lookups made by a write do not count as hits or misses
		r.Session.Hits, r.Session.Misses = hits, misses
	}
	if refusal := w.EndReply(); err == nil {
		err = refusal
	}
	// The command needed a key that is not in memory. The caller will fetch the key and run the
	// request again, so drop this attempt's reply and statistics.
	if r.Session.Missed() && !r.Session.InScript() {
		w.Truncate(from)
		r.Session.Hits, r.Session.Misses = hits, misses
		return
	}
	if err != nil {
		w.Truncate(from)
		r.failCommand(cmd, w, args, err)
		if !r.Session.Transaction().Active() {
			// Do not wait for replicas to acknowledge a failed command. If that wait failed, its
			// error would replace the command's error, and would suggest that something was
			// written.
			keyspace.TakeAcks(r.Session)
		}
	}
}

// isConfined reports whether a command uses nothing but keys of the selected database. A script's own
// commands are checked when they run.
func (cmd *Command) isConfined() bool {
	hasKeys := cmd.Keys.First != 0 || cmd.Keys.NumKeys != 0 || cmd.Keys.Find != nil
	return hasKeys && !cmd.Has(OtherDatabases)
}

func (r *Runner) requireKeys(cmd *Command, args [][]byte) {
	cmd.EachRead(args, func(key []byte) bool {
		keyspace.RequireFetched(r.Session, key)
		return true
	})
}

// checkMappedMemory refuses a command if a prefix maps one of its keys to an exact region that is
// full. The usual memory check covers only the selected database's own region.
func (r *Runner) checkMappedMemory(cmd *Command, args [][]byte) error {
	for key := range cmd.Keys.In(args) {
		region := r.Session.Key(key).Region
		if !region.Exact || region == r.Session.Database().Base {
			continue
		}
		if err := region.CheckMemory(); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) requireWritable(cmd *Command, args [][]byte) {
	for key := range cmd.Keys.In(args) {
		keyspace.RequireWritable(r.Session, key)
	}
}

// failCommand writes the reply for a command that returned err. It writes nothing for errors after
// which the caller retries the command.
func (r *Runner) failCommand(cmd *Command, w *wire.Writer, args [][]byte, err error) {
	switch named, isNamed := err.(namedError); {
	case err == keyspace.ErrDeclined:
	// There is no memory for the reply. Write nothing here: the code that set the writer's memory
	// allowance (wire.Room) retries the command or writes an error.
	case err == wire.ErrNoBufferMemory:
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

// Exec runs a transaction. body must run the queued commands with RunQueued. If the transaction is
// Repeatable, body may be called more than once, and only the replies of the last call are kept.
func (r *Runner) Exec(w *wire.Writer, queued []Request, body func() error) (err error) {
	from, tx := len(w.B), r.Session.Transaction()
	attempt := func() {
		w.Truncate(from)
		r.Meter.restart()
		err = body()
	}
	var failure error
	if slices.ContainsFunc(queued, func(q Request) bool { return !q.Command.onlyReadsItsKeys(q.Args) }) {
		failure = tx.Run(Repeatable(queued), attempt)
	} else {
		failure = tx.RunReadOnly(attempt)
	}
	err = cmp.Or(failure, err)
	if discarded, ok := err.(keyspace.Discarded); ok {
		r.Host.Failed(discarded.Cause)
		return Aborted(discarded.Cause)
	}
	return err
}

// Repeatable reports whether a transaction can be restarted, which is the case if none of its
// commands acts on the connection.
func Repeatable(queued []Request) bool {
	return !slices.ContainsFunc(queued, func(q Request) bool { return q.Command.Has(Connection) })
}

// Aborted returns the error reply for an EXEC that was discarded without writing anything.
func Aborted(why error) wire.Error {
	return wire.Error("EXECABORT Transaction discarded because of: " + strings.TrimPrefix(ReplyOf(why), "ERR "))
}

// RunQueued runs the commands of a transaction, and writes their replies as an array. It calls
// beforeEach before it runs each command.
func (r *Runner) RunQueued(w *wire.Writer, queued []Request, beforeEach func(Request)) error {
	from, tx := len(w.B), r.Session.Transaction()
	w.Refused = nil
	w.Array(len(queued))
	timer := r.Meter.TimeQueue()
	defer timer.Stop()
	for i, q := range queued {
		if tx.Shared() {
			q.Command.beforeSharedRead(tx, q.Args)
		}
		beforeEach(q)
		replyFrom := len(w.B)
		if err := r.Session.SelectErr(); err != nil && q.Command.TouchesData() { // an earlier SELECT was refused
			r.Fail(w, err)
		} else {
			r.Run(q.Command, w, q.Args)
		}
		var next *Command
		if i+1 < len(queued) {
			next = queued[i+1].Command
		}
		timer.Ran(q, w.B[replyFrom:], next)
		// Discard the transaction if its combined reply has become too large.
		if err := cmp.Or(w.Refused, w.Allows(len(w.B)-from)); err != nil {
			tx.Refuse(err)
			return keyspace.Discarded{Cause: err}
		}
		if err := tx.DiscardReason(); err != nil {
			return err
		}
	}
	return nil
}
