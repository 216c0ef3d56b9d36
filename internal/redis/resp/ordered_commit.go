// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A commitWait holds back a client's replies until the writes that the client has made or read are
// committed.
type commitWait struct{ client *client }

// beforeNested records the reads of a command inside a transaction or script, for client-side
// caching and for the commit wait. It is called before the command runs.
func (c *client) beforeNested(cmd *command.Command, args [][]byte) {
	c.trackReads(cmd, args)
	if c.session.WritePermit.ReadsMayWait() {
		redis.NoteReads(c.session, cmd, args)
	}
}

// await blocks until the client's replies may be sent.
func (c commitWait) await() {
	c.awaitTier()
	commit := c.client.session.WritePermit.Finish()
	if !commit.Pending() {
		c.handleOutcome(nil)
		return
	}
	c.client.session.MayWait()
	wait := c.client.session.Stopwatch.BeginWait(keyspace.WaitCommit)
	err := commit.Await(c.client.session.Context())
	wait.EndAs(commitWaitReason(err))
	c.handleOutcome(err)
}

// settle waits for the pending commit, if there is one. It must be called before a request is forwarded,
// which would otherwise overtake the requests that the commit turns out to have lost. The connection may
// be closing afterwards.
func (c commitWait) settle() {
	if c.client.held != nil || c.client.session.WritePermit.Uncommitted() {
		c.client.session.Release()
		c.await()
	}
}

// commitWaitReason returns what a commit with the given result has waited for. If another host has
// become the primary, no replica or disk was slow.
func commitWaitReason(result error) keyspace.Wait {
	if errors.Is(result, replication.ErrDeposed) {
		return keyspace.WaitFailover
	}
	return keyspace.WaitCommit
}

// leaveToLoop tries to hand the wait for the commit to the event loop, so that the client need not
// leave the loop. It reports whether it did.
func (c commitWait) leaveToLoop() bool {
	if !c.client.session.WritePermit.Uncommitted() || !c.client.session.InLoop() || c.client.sender.Pending() {
		return false
	}
	if !c.client.mayLeavePending() || !c.client.output.empty() || keyspace.HasDeferred(c.client.session) {
		return false
	}
	c.client.session.Release()
	c.client.loopHandler.awaited = c.client.session.WritePermit.Finish()
	pending := c.client.loopHandler.awaited.Pending()
	if pending {
		c.client.stopwatch.beginCommitWait()
	}
	return pending
}

// handleOutcome processes the result of a commit. After an error, the replies that waited for the
// commit may be wrong. They are corrected if possible; otherwise they are dropped and the
// connection is closed.
func (c commitWait) handleOutcome(err error) {
	c.client.stopwatch.endCommitWait(err)
	held := c.client.held
	if held != nil {
		c.client.held = nil
		defer held.release()
	}
	abandoned := c.putBackIfAbandoned(held, err)
	if abandoned || err == nil {
		return
	}
	recovered := c.recoverFrom(err, held)
	if !recovered {
		c.client.mutedFrom = 0
		c.client.out.Truncate(0)
		forwardClient{c.client}.CloseInDoubt(err)
	}
}
