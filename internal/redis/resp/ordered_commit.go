// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A commitWait holds the replies of a client back until what it has written or read is committed.
type commitWait struct{ client *client }

// noteReads follows a command that has run on this member while writes were under way. Under the exclusive gate it
// may also precede it.
func (c commitWait) noteReads(cmd *command.Command, args [][]byte) {
	ks := c.client.session
	switch {
	case !cmd.TouchesData(), cmd.Has(command.Script): // the commands of a script count
	case cmd.Keys.Any() && !cmd.Has(command.Indirect):
		for key := range cmd.Keys.In(args) {
			ks.WritePermit.NoteRead(ks.Key(key))
		}
	case ks.Database().Regions.AnyOrdered():
		ks.WritePermit.NoteReadOfAll()
	}
}

// beforeNested is called before each command of a transaction or script.
func (c *client) beforeNested(cmd *command.Command, args [][]byte) {
	c.trackReads(cmd, args)
	if c.session.WritePermit.ReadsMayWait() {
		c.commit.noteReads(cmd, args)
	}
}

// await returns when the replies may be sent.
func (c commitWait) await() {
	c.awaitTier()
	commit := c.client.session.WritePermit.Finish()
	if !commit.Pending() {
		c.handleOutcome(nil)
		return
	}
	c.client.session.MayWait()
	c.handleOutcome(commit.Await(c.client.session.Context()))
}

// leaveToLoop reports whether the event loop is to wait for the commit, and keep the client.
func (c commitWait) leaveToLoop() bool {
	if !c.client.session.WritePermit.Uncommitted() || !c.client.session.InLoop() {
		return false
	}
	if !c.client.mayLeavePending() || !c.client.output.empty() || keyspace.HasDeferred(c.client.session) {
		return false
	}
	c.client.session.Release()
	c.client.loopHandler.awaited = c.client.session.WritePermit.Finish()
	return c.client.loopHandler.awaited.Pending()
}

// handleOutcome follows a commit. After an error the replies are revised, or else dropped, as they may be wrong.
func (c commitWait) handleOutcome(err error) {
	defer c.release()
	if err == nil {
		return
	}
	revised := c.revise(err)
	if !revised {
		c.client.out.Truncate(0)
		forwardClient{c.client}.CloseInDoubt(err)
	}
}
