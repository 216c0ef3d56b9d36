// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Tx is the transaction in which the Raft leader of an exact region runs one forwarded request.
type Tx interface {
	keyspace.Tx
	// Atomically calls f, and rolls back its writes if it aborts or exceeds a limit.
	Atomically(f func()) error
	// Written returns the size of the writes so far.
	Written() int
}

// TxConfig configures the handler from NewTxHandler. All fields are required.
type TxConfig struct {
	Region      *keyspace.Region
	ScriptTime  time.Duration // total time limit for the scripts of one command or transaction
	MaxMessages int           // bytes of pub/sub messages that one command or transaction may publish
}

// maxScriptTime caps TxConfig.ScriptTime. It is well below the time that other clients wait for a
// reply.
const maxScriptTime = 2 * time.Second

// NewTxHandler returns the function with which the leader of an exact region runs each forwarded
// request in a Tx. Only one goroutine may call it at a time.
func NewTxHandler(c ExecutorConfig, t TxConfig) func(tx Tx, request []byte) (reply []byte) {
	t.ScriptTime = min(t.ScriptTime, maxScriptTime)
	s := &txScope{config: t, session: keyspace.NewTxSession(t.Region)}
	s.runUnit = s.run
	x := NewExecutor(c, s, s.session.Session)
	return func(tx Tx, request []byte) []byte {
		lent := borrow.Lend(borrow.String(request))
		defer borrow.Revoke(lent)
		s.tx = tx
		defer s.release()
		reply, _ := x.Handle(lent) // A txScope never returns an error: it answers every unit.
		return reply
	}
}

// A txScope is the Scope that runs commands on the Raft leader of an exact region. A unit that
// fails is rolled back, and a command that would block is handed back to the forwarding host.
type txScope struct {
	Caller
	config   TxConfig
	session  *keyspace.TxSession
	settings string // settings of the last request, for which session is configured

	// State of the current unit.
	tx      Tx
	unit    Unit
	runUnit func() // s.run, stored to avoid an allocation per unit
}

// release clears all references to the request and its Tx.
func (s *txScope) release() {
	s.session.End()
	s.tx, s.unit = nil, Unit{}
}

// Configure applies the key mapping encoded by leaderTarget.AppendSettings.
func (s *txScope) Configure(settings string) error {
	if settings == s.settings {
		return nil
	}
	s.settings = strings.Clone(settings)
	r := valuecodec.Reader{Rest: s.settings}
	s.session.ResetMapping(readFlag(&r))
	for r.Rest != "" {
		text := r.Text()
		kind := r.Byte()
		if kind != ownDatabase {
			s.session.MapPrefix(text, kind == ownPrefix)
		} else if index, err := strconv.Atoi(text); err == nil {
			s.session.MapDatabase(index)
		}
	}
	return nil
}

func (s *txScope) Run(u *Unit, wellFormed bool) error {
	s.unit = *u
	s.session.Begin(s.tx, u.Multi)
	err := ErrBadUnit
	if wellFormed {
		err = s.tx.Atomically(s.runUnit)
	}
	if err != nil {
		s.reset()
		s.Runner.Fail(&s.Out, fmt.Errorf("%w; nothing was written", err))
	}
	return nil
}

func (s *txScope) EndUnit() (written int) { return s.tx.Written() }

// run executes the current unit within Tx.Atomically. If a watched key has changed, it replies with
// a null array instead.
func (s *txScope) run() {
	for _, w := range s.unit.Watched {
		if e, _ := s.tx.Get(w.Name); e.Version() != w.Version {
			s.Out.NullArray()
			return
		}
	}
	if s.unit.Multi {
		s.Out.Array(len(s.unit.Commands))
	}
	s.Runner.ScriptTime = s.config.ScriptTime
	written := s.tx.Written()
	var timer command.QueueTimer
	if s.unit.Multi {
		timer = s.Runner.Meter.TimeQueue()
		defer timer.Stop()
	}
	for _, args := range s.unit.Commands {
		cmd, from := s.Runner.Table.LookupValid(args), len(s.Out.B)
		if err := s.runCommand(cmd, args); err != nil {
			s.tx.Abort(err)
			return
		}
		timer.Ran(command.Request{Command: cmd, Args: args}, s.Out.B[from:], nil)
	}
	// An error that Redis does not have, such as exceeding a limit, must not leave a transaction
	// half done. Roll back if anything was written.
	if refusal := s.session.Refusal(); refusal != nil && s.tx.Written() > written {
		s.tx.Abort(errors.New(strings.TrimPrefix(refusal.Error(), "ERR ")))
	}
}

// runCommand runs one command of the current unit. cmd is nil if the command is not valid. An error
// aborts the whole unit.
func (s *txScope) runCommand(cmd *command.Command, args [][]byte) error {
	switch {
	case cmd == nil:
		return ErrBadUnit
	case !canForward(cmd):
		return keyspace.ErrCrossRegion
	case cmd.Has(command.Script):
		began := time.Now()
		s.Runner.Run(cmd, &s.Out, args)
		s.Runner.ScriptTime -= time.Since(began)
	default:
		s.session.AllowMoves(!cmd.Has(command.DenyOOM))
		s.Runner.Run(cmd, &s.Out, args)
	}
	// The limits on script time and reply size apply to the unit as a whole.
	if s.Runner.ScriptTime <= 0 {
		return fmt.Errorf("scripts in an exact region may run for %v", s.config.ScriptTime)
	}
	if len(s.Out.B) > s.Out.Limit {
		return fmt.Errorf("%w: answers of more than %d MiB", cache.ErrTooLarge, s.Out.Limit>>20)
	}
	if waiter := s.session.TakeWaiter(); waiter != nil {
		s.HandBack(args, waiter.Timeout)
	}
	return nil
}

func (s *txScope) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	// Refuse commands such as INFO. They read node state that is guarded by the lock under which
	// this script runs.
	if cmd.Has(command.Connection) {
		return wire.Error("ERR This Redis command is not allowed from a script of an exact region")
	}
	if cmd.UsesAllDatabases() {
		return s.tx.Abort(keyspace.ErrCrossRegion)
	}
	return nil
}

func (s *txScope) Publish(args [][]byte, _ bool) (receivers int, err error) {
	s.Published += wire.Size(args)
	if s.Published > s.config.MaxMessages {
		s.outcome.publish = nil
		s.tx.Abort(fmt.Errorf("%w: messages of more than %d MiB", cache.ErrTooLarge, s.config.MaxMessages>>20))
		return 0, nil
	}
	s.PublishAtOrigin(CloneArgs(args))
	return 0, nil
}

// Watch replies with the encoded versions of the keys instead of a RESP reply; see Sender.Watch.
func (s *txScope) Watch(w *wire.Writer, keys [][]byte) error {
	for _, key := range keys {
		v := s.session.Get(key)
		w.B = valuecodec.AppendStamp(w.B, v.Version())
	}
	return nil
}
