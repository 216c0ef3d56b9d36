// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// ParseBlockingRead parses a blocking command, and reports whether it would block if its keys were empty. An
// invalid request does not block; the executing host reports its error.
func (s *Sender) ParseBlockingRead(cmd *command.Command, args [][]byte) (read keyspace.Read, blocks bool) {
	if !cmd.Has(command.Blocking) {
		return read, false
	}
	read, err := cmd.ParseWait(s.runner.Session.Now(), args)
	return read, err == nil && read.Blocks
}

// Block flushes the pending commands, and then runs a blocking command until it is answered.
func (s *Sender) Block(target Target, cmd *command.Command, args [][]byte, timeout time.Duration) {
	s.Flush()
	switch {
	case s.client.Closing():
	case s.Refuses(target):
		s.Refuse(keyspace.ErrLoading)
	default:
		target.Block(s, cmd, args, timeout)
	}
}

// OnePending reports whether exactly one plain command is waiting for its reply. s may be nil.
func (s *Sender) OnePending() bool {
	return s.Pending() && len(s.units) == 1 && !s.units[0].Multi && len(s.units[0].trailer) == 0
}

// answerBlocked waits for and answers a command that the executor has handed back because it would
// block.
func (s *Sender) answerBlocked(target Target, o *unitOutcome) {
	cmd := s.runner.Table.LookupValid(o.retry)
	if cmd == nil {
		s.Refuse(ErrBadUnit)
		return
	}
	target.Block(s, cmd, o.retry, time.Duration(o.timeout))
}

// A ParkedCall sends a request that the executing host may hold until an item is available. When
// wait is done, the request is withdrawn, and the call fails with ErrNotRun unless it has been
// answered meanwhile. The call invokes overdue, on any goroutine, if the client has waited too long
// for an unreachable host, and then keeps waiting for the outcome.
type ParkedCall func(ctx, wait context.Context, request []byte, overdue func()) (reply []byte, err error)

var errOverdue = errors.New("no primary has reported the outcome of a blocking command in time")

// Park implements Target.Block for modes in which a blocked command waits on the executing host. It
// sends the command with call, and writes the reply.
func (s *Sender) Park(target Target, cmd *command.Command, args [][]byte, timeout time.Duration, call ParkedCall) {
	ks := s.runner.Session
	ks.MayWait()
	target.NoteWrite(ks)
	units := []Unit{{Commands: [][][]byte{s.prepare(cmd, args)}}}
	request, _ := s.encode(target, units, newBuffer)
	s.client.SendReplies() // Send the replies to earlier requests before blocking.
	began := time.Now()
	wait, resume := s.client.Suspend(args, timeout)
	var result struct { // one allocation for the results of the closures
		reply        []byte
		err          error
		disconnected atomic.Bool
	}
	disconnect := func() {
		result.disconnected.Store(true)
		s.client.Disconnect(errOverdue)
	}
	s.client.Unlocked(func() { result.reply, result.err = call(ks.Context(), wait, request, disconnect) })
	cause := context.Cause(wait)
	resume()
	// Record the write again: SendReplies has waited for the earlier writes, and cleared the
	// record.
	target.NoteWrite(ks)
	if result.err == ErrNotRun {
		s.client.GiveUp(cause)
		return
	}
	// If the client hung up while a slow reply was on its way, put the popped item back; see
	// putback.go.
	abandoned := result.err == nil && time.Since(began) > promptReply && (s.client.Abandoned() || result.disconnected.Load())
	if abandoned {
		pop, _ := s.ParseBlockingRead(cmd, args)
		s.putBack(target, undoPop(&pop, firstOutcome(result.reply).reply))
		return
	}
	s.answer(target, units, result.reply, result.err)
}
