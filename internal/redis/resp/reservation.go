// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A command that takes more than a little memory reserves it first (keyspace.Work), on all hosts if it writes:
//
//  1. The primary evicts keys for it, in steps between which others write.
//  2. When its copies have those evictions, each host turns the gaps that they have left into free pages.
//  3. The command runs, and the reservation ends with its reply.
//
// No lock is held up to the third step, so other clients wait only for the command itself. The large commands of one
// host take turns. What a request needs is estimated from its words, and a command that claims more runs again.

// A reservation is that of one client.
type reservation struct {
	*client
	owner uint64 // the Caller of the session while the client has the server's turn, and else 0
	work  keyspace.Work
}

const (
	// turnTime bounds the wait for the large commands of others, each of which may wait for a primary.
	turnTime = time.Minute
	// reservePoll is how often the primary is asked while other hosts have reserved its memory.
	reservePoll = 20 * time.Millisecond
)

// A reach is the hosts on which a command takes memory.
type reach bool

const (
	thisHost reach = false
	allHosts reach = true
)

func reachOf(cmd *command.Command) reach { return reach(cmd.Has(command.Write | command.Executes)) }

// workOf estimates what a request takes beside the client's buffer and the slices of its words. A primary that gets
// it from another host has as much, in the message and its slices.
func workOf(cmd *command.Command, args [][]byte) keyspace.Work {
	const wordFraming, recordFraming, entryBytes = 4, 24, 64
	size, words, keys := int64(wire.Size(args)), int64(len(args)), int64(cmd.KeyCount(args))
	var w keyspace.Work
	switch {
	case !cmd.Has(command.Write):
		w.Buffers = size // the message to the primary, or else the reply
	case cmd.EditsInSteps(args):
		w.Buffers = size + wordFraming*words // one record, which the log and the queue for the disk share
	case !sharesValues(cmd, args):
		w.Buffers = 2 * (size + recordFraming*keys) // an edit and its record, or short records in both
	}
	if cmd.Has(command.DenyOOM) {
		w.Growth = cmd.StoredBytes(size, words) + entryBytes*keys
	}
	return w
}

// sharesValues reports whether the records of a request refer to its values, and do not copy them.
func sharesValues(cmd *command.Command, args [][]byte) bool {
	return cmd.Has(command.Stores) && keyspace.SharesValue(int64(wire.Size(args)/cmd.KeyCount(args)))
}

// prepareSlices evicts for the slices of a request's words, which may take as much as its buffer. prepare would
// come too late for those, but reports a refusal.
func (r *reservation) prepareSlices(size int) {
	buffers := &r.server.budget
	w := keyspace.Work{Buffers: buffers.used.Load()}
	overdraws := buffers.exceeds(0, buffers.pool()) && r.in.Large() // a full host has room for the pool
	if overdraws && r.server.space.Budget().NeedsReservation(w) {
		r.sender.Flush()
		r.raise(w, thisHost)
	}
	if r.server.isLarge(size) { // they count among the buffers, for which raise frees no pages
		r.sender.Flush()
		r.session.MayWait()
		r.flushBeforeWait()
		r.session.Turn.Leave()
		r.awaitPages(size)
	}
}

// prepareQueue evicts once for a transaction that overdraws the pool beside the buffers of others. A full host has
// room for the pool or for one transaction, but not for both.
func (r *reservation) prepareQueue() {
	buffers := &r.server.budget
	others := buffers.used.Load() - r.memory.sizes[queuedCommands] - r.memory.sizes[requestBuffer]
	if r.tx.hasRoom || others <= buffers.pool()/2 || !buffers.exceeds(0, buffers.pool()) {
		return
	}
	r.tx.hasRoom = true
	w := keyspace.Work{Buffers: buffers.share.Load()}
	if r.server.space.Budget().NeedsReservation(w) {
		r.sender.Flush()
		r.raise(w, thisHost) // EXEC reports a refusal
	}
}

// prepare reserves what a large request or transaction needs, and returns why that is refused.
func (r *reservation) prepare(cmd *command.Command, args [][]byte) error {
	var w keyspace.Work
	executes := cmd.Has(command.Executes) && r.tx.runnable()
	switch {
	case executes:
		w = r.tx.work
	case r.tx.open || cmd.Has(command.Blocking):
		return nil
	default:
		w = workOf(cmd, args)
	}
	own := r.memory.sizes[requestBuffer] + r.memory.sizes[queuedCommands]
	w.Buffers += own
	if cmd.Has(command.Write) && r.server.primaryProcess() != 0 && !r.sendsInPlace(cmd, args) {
		w.Buffers += int64(wire.Size(args)) // this host keeps its message while it receives the records
	}
	if r.server.space.Budget().NeedsReservation(w) {
		w.Buffers += max(r.server.budget.used.Load()-own, 0) // what other clients hold takes of the same room
		r.sender.Flush()
		if err := r.raise(w, reachOf(cmd)); err != nil {
			return err
		}
	}
	if !executes {
		return nil
	}
	r.tx.unpack()
	return r.check(cmd, args)
}

// sendsInPlace reports whether the buffer of a request becomes its message to the primary. A light host and a client
// that caches keys have more to do around a write.
func (r *reservation) sendsInPlace(cmd *command.Command, args [][]byte) bool {
	return forward.TravelsAsItIs(cmd) && r.in.CanSurrender(args) && !r.server.isLight() && !r.track.on
}

// repeat runs a request again that was Short, or refuses it.
func (r *reservation) repeat(cmd *command.Command, args [][]byte) {
	short := r.session.TakeShortage()
	r.shrinkReplyBuffer()
	raised := r.raiseResults(keyspace.NextClaim(r.session, short), reachOf(cmd))
	if raised {
		r.route(cmd, args, nil)
	} else {
		r.refuse(cmd, args, short)
	}
}

// Reserve is that of forward.Client.
func (f forwardClient) Reserve(bytes int64, repeat func()) (repeated bool) {
	r := &f.c.reservation
	if !r.held() {
		defer r.end()
	}
	repeated = r.raiseResults(bytes, allHosts)
	if repeated {
		repeat()
	}
	return repeated
}

func (r *reservation) held() bool { return r.owner != 0 }

func (r *reservation) raiseResults(bytes int64, hosts reach) (raised bool) {
	if bytes <= r.work.Results+r.work.Growth {
		return false
	}
	w := keyspace.Work{Buffers: max(r.work.Buffers, r.server.budget.used.Load()), Results: bytes}
	return r.raise(w, hosts) == nil
}

func noRoomFor(w keyspace.Work) wire.Shortage {
	return wire.Short(0, "the command needs %d MiB to work in, for which maxmemory leaves no room: ask for less at once", w.Total()>>20)
}

// raise replaces the reservation by a larger one. end must follow in any case.
func (r *reservation) raise(w keyspace.Work, hosts reach) error {
	s, budget := r.server, r.server.space.Budget()
	if budget.Bound() > 0 && w.Total() > budget.MostWork() {
		return noRoomFor(w)
	}
	r.session.MayWait()
	r.flushBeforeWait()
	r.session.Turn.Leave()
	r.noteWait()
	defer r.endWait()
	ctx, cancel := s.untilStop(r.session.Context())
	defer cancel(nil)
	ctx, stop := context.WithTimeout(ctx, turnTime)
	defer stop()
	if err := r.takeTurn(ctx); err != nil {
		return err
	}
	r.work = w
	// The measurement of this host's heap would else charge the request's buffer to the data, and the primary would
	// evict for it twice. The primary alone decides, so a refusal here has no effect.
	budget.Reserve(r.owner, w)
	request := workRequest{Owner: r.owner, Work: w}
	if err := s.clearOnPrimary(ctx, request); err != nil {
		return err
	}
	s.compact(ctx, request, hosts)
	return nil
}

func (r *reservation) takeTurn(ctx context.Context) error {
	if r.held() {
		return nil
	}
	select {
	case r.server.turn <- struct{}{}:
		r.owner = r.session.Caller()
		return nil
	case <-ctx.Done():
		return wire.ErrNoRoom
	}
}

// finish answers the request for which there is a reservation, and ends that.
func (r *reservation) finish() {
	r.sender.Flush()
	r.flushBeforeWait()
	r.awaitOutputRoom()
	r.end()
}

func (r *reservation) end() {
	if !r.held() {
		return
	}
	s := r.server
	s.space.Budget().Reserve(r.owner, keyspace.Work{})
	s.config.Bus.Request(verbReserve, workRequest{Owner: r.owner}.encode())
	r.owner, r.work = 0, keyspace.Work{}
	<-s.turn
}
