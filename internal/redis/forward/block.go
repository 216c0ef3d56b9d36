// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// WaitOf returns the read of a command that would block if its keys were empty. A request with an
// error does not block; the other member reports it.
func (s *Sender) WaitOf(cmd *command.Command, args [][]byte) (read keyspace.Read, blocks bool) {
	if !cmd.Has(command.Blocking) {
		return read, false
	}
	read, err := cmd.ParseWait(s.runner.Session.Now(), args)
	return read, err == nil && read.Blocks
}

// Block answers the pending commands, and then a blocking one.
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

// OnePending reports whether a single command is all that waits to be answered. The Sender may be nil.
func (s *Sender) OnePending() bool {
	return s.Pending() && len(s.units) == 1 && !s.units[0].Multi && len(s.units[0].trailer) == 0
}

// answerBlocked answers a command that the executor has handed back, because it would block.
func (s *Sender) answerBlocked(target Target, o *unitOutcome) {
	cmd := s.runner.Table.LookupValid(o.retry)
	if cmd == nil {
		s.Refuse(ErrBadUnit)
		return
	}
	target.Block(s, cmd, o.retry, time.Duration(o.timeout))
}

// A ParkedCall is a Path.Call that the other member may keep until it has an item. When wait ends, it is
// withdrawn, and fails with ErrNotRun unless it has been answered meanwhile.
type ParkedCall func(ctx, wait context.Context, request []byte) (reply []byte, err error)

// Park is Target.Block for a command that waits at the other member.
func (s *Sender) Park(target Target, cmd *command.Command, args [][]byte, timeout time.Duration, call ParkedCall) {
	ks := s.runner.Session
	ks.MayWait()
	target.NoteWrite(ks)
	units := []Unit{{Commands: [][][]byte{s.prepare(cmd, args)}}}
	request, _ := s.encode(target, units, newBuffer)
	s.client.SendReplies() // to earlier requests
	began := time.Now()
	wait, resume := s.client.Suspend(args, timeout)
	var result struct { // one allocation for the closure's two results
		reply []byte
		err   error
	}
	s.client.Unlocked(func() { result.reply, result.err = call(ks.Context(), wait, request) })
	cause := context.Cause(wait)
	resume()
	target.NoteWrite(ks) // SendReplies has ended the first
	if result.err == ErrNotRun {
		s.client.GiveUp(cause)
		return
	}
	abandoned := result.err == nil && time.Since(began) > promptReply && s.client.Abandoned()
	if abandoned {
		pop, _ := s.WaitOf(cmd, args)
		s.putBack(target, undoPop(&pop, firstOutcome(result.reply).reply))
		return
	}
	s.answer(target, units, result.reply, result.err)
}
