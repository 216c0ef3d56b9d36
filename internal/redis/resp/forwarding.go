// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
)

// forwards reports whether commands may run on other members.
func (s *Server) forwards() bool { return s.router.Forwards() || s.primary != nil }

func (s *Server) executorConfig() forward.ExecutorConfig {
	return forward.ExecutorConfig{Table: s.table, Catalog: Catalog, AnswerLimit: s.replyLimit, Logger: s.log}
}

// runOrForward takes a request that has passed the checks, if it may have to run on another member.
func (c *client) runOrForward(cmd *command.Command, args [][]byte) (taken bool) {
	if c.server.router.Forwards() {
		taken = c.tryForwardToLeader(cmd, args)
	}
	return taken || (c.server.primary != nil && c.runOrForwardToPrimary(cmd, args))
}

func (c *client) tryForwardToLeader(cmd *command.Command, args [][]byte) (taken bool) {
	var reach forward.Reach
	switch {
	case c.tx.runnable() && cmd.Has(command.Executes):
		reach = forward.ReachOfTransaction(c.session, &c.tx.watched, c.tx.queued)
	case !c.tx.open && cmd.TouchesData():
		reach = forward.ReachOf(c.session, cmd, args)
	}
	if c.server.router.RunsHere(reach, cmd) {
		return false
	}
	admitted := c.admit(cmd, args)
	if admitted {
		c.forwardToLeader(reach, cmd, args)
	}
	return true
}

func (c *client) forwardToLeader(reach forward.Reach, cmd *command.Command, args [][]byte) {
	if !cmd.Has(command.NoQueue) {
		c.sender.Send(reach, cmd, args)
		c.track.afterCommand()
		if c.replyMode != replyOn { // its reply has to be there to be dropped
			c.sender.Flush()
		}
		return
	}
	c.sender.Flush()
	switch {
	case c.closing:
	case cmd.Has(command.Executes):
		tx := c.tx
		c.tx = transaction{}
		c.stopwatch.forwardsQueued(tx.queued)
		c.sender.Exec(reach, &tx.watched, tx.queued)
		c.track.forgetCaching()
	default:
		c.sender.Watch(reach, &c.tx.watched, args)
	}
}

// settleForwarded ends a batch that has left commands pending. If it is the last of its turn, the event
// loop may send them afterwards, and keep the client. Otherwise they are answered here.
func (c *client) settleForwarded(lastBatch bool) {
	if lastBatch && c.mayLeavePending() {
		c.sender.NoteWrite()
		if c.session.InLoop() && c.output.empty() { // with pending output, flush might leave the loop
			return
		}
	}
	c.sender.Flush()
}

func (c *client) mayLeavePending() bool {
	if c.track.on || c.subscriptions.count > 0 { // a push could overtake the replies
		return false
	}
	return !c.closing && !c.peers.pending() && !c.in.Large() // a large buffer is not kept beyond its turn
}

// refusalPause is how long a queue without a majority delays a refusal.
const refusalPause = time.Second

// forwardClient is a client as package forward sees it.
type forwardClient struct{ c *client }

func (f forwardClient) Track(cmd *command.Command, args [][]byte) { f.c.trackReads(cmd, args) }
func (f forwardClient) SendReplies()                              { f.c.flushBeforeWait() }
func (f forwardClient) Closing() bool                             { return f.c.closing }
func (f forwardClient) GiveUp(cause error)                        { f.c.answerUnblocked(cause) }
func (f forwardClient) Returned(u forward.Unit)                   { f.c.bound.sendReturned(u) }
func (f forwardClient) Unlocked(wait func())                      { f.c.withoutLock(wait) }

func (f forwardClient) NotePublished(by cache.NodeID) {
	f.c.peers.forwarded, f.c.peers.publisher = true, by
}

func (f forwardClient) AwaitPublished() {
	if f.c.peers.forwarded {
		f.c.peers.await(f.c)
	}
}

func (f forwardClient) Failed(name []byte) {
	s := f.c.server
	s.counts.commands[s.table.Lookup(name)].failed.Add(1)
}

func (f forwardClient) Resumed(cmd *command.Command, args [][]byte) {
	f.c.invalidateBlockedRead(cmd, args)
}

func (f forwardClient) Suspend(args [][]byte, timeout time.Duration) (context.Context, func()) {
	return f.c.suspend(args, timeout)
}

func (f forwardClient) Watch() (context.Context, func()) { return f.c.watchForHangUp() }

func (f forwardClient) Abandoned() bool {
	f.c.closing = f.c.closing || f.c.hungUp
	return f.c.hungUp
}

func (f forwardClient) CloseInDoubt(why error) {
	f.c.server.log.Info("RESP client closed: the outcome of its command is not known", "client", f.c.String(), "error", why)
	f.c.closing, f.c.restart.state = true, nil
}

// DelayRefusal is for workers that repeat a refused command at once, as Celery and BullMQ do. A pipeline
// pauses once.
func (f forwardClient) DelayRefusal(more bool) {
	c := f.c
	pipelined := c.refusals.inPipeline()
	if !pipelined {
		c.session.MayWait()
		sleep.For(c.server.stopped, refusalPause)
	}
	c.refusals.note(pipelined || more || c.morePipelined())
}
