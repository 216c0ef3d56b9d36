// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
)

func (s *Server) executorConfig() forward.ExecutorConfig {
	return forward.ExecutorConfig{Table: s.table, Catalog: Catalog, AnswerLimit: s.replyLimit, Logger: s.log, Libraries: s.host.Libraries,
		SlowThreshold: &s.stats.SlowLog.SlowThreshold}
}

// settleForwarded sends the forwarded commands that a batch of requests has left pending, and waits
// for their replies. After the last batch of the available input, it may instead leave them for the
// event loop to send, so that the client stays in the loop.
func (c *client) settleForwarded(lastBatch bool) {
	if lastBatch && c.mayLeavePending() {
		c.sender.NoteWrite()
		// Leave them to the loop only if no output is pending. Otherwise sending their replies
		// might block.
		if c.session.InLoop() && c.output.empty() {
			return
		}
	}
	c.sender.Flush()
}

// mayLeavePending reports whether the client's replies may be sent later by a callback, so that the
// event loop can move on to other clients.
func (c *client) mayLeavePending() bool {
	if c.pubsub.Tracking.On || c.pubsub.Subscriptions() > 0 { // A message or invalidation could overtake the replies.
		return false
	}
	// A large input buffer is freed when the turn ends, so no pending command may still point into
	// it.
	return !c.closing && !c.pubsub.WaitsForPeers() && !c.in.Large()
}

// forwardClient adapts a client to the forward.Client interface.
type forwardClient struct{ c *client }

func (f forwardClient) Track(cmd *command.Command, args [][]byte) { f.c.pubsub.TrackReads(cmd, args) }
func (f forwardClient) SendReplies()                              { f.c.flushBeforeWait() }
func (f forwardClient) Closing() bool                             { return f.c.closing }
func (f forwardClient) Muted() bool                               { return f.c.replyMode != replyOn }
func (f forwardClient) GiveUp(cause error)                        { f.c.answerUnblocked(cause) }
func (f forwardClient) Returned(u forward.Unit)                   { f.c.bound.sendReturned(u) }
func (f forwardClient) Unlocked(wait func())                      { f.c.withoutLock(wait) }

func (f forwardClient) SendLongReply(reply string) {
	f.c.flushBeforeWait()
	if !f.c.closing {
		f.c.awaitOutputRoom()
		f.c.write(borrow.Bytes(reply), true) // if this write fails, so does the next read or write
	}
}

func (f forwardClient) NotePublished(by cache.NodeID) {
	f.c.pubsub.NoteForwarded(by)
}

func (f forwardClient) AwaitPublished() {
	f.c.pubsub.AwaitForwarded()
}

func (f forwardClient) Record(s *command.Sample)          { f.c.stopwatch.Record(s) }
func (f forwardClient) RecordErrors(e command.ErrorCount) { f.c.counters.CountErrors(e) }
func (f forwardClient) RecordAction(a keyspace.Action)    { f.c.admin.RecordAction(a) }

func (f forwardClient) Suspend(args [][]byte, timeout time.Duration) (context.Context, func()) {
	return f.c.suspend(args, timeout)
}

func (f forwardClient) Watch() (context.Context, func()) { return f.c.watchForHangUp() }

func (f forwardClient) Abandoned() bool {
	f.c.hungUp = f.c.hungUp || rawsock.HungUp(f.c.conn)
	f.c.closing = f.c.closing || f.c.hungUp
	return f.c.hungUp
}

func (f forwardClient) OutwaitsImports() bool { return f.c.admin.HasImported() }

func (f forwardClient) CloseInDoubt(why error) {
	f.c.logInDoubt(why)
	f.c.closing, f.c.restart.state = true, nil
}

func (f forwardClient) Conn() forward.Conn {
	return replication.Client{Conn: f.c.conn, Prompt: f.c.server.uptime()-f.c.waits.arrived < forward.PromptReply}
}

func (c *client) logInDoubt(why error) {
	c.server.log.Info("RESP client closed: the outcome of its command is not known", "client", c.String(), "error", why)
}
