// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// All replies of a pipeline wait for one commit. Until then a failover can undo the requests, so they
// are held: the client keeps each request with the protocol state in which it ran, and can forward it
// to the next primary (see recoverFrom).
//
// That gives the right result only if nothing has overtaken the held requests. Two rules ensure it:
//
//   - A request that could not be taken back waits for the commit before it runs; see mayFollow.
//   - No request is forwarded while others are held; see commitWait.settle.

// A commitWait holds back a client's replies until the writes that the client has made or read are
// committed.
type commitWait struct{ client *client }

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
	if err == nil {
		return
	}
	recovered := c.recoverFrom(err, held)
	if !recovered {
		c.client.mutedFrom = 0
		c.client.out.Truncate(0)
		forwardClient{c.client}.CloseInDoubt(err)
	}
}

// awaitTier waits until the backing tiers have stored the client's writes whose acknowledgement was
// deferred.
func (c commitWait) awaitTier() {
	await := keyspace.TakeDeferred(c.client.session)
	if await == nil {
		return
	}
	defer c.client.session.Stopwatch.BeginWait(keyspace.WaitStorage).End()
	c.client.session.MayWait()
	c.client.session.WritePermit.Release()
	await()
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

// If the primary is deposed during a commit, the new primary may have the first writes of a pipeline but
// not the rest. The replies of the surviving writes are valid. The other requests have had no effect, so they
// become ordinary forwarded calls, like the requests of any replica's client.

// recoverFrom handles the held requests of a failed commit. If the outcome of any request is unknown, it
// changes nothing and returns false.
func (c commitWait) recoverFrom(failure error, held *heldRequests) (recovered bool) {
	deposed := errors.Is(failure, replication.ErrDeposed)
	if !deposed && !errors.Is(failure, cache.ErrLoading) {
		return false
	}
	if held == nil { // No request is held, for example after a WATCH.
		return true
	}
	undone, known := c.findUndone(held.list, deposed)
	if !known || len(undone) == 0 {
		return known
	}
	// A read that has waited in vain for a primary is refused, and does not wait a second time.
	timedOut := !deposed && !errors.Is(failure, replication.ErrReadUndone)
	if timedOut || c.mayHaveGoneUnnoticed() {
		c.client.sender.RefuseRest(c.client.server.primary)
	}
	c.forwardUndone(held, undone)
	return true
}

// A requestFate is what a failed commit means for a held request.
type requestFate byte

const (
	fateUnknown   requestFate = iota
	fateUnrelated             // the request has used no database
	fateKept                  // the request's changes have survived, and so has everything that it could see
	fateUndone                // the request's changes are gone
	fateRead                  // the request has changed nothing, and may have seen changes that are gone
)

// findUndone returns the requests that have to run again. known is false if a request may have had an
// effect, or if running the requests again would change their order.
func (c commitWait) findUndone(list []heldRequest, deposed bool) (undone []*heldRequest, known bool) {
	lostWrite := false
	for i := range list {
		switch c.fateOf(&list[i], deposed) {
		case fateUnknown:
			return nil, false
		case fateKept:
			if lostWrite {
				return nil, false
			}
			undone = undone[:0] // The earlier reads have seen only what has survived.
		case fateUndone:
			lostWrite = true
			undone = append(undone, &list[i])
		case fateRead:
			undone = append(undone, &list[i])
		}
	}
	return undone, true
}

// fateOf returns what has become of a request. If deposed is false, the client's own writes are committed,
// and only its reads are in doubt.
func (c commitWait) fateOf(r *heldRequest, deposed bool) requestFate {
	if r.span.Term != nil {
		kept, _ := r.span.Fate()
		if !deposed || (kept && !c.client.server.host.Replicator.LacksReplicas()) {
			return fateKept
		}
	}
	if r.command == nil {
		return fateUnknown
	}
	regions := r.state.selected.Database().Regions
	if r.command.Has(command.Script | command.Executes | command.OtherDatabases) {
		regions = c.client.server.space.Regions()
	}
	_, undone := r.span.Fate()
	switch {
	case isPublish(r.command) && undone:
		return fateUndone
	case !regions.AnyOrdered() && !r.published:
		return fateUnrelated
	case r.command.Has(command.ReadOnly):
		return fateRead
	case !regions.Ordered(): // A failover does not undo the writes to other regions.
		return fateUnknown
	case undone:
		return fateUndone
	case r.span.Term == nil && !r.published:
		return fateRead
	}
	return fateUnknown
}

// maxRemoteAge is how long after its arrival the undone request of a client on another machine is still
// forwarded.
const maxRemoteAge = 5 * time.Second

// mayHaveGoneUnnoticed reports whether the client has probably timed out, although its connection still
// looks open. The outage that has deposed this host also delays the end of a connection from another machine.
func (c commitWait) mayHaveGoneUnnoticed() bool {
	client := c.client
	isLocal := !client.ip.IsValid() || client.ip.IsLoopback() || client.ip == netconn.IP(client.conn.LocalAddr().String())
	return !isLocal && client.server.uptime()-client.waits.arrived > maxRemoteAge
}

// forwardUndone sends the undone requests to the primary, and replaces their replies with the new ones.
func (c commitWait) forwardUndone(held *heldRequests, undone []*heldRequest) {
	client, sender := c.client, c.client.sender
	client.session.MayWait()
	replies, streamed := slices.Clone(client.out.B), client.out.Rest
	next := undone[0].from
	client.out.Truncate(next)
	// The client's surviving messages must be delivered before the primary publishes its later ones.
	client.pubsub.AwaitOwnMessages()

	state, tx := client.protocolState(), client.tx
	sender.Repeating = true
	for _, r := range undone {
		// The replies between two undone requests, such as the OK of SELECT or MULTI, are still valid.
		// Copy them in their original order.
		sender.WriteInOrder(replies[next:r.from])
		next = r.to
		if client.protocolState() != r.state {
			sender.Flush() // Commands that are sent together share one state.
			client.setProtocolState(r.state)
		}
		for _, args := range held.argsOf(r) {
			c.forwardOne(r, args)
		}
	}
	sender.Flush()
	sender.Repeating = false
	client.tx = tx
	// If the last request determines the connection's state, its second run has just done so.
	if !held.changesState || undone[len(undone)-1] != &held.list[len(held.list)-1] {
		client.setProtocolState(state)
	}

	if client.closing { // Replies are missing, so the connection must not be handed over at a restart.
		client.restart.state = nil
	} else {
		if streamed.At > next {
			streamed.At += len(client.out.B) - next
			client.out.Rest = streamed
		}
		client.out.B = append(client.out.B, replies[next:]...)
	}
	client.mutedFrom = len(client.out.B)
}

// forwardOne passes one undone request to the client's Sender. The request of a client that has gone is
// dropped, because the client may since have written a newer value through another host.
func (c commitWait) forwardOne(r *heldRequest, args [][]byte) {
	client := c.client
	client.tx = transaction{}
	if r.tx != nil {
		client.tx = *r.tx
	}
	from := len(client.out.B)
	switch {
	case client.closing:
	case !client.sender.Pending() && (forwardClient{client}).Abandoned():
	case client.sender.Refuses(client.server.primary):
		client.fail(keyspace.ErrLoading)
	case r.deadline != 0:
		client.sender.Block(client.server.primary, r.command, args, max(r.deadline-keyspace.Monotonic(), 1))
	default:
		client.relay.send(r.command, args)
	}
	// The Sender drops the replies of pending commands itself, but not a reply that is written at once.
	if client.replyMode != replyOn {
		client.out.Truncate(from)
	}
}
