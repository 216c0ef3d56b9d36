// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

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
		if !deposed || (kept && !c.client.server.config.Replicator.LacksReplicas()) {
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
	awaitOwnMessages(client)

	state, tx := client.protocolState(), client.tx
	sender.Repeating = true
	for _, r := range undone {
		// The replies between two undone requests, such as the OK of SELECT or MULTI, are still valid.
		// Copy them in their original order.
		sender.WriteInOrder(replies[next:r.from])
		next = r.to
		if client.protocolState() != r.state {
			sender.Flush() // Commands that are sent together share one state.
			client.restoreProtocolState(r.state)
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
		client.restoreProtocolState(state)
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
