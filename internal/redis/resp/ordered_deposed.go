// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// All replies of a pipeline wait for one commit. If the primary is deposed in the meantime, the new
// primary may have the pipeline's first writes but not the rest. The client then gets the real
// replies for the writes that survived. The others are repeated on the new primary if possible
// (ordered_repeat.go), and otherwise get LOADING. Dropping all replies instead would lose, for
// example, a job that was popped.

// A heldReply is a reply in client.out that may be sent only if the pending commit succeeds.
type heldReply struct {
	from, to int
	requests int32 // the number of requests that the range answers
	kind     heldKind
	database *keyspace.Database // the only database used; nil if the request may have used others
	span     replication.Span
	kept     keptRequest
}

// heldReplies holds the replies that wait for one commit, and a copy of their requests.
type heldReplies struct {
	list     []heldReply
	requests []byte
}

// A heldKind says when a held reply may be replaced by an error.
type heldKind byte

const (
	heldRead  heldKind = iota // a read, whose reply can always be replaced by an error
	heldWrite                 // a write, whose reply can be replaced if none of its changes survived
	// heldOpaque is a request whose reply cannot be replaced: it may have had effects outside the
	// databases, or has no reply.
	heldOpaque
)

// heldLists pools the lists of held replies, so that no client keeps the memory of its longest
// pipeline.
var heldLists = sync.Pool{New: func() any { return new(heldReplies) }}

// begin is called before a command runs. It returns whether the reply could be replaced by an error
// after a failed commit. Unless the command is read-only, it also starts recording which log
// entries the command writes.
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

// hold records the reply of a command that has just run and must wait for a commit. It
// returns false if the reply does not depend on the commit.
func (c commitWait) hold(cmd *command.Command, r heldReply) (held bool) {
	migrates := cmd.Has(command.Connection) && cmd.Has(command.MayReplicate)
	if !cmd.TouchesData() && !cmd.Has(command.Executes) && !migrates {
		return false
	}
	r.to = len(c.client.out.B)
	if c.client.replyMode != replyOn {
		r.kind = heldOpaque
	}
	if !cmd.Has(command.Script | command.Executes | command.OtherDatabases) {
		r.database = c.client.session.Database()
	}
	c.add(r)
	return true
}

func (c commitWait) add(r heldReply) {
	if c.client.held == nil {
		c.client.held = heldLists.Get().(*heldReplies)
	}
	c.client.held.list = append(c.client.held.list, r)
}

func (c commitWait) release() {
	if held := c.client.held; held != nil {
		clear(held.list)
		held.list, held.requests = held.list[:0], held.requests[:0]
		heldLists.Put(held)
		c.client.held = nil
	}
}

// revise replaces the replies that a failed commit has made wrong. If the
// outcome of any request is unknown, it changes nothing and returns false.
func (c commitWait) revise(failure error) (revised bool) {
	deposed := errors.Is(failure, replication.ErrDeposed)
	onlyReads := errors.Is(failure, cache.ErrLoading)
	if !deposed && !onlyReads {
		return false
	}
	if c.client.held == nil { // No reply is held, for example before a blocking pop.
		return true
	}
	var refused []heldReply
	for _, r := range c.client.held.list {
		stands, refusable := c.classifyReply(&r, deposed)
		switch {
		case stands:
		case refusable:
			refused = append(refused, r)
		default:
			return false
		}
	}
	switch {
	case len(refused) == 0:
	case c.mayRepeat(refused):
		c.repeat(refused)
	default:
		c.refuseHeld(refused)
	}
	return true
}

// classifyReply reports whether a held reply is still valid after a failed commit. If it is not,
// refusable reports whether the request is known to have had no effect.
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
	// This host was not deposed, so the client's own writes are committed, and only its reads are
	// in doubt. The reply is valid if the request held the write permit (its span has a term); any
	// other request has only read.
	if !deposed {
		return r.span.Term != nil, false
	}
	kept, undone := r.span.Fate()
	valid = kept && !c.client.server.config.Replicator.LacksReplicas()
	return valid, undone && r.kind == heldWrite && regions.Ordered()
}

// refuseHeld rebuilds the reply buffer with LOADING errors in place of the refused replies, and
// refuses the rest of the pipeline.
func (c commitWait) refuseHeld(refused []heldReply) {
	replies, rest, next := slices.Clone(c.client.out.B), c.client.out.Rest, 0
	c.client.out.Truncate(0)
	for _, r := range refused {
		c.client.out.B = append(c.client.out.B, replies[next:r.from]...)
		for range r.requests {
			c.client.fail(keyspace.ErrLoading)
		}
		next = r.to
	}
	if rest.At > next { // The final, streamed reply is kept, so move its offset.
		rest.At += len(c.client.out.B) - next
		c.client.out.Rest = rest
	}
	c.client.out.B = append(c.client.out.B, replies[next:]...)
	c.client.sender.RefuseRest(c.client.server.primary)
}
