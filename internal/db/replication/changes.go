// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"

	"lateral/internal/base/cache"
)

// A Change identifies the log record behind an event of a database, so that a watcher can wait until the
// event is final. The zero Change is committed.
type Change struct {
	replicator *Replicator
	ticket     uint64
	term       *Term // the term in which this host made the change; nil if the change arrived through the log
}

// A ChangeStatus says whether a change is final.
type ChangeStatus byte

// The statuses of a change. All but Pending are final.
const (
	Pending   ChangeStatus = iota
	Committed              // no failover can undo the change
	Undone                 // a failover has undone the change
	Unknown                // this host has discarded its log, and cannot tell whether the change has survived
)

// TicketOfChange returns the cache.Event.Ticket for a change that has just been made to a key.
func (o *Replicator) TicketOfChange(key string) (ticket uint64) {
	if o.Reads.alone.Load() {
		return 0
	}
	return o.log.LastChange(key)
}

// ChangeOf returns the change behind an event that has just been received from a database.
func (o *Replicator) ChangeOf(e *cache.Event) Change {
	c := Change{replicator: o, ticket: e.Ticket}
	// Only the ticket of a client's write names exactly the record behind the event. An expiry is not
	// logged, and a replica's log may be ahead of its keys.
	if isWrite := e.Kind == cache.Written || e.Kind == cache.Removed; isWrite && e.Origin == cache.Application {
		c.term = o.lastTerm.Load()
	}
	return c
}

// Status returns the change's current status. It takes no lock.
func (c Change) Status() ChangeStatus {
	if c.ticket == 0 {
		return Committed
	}
	log := c.replicator.log
	// Read the commit index first. If the ticket is still valid afterwards, both refer to the same log.
	committed := log.Committed()
	index, valid := log.IndexOf(c.ticket)
	switch {
	case valid && index <= committed:
		return Committed
	case valid:
		return Pending
	case c.term == nil:
		return Unknown
	case !c.term.settled():
		return Pending
	}
	switch kept, undone := c.term.spanOfRecord(index).Fate(); {
	case kept:
		return Committed
	case undone:
		return Undone
	}
	return Unknown
}

// Await waits until the change's status is final. It gives up when ctx is done, or when a client's commit
// would time out. The caller learns the result from Status.
func (c Change) Await(ctx context.Context) {
	err := c.replicator.AwaitRead(ctx, c.ticket)
	// This host has discarded its log. A commit of the term ends once the new primary has shown what has survived.
	if err == ErrReadUndone && c.term != nil {
		c.term.Await(ctx)
	}
}
