// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// The replies of a pipeline wait for one commit. If the primary is deposed meanwhile, the history may have the first
// of its writes and lack the rest. The client then gets the replies of the first, which may have taken a job, and
// LOADING for the others.

// A heldReply is a part of client.out that depends on the commit.
type heldReply struct {
	from, to int
	requests int32 // that it answers
	kind     heldKind
	database *keyspace.Database // nil if the request may have used others too
	span     replication.Span
}

type heldKind byte

const (
	heldRead   heldKind = iota // it can always be refused
	heldWrite                  // it can be refused if the history has none of it
	heldOpaque                 // it may have had an effect outside the databases, or has no reply
)

// heldLists spares a client the memory of its longest pipeline.
var heldLists = sync.Pool{New: func() any { return new([]heldReply) }}

// begin precedes a command, and returns its kind.
func (c commitWait) begin(cmd *command.Command) heldKind {
	if cmd.Has(command.ReadOnly) {
		return heldRead
	}
	c.client.session.WritePermit.BeginSpan()
	changesClient := func(q command.Request) bool { return q.Command.Has(command.Connection | command.Selects) }
	switch {
	case c.client.replyMode != replyOn:
		return heldOpaque
	case cmd.Has(command.Executes) && slices.ContainsFunc(c.client.tx.queued, changesClient):
		return heldOpaque
	case cmd.Has(command.Write | command.Executes):
		return heldWrite
	}
	return heldOpaque
}

// hold follows a command whose reply waits for a commit.
func (c commitWait) hold(cmd *command.Command, r heldReply) {
	migrates := cmd.Has(command.Connection) && cmd.Has(command.MayReplicate)
	if !cmd.TouchesData() && !cmd.Has(command.Executes) && !migrates {
		return
	}
	r.to = len(c.client.out.B)
	if c.client.replyMode != replyOn {
		r.kind = heldOpaque
	}
	if !cmd.Has(command.Script | command.Executes | command.OtherDatabases) {
		r.database = c.client.session.Database()
	}
	c.add(r)
}

func (c commitWait) add(r heldReply) {
	if c.client.held == nil {
		c.client.held = heldLists.Get().(*[]heldReply)
	}
	*c.client.held = append(*c.client.held, r)
}

func (c commitWait) release() {
	if c.client.held != nil {
		clear(*c.client.held)
		*c.client.held = (*c.client.held)[:0]
		heldLists.Put(c.client.held)
		c.client.held = nil
	}
}

// revise follows a commit that has failed. It replaces the replies that are wrong, unless one is in doubt.
func (c commitWait) revise(failure error) (revised bool) {
	deposed := errors.Is(failure, replication.ErrDeposed)
	onlyReads := errors.Is(failure, cache.ErrLoading)
	if !deposed && !onlyReads {
		return false
	}
	if c.client.held == nil { // as before a pop that blocks
		return true
	}
	var refused []heldReply
	for _, r := range *c.client.held {
		stands, refusable := c.classifyReply(&r, deposed)
		switch {
		case stands:
		case refusable:
			refused = append(refused, r)
		default:
			return false
		}
	}
	c.refuseHeld(refused)
	return true
}

// classifyReply reports whether a reply is right, or else whether its request is known to have had no effect.
func (c commitWait) classifyReply(r *heldReply, deposed bool) (valid, refusable bool) {
	regions := c.client.server.space.Regions()
	if r.database != nil {
		regions = r.database.Regions
	}
	if r.from == r.to || !regions.AnyOrdered() {
		return true, false
	}
	if r.kind == heldRead {
		return false, true
	}
	if !deposed { // the writes are committed, but a request without the turn has only read
		return r.span.Term != nil, false
	}
	kept, undone := r.span.Fate()
	valid = kept && !c.client.server.config.Replicator.LacksReplicas()
	return valid, undone && r.kind == heldWrite && regions.Ordered()
}

func (c commitWait) refuseHeld(refused []heldReply) {
	if len(refused) == 0 {
		return
	}
	replies, rest, next := slices.Clone(c.client.out.B), c.client.out.Rest, 0
	c.client.out.Truncate(0)
	for _, r := range refused {
		c.client.out.B = append(c.client.out.B, replies[next:r.from]...)
		for range r.requests {
			c.client.fail(keyspace.ErrLoading)
		}
		next = r.to
	}
	if rest.At > next { // the last reply stays
		rest.At += len(c.client.out.B) - next
		c.client.out.Rest = rest
	}
	c.client.out.B = append(c.client.out.B, replies[next:]...)
	c.client.sender.RefuseRest(c.client.server.primary)
}
