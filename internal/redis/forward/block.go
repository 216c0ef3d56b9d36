// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"slices"
	"strings"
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
		s.recordRejected(&Unit{Commands: [][][]byte{args}})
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
	target.Block(s, cmd, o.retry, time.Duration(o.time))
}

// A ParkedCall sends a request that the executing host may hold until an item is available. When
// wait is done or the client disconnects, the request is withdrawn, and the call fails with ErrNotRun
// unless it has been answered meanwhile.
type ParkedCall func(ctx, wait context.Context, client Conn, request []byte) (reply []byte, err error)

// A ParkedResult waits for the result of a request that the executing host may hold. The contexts
// have the same meaning as for a ParkedCall.
type ParkedResult func(ctx, wait context.Context) (reply []byte, err error)

// A parkedRead is a blocking command that has been sent to the host on which it waits.
type parkedRead struct {
	args    [][]byte
	timeout time.Duration
	sentAt  time.Time
}

// PromptReply is the time within which a reply is delivered even if the client seems to have hung
// up, because it may have closed only its sending side. It is shorter than a failover, which is
// enough to make some clients time out.
const PromptReply = 100 * time.Millisecond

func (r *parkedRead) isLate() bool { return time.Since(r.sentAt) > PromptReply }

// Park implements Target.Block for modes in which a blocked command waits on the executing host. It
// sends the command with call, and writes the reply.
func (s *Sender) Park(target Target, cmd *command.Command, args [][]byte, timeout time.Duration, call ParkedCall) {
	ks := s.runner.Session
	ks.MayWait()
	s.NoteWrite()
	units := []Unit{{Commands: [][][]byte{s.prepare(cmd, args)}}}
	request := s.encode(target, units, newBuffer)
	s.client.SendReplies() // Send the replies to earlier requests before blocking.
	read := &parkedRead{args: args, timeout: timeout, sentAt: time.Now()}
	s.awaitParked(target, units, read, func(ctx, wait context.Context) ([]byte, error) {
		return call(ctx, wait, s.client.Conn(), request)
	})
}

// awaitParked suspends the client until result returns, and answers the read, which is the only unit.
func (s *Sender) awaitParked(target Target, units []Unit, read *parkedRead, result ParkedResult) {
	ks := s.runner.Session
	wait, resume := s.client.Suspend(read.args, read.timeout)
	var outcome struct { // one allocation for the results of the closure
		reply []byte
		err   error
	}
	s.client.Unlocked(func() { outcome.reply, outcome.err = result(ks.Context(), wait) })
	cause := context.Cause(wait)
	resume()
	// Record the write again: SendReplies has waited for the earlier writes, and cleared the
	// record.
	s.NoteWrite()
	if outcome.err == ErrNotRun && cause == context.DeadlineExceeded && s.needsConfirmation(units[0].Commands[0]) {
		outcome.reply, outcome.err = s.confirmTimeout(target, units[0])
	}
	if outcome.err == ErrNotRun && cause != nil {
		s.client.GiveUp(cause)
		return
	}
	s.answerParked(target, units, read, outcome.reply, outcome.err)
}

// needsConfirmation reports whether a blocking command has a key in a region with
// keyspace.Region.Confirms.
func (s *Sender) needsConfirmation(args [][]byte) bool {
	ks := s.runner.Session
	if !ks.Keyspace().AnyConfirms() {
		return false
	}
	read, _ := s.ParseBlockingRead(s.runner.Table.LookupValid(args), args)
	return slices.ContainsFunc(read.Keys, func(key []byte) bool { return ks.Key(key).Region.Confirms })
}

// maxConfirmationWait is how long confirmTimeout waits for a primary. It covers an ordinary failover.
// During a longer outage, a worker is better served by its timeout than by an error.
const maxConfirmationWait = 1500 * time.Millisecond

// confirmTimeout runs a blocking command that has timed out once more, without blocking. A timeout
// claims that the keys are empty, although the command may have spent its time waiting for a primary.
// The results are those of a ParkedCall, so ErrNotRun means that the timeout stands.
func (s *Sender) confirmTimeout(target Target, u Unit) (reply []byte, err error) {
	ctx := s.runner.Session.Context()
	wanted, cancel := context.WithTimeout(ctx, maxConfirmationWait)
	defer cancel()
	u = Unit{Multi: true, Commands: u.Commands} // a command does not block in a transaction
	reply, err = target.Repeat(ctx, wanted, s.client.Conn(), s.encode(target, []Unit{u}, newBuffer))
	if err != nil {
		return nil, err
	}
	result, ran := strings.CutPrefix(firstOutcome(reply).reply, "*1\r\n")
	if !ran || slices.Contains([]string{"*-1\r\n", "$-1\r\n", "_\r\n"}, result) {
		return nil, ErrNotRun
	}
	return ReplyOf([]byte(result), 0), nil
}

// answerParked writes the reply to a read, which is the only unit. If the client has given up, its
// further requests must not run, because it may have written newer values through another connection.
func (s *Sender) answerParked(target Target, units []Unit, read *parkedRead, reply []byte, err error) {
	if (err == ErrNotRun || read.isLate()) && s.client.Abandoned() {
		return
	}
	s.answer(target, units, reply, err)
}
