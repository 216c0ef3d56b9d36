// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/db/order"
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
	span     order.Span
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
	c.session.Turn.BeginSpan()
	changesClient := func(q command.Request) bool { return q.Command.Has(command.Connection | command.Selects) }
	switch {
	case c.replyMode != replyOn:
		return heldOpaque
	case cmd.Has(command.Executes) && slices.ContainsFunc(c.tx.queued, changesClient):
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
	r.to = len(c.out.B)
	if c.replyMode != replyOn {
		r.kind = heldOpaque
	}
	if !cmd.Has(command.Script | command.Executes | command.OtherDatabases) {
		r.database = c.session.Database()
	}
	c.add(r)
}

func (c commitWait) add(r heldReply) {
	if c.held == nil {
		c.held = heldLists.Get().(*[]heldReply)
	}
	*c.held = append(*c.held, r)
}

func (c commitWait) release() {
	if c.held != nil {
		clear(*c.held)
		*c.held = (*c.held)[:0]
		heldLists.Put(c.held)
		c.held = nil
	}
}

// revise follows a commit that has failed. It replaces the replies that are wrong, unless one is in doubt.
func (c commitWait) revise(failure error) (revised bool) {
	deposed := errors.Is(failure, order.ErrDeposed)
	onlyReads := errors.Is(failure, cache.ErrLoading)
	if !deposed && !onlyReads {
		return false
	}
	if c.held == nil { // as before a pop that blocks
		return true
	}
	var refused []heldReply
	for _, r := range *c.held {
		stands, refusable := c.judge(&r, deposed)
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

// judge reports whether a reply is right, or else whether its request is known to have had no effect.
func (c commitWait) judge(r *heldReply, deposed bool) (stands, refusable bool) {
	regions := c.server.space.Regions()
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
	stands = kept && !c.server.config.Order.LacksReplicas()
	return stands, undone && r.kind == heldWrite && regions.Ordered()
}

func (c commitWait) refuseHeld(refused []heldReply) {
	if len(refused) == 0 {
		return
	}
	replies, rest, next := slices.Clone(c.out.B), c.out.Rest, 0
	c.out.Truncate(0)
	for _, r := range refused {
		c.out.B = append(c.out.B, replies[next:r.from]...)
		for range r.requests {
			c.fail(keyspace.ErrLoading)
		}
		next = r.to
	}
	if rest.At > next { // the last reply stays
		rest.At += len(c.out.B) - next
		c.out.Rest = rest
	}
	c.out.B = append(c.out.B, replies[next:]...)
	c.sender.RefuseRest(c.server.primary)
}
