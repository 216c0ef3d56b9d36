// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"sync"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// All replies of a pipeline wait for one commit. Until then a failover can undo the requests, so they
// are held: the client keeps each request with the protocol state in which it ran, and can forward it
// to the next primary (ordered_undone.go).
//
// That gives the right result only if nothing has overtaken the held requests. Two rules ensure it:
//
//   - A request that could not be taken back waits for the commit before it runs; see mayFollow.
//   - No request is forwarded while others are held; see commitWait.settle.

// A protocolState is the part of a connection's state that determines what a request does and how it
// is answered.
type protocolState struct {
	selected keyspace.Selection
	login    *login
	resp3    bool
	replies  replyMode
	excepted bool // trackState.excepted
}

func (c *client) protocolState() protocolState {
	return protocolState{c.session.Selection(), c.access.login.Load(), c.out.RESP3, c.replyMode, c.track.excepted}
}

func (c *client) restoreProtocolState(s protocolState) {
	c.session.Restore(s.selected)
	c.access.login.Store(s.login)
	if s.resp3 != c.out.RESP3 {
		c.setProtocol(s.resp3)
	}
	c.replyMode, c.track.excepted = s.replies, s.excepted
}

// A heldRequest is a request, or a series of them, whose reply is valid only if the pending commit
// succeeds.
type heldRequest struct {
	command *command.Command // nil if the request cannot run again
	state   protocolState    // as it was before the request ran
	tx      *transaction     // the transaction of an EXEC
	// deadline is when a read that has blocked would have timed out. It is zero for other requests.
	deadline time.Duration

	first, count int32 // the arguments in heldRequests.args
	from, to     int   // the reply in client.out; empty if replies were turned off
	// span is the part of the log on which the reply depends. It has no term if the request has neither
	// written nor published a message that waits for the commit.
	span      replication.Span
	published bool // the request has published a message
}

// heldRequests lists the requests that wait for one commit, in order.
type heldRequests struct {
	list []heldRequest
	// args points into the input buffer, which is not read into until the commit has ended.
	args [][][]byte
	// changesState is true if the last request leaves the connection in a state that depends on its
	// outcome. No request may follow it.
	changesState bool
	firstPopAt   time.Time // when the first pop was held, or zero; see ordered_putback.go
}

// heldLists pools the lists of held requests, so that no client keeps the memory of its longest
// pipeline.
var heldLists = sync.Pool{New: func() any { return new(heldRequests) }}

func (h *heldRequests) release() {
	clear(h.list)
	clear(h.args)
	*h = heldRequests{list: h.list[:0], args: h.args[:0]}
	heldLists.Put(h)
}

// mayFollow reports whether a request may run while earlier requests are held. That is the case if it
// will be held too, or if its only effect is on the protocol state or the transaction. cmd is nil for
// an unknown command.
func (c commitWait) mayFollow(cmd *command.Command, args [][]byte) bool {
	tx, permit := &c.client.tx, &c.client.session.WritePermit
	switch {
	case c.client.held.changesState:
		return false
	case cmd == nil, tx.open && !cmd.Has(command.NoQueue):
		return true
	// A message waits for the commit only if its client has written.
	case cmd.Has(command.Executes):
		return !tx.has(command.Connection) && (permit.Held() || tx.has(command.Write) || !tx.has(command.MayReplicate))
	case isPublish(cmd):
		return permit.Held()
	// A write that runs again gets a new version, which WATCH would take for a change.
	case cmd.Has(command.Watches):
		return false
	case cmd.Has(command.Connection):
		return cmd.Has(command.Queues) || (cmd.OnlySetsState != nil && cmd.OnlySetsState(args))
	}
	// This leaves the data commands, and simple commands such as SELECT, ECHO and PING. It excludes WAIT.
	return cmd.TouchesData() || cmd.Control == nil || cmd.Has(command.Probe)
}

// has reports whether a queued command has one of the flags.
func (tx *transaction) has(flags command.Flag) bool {
	for q := range tx.each {
		if q.Command.Has(flags) {
			return true
		}
	}
	return false
}

// begin is called before a command runs, and notes in r what the command is about to change. Unless the
// command is read-only, it also starts recording which log entries the command writes.
func (c commitWait) begin(r *heldRequest, cmd *command.Command) {
	r.command, r.state = cmd, c.client.protocolState()
	if cmd.Has(command.ReadOnly) {
		return
	}
	c.client.session.WritePermit.BeginSpan()
	if cmd.Has(command.Executes) {
		r.tx = new(c.client.tx)
	}
}

// end is called right after the command has run.
func (c commitWait) end(r *heldRequest) {
	if !r.command.Has(command.ReadOnly) {
		permit := &c.client.session.WritePermit
		r.span, r.published = permit.EndSpan(), permit.Published()
	}
}

// hold keeps a request that has just been answered, and the further requests of its series, if its reply
// depends on the pending commit. The reply starts at offset from in client.out.
func (c commitWait) hold(r *heldRequest, from int, args [][]byte, series [][][]byte) {
	cmd := r.command
	usesData := cmd.Has(command.ReadOnly|command.Write) || (r.tx != nil && r.tx.runnable())
	waitingMessage := r.published && r.span.Term != nil
	// A request without a reply at this point was restarted on the primary, and is already answered.
	if (!usesData && !waitingMessage) || from == len(c.client.out.B) {
		return
	}
	r.from, r.to = from, len(c.client.out.B)
	if c.client.replyMode != replyOn {
		r.to = from
	}
	held := c.requests()
	if r.to > r.from { // A client that has turned replies off uses a pop only to remove the item.
		held.notePop(cmd)
	}
	if tx := r.tx; tx != nil {
		// If a watched key changes before the transaction runs again, its commands must have no effect. A
		// SELECT can be taken back, but a command such as CONFIG SET or CLIENT SETNAME cannot.
		connection, conditional := tx.has(command.Connection), tx.watched.Len() > 0
		held.changesState = connection || (conditional && tx.has(command.Selects))
		if connection && conditional {
			r.command = nil
		}
	} else if cmd.Has(command.Connection) {
		r.command = nil
	}
	r.first, r.count = int32(len(held.args)), int32(1+len(series))
	held.args = append(append(held.args, args), series...)
	held.list = append(held.list, *r)
}

// holdUnrepeatable makes the replies so far depend on the pending commit. If the commit fails, the
// connection is closed.
func (c commitWait) holdUnrepeatable() {
	held := c.requests()
	held.list = append(held.list, heldRequest{})
}

func (c commitWait) requests() *heldRequests {
	if c.client.held == nil {
		c.client.held = heldLists.Get().(*heldRequests)
	}
	return c.client.held
}

// argsOf returns the arguments of each request in a series.
func (h *heldRequests) argsOf(r *heldRequest) [][][]byte {
	return h.args[r.first:][:r.count]
}
