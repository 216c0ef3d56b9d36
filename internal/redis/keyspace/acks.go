// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"slices"

	"lateral/internal/redis/wire"
)

// writeTracker records to which regions a session has written, for what has to follow.
type writeTracker struct {
	unacked       Regions // with Acks, in the current request
	unackedSince  int64   // no later than the first of those writes
	deferred      Regions // with a backing tier, in earlier requests; see DeferAcks
	deferredSince int64
	unsettled     Regions // since the last SettleEvents, while regions are watched
	written       Regions // for Acknowledged
}

// NoteWrite records that a region is about to be written to. The methods of the session call it
// themselves; it is exported for writes that are forwarded.
func (s *Session) NoteWrite(r *Region) {
	w := &s.writes
	if r.needsAcks.Load() {
		if len(w.unacked) == 0 {
			w.unackedSince = s.now
		}
		w.unacked = w.unacked.With(r)
	}
	s.NoteForwarded(r)
}

// NoteForwarded is NoteWrite for a write whose acknowledgements the primary waits for.
func (s *Session) NoteForwarded(r *Region) {
	w := &s.writes
	if s.space.WatchingEvents() {
		w.unsettled = w.unsettled.With(r)
	}
	if r.strict {
		s.MayWait()
	}
	if len(w.written) == 0 || w.written[0] != r { // most sessions write to one region
		w.written = w.written.With(r)
	}
}

// deferFlush reports whether a write to a region is to be held back, because the loop will send it
// together with others.
func (s *Session) deferFlush(r *Region) bool {
	if s.loop == nil {
		return false
	}
	s.loop.Defer(r)
	return true
}

// Finish ends a request. It waits, outside the gate, for the acknowledgements that the regions'
// settings demand. The error takes the place of the request's reply.
func (s *Session) Finish() error {
	s.EndRequest()
	if len(s.writes.unacked) == 0 {
		return nil
	}
	return awaitAcks(s)
}

// EndRequest is Finish for a session that cannot wait.
func (s *Session) EndRequest() {
	if s.fetchedBytes > 0 || len(s.fetched) > 0 {
		s.dropFetched()
	}
	s.wroteViaStore = false
	if s.fetch != nil && !s.Missed() {
		s.fetch.endRequest()
	}
}

func awaitAcks(s *Session) error {
	s.MayWait()
	s.WritePermit.Leave()
	unacked := s.writes.unacked
	s.writes.unacked = unacked[:0]
	return unacked.awaitAcks(s.ctx, s.writes.unackedSince)
}

// TakeAcks returns the wait of Session.Finish for another goroutine, or nil if there is nothing to wait for.
func TakeAcks(s *Session) (await func() error) {
	if len(s.writes.unacked) == 0 {
		return nil
	}
	unacked, since := s.writes.unacked, s.writes.unackedSince
	s.writes.unacked = nil
	return func() error { return unacked.awaitAcks(s.ctx, since) }
}

// DeferAcks may precede Finish or TakeAcks. If the request waits only for backing tiers, it leaves that to TakeDeferred, so
// that a pipeline costs one round trip to the tier. With crowded that wait has to come before the next request.
func DeferAcks(s *Session) (crowded bool) {
	w := &s.writes
	if len(w.unacked) == 0 || !w.unacked.All(func(r *Region) bool { return r.Backed() && r.backing.IsOnlyAck() }) {
		return false
	}
	if len(w.deferred) == 0 {
		w.deferredSince = w.unackedSince
	}
	w.deferred, w.unacked = w.deferred.With(w.unacked...), w.unacked[:0]
	return slices.ContainsFunc(w.deferred, func(r *Region) bool { return r.backing.Crowded() })
}

// HasDeferred reports whether TakeDeferred would return a wait.
func HasDeferred(s *Session) bool { return len(s.writes.deferred) > 0 }

// TakeDeferred is TakeAcks for the requests that DeferAcks has taken.
func TakeDeferred(s *Session) (await func()) {
	if !HasDeferred(s) {
		return nil
	}
	deferred, since := s.writes.deferred, s.writes.deferredSince
	s.writes.deferred = nil
	return func() { deferred.awaitAcks(s.ctx, since) }
}

func (rs Regions) awaitAcks(ctx context.Context, since int64) error {
	for _, r := range rs {
		if err := r.AwaitSince(ctx, since); err != nil {
			return wire.Error("NOREPLICAS " + err.Error())
		}
	}
	return nil
}

// Acknowledged waits until want peers have all that the session has written, or ctx ends. It returns
// how many have, in the region in which they are fewest.
func (s *Session) Acknowledged(ctx context.Context, want int) int {
	for _, r := range s.writes.written {
		r.sendHeld()
	}
	if len(s.writes.written) == 0 {
		return s.selected.db.Base.Acked(ctx, want)
	}
	fewest := s.writes.written[0].Acked(ctx, want)
	for _, r := range s.writes.written[1:] {
		fewest = min(fewest, r.Acked(ctx, want))
	}
	return fewest
}

// The refusals of Synced. The first has the words of Redis.
const (
	errNoLocalFiles  = wire.Error("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.")
	errSyncUnordered = wire.Error("ERR WAITAOF needs databases with Mode=ordered")
)

func (r *Region) persists() bool { return r.memory != nil && r.memory.Region.HasJournal() }

// AllSyncable reports whether the order can sync the changes of all regions to this host's disk.
func (rs Regions) AllSyncable() bool {
	return !slices.ContainsFunc(rs, func(r *Region) bool { return !r.Ordered || !r.persists() })
}

// Synced waits until all that the session has written is synced to the disks of this host, if own is 1, and of so
// many others, or until ctx ends. It returns the same two numbers for where that is so.
func (s *Session) Synced(ctx context.Context, own, others int) (onOwn, onOthers int, err error) {
	regions := s.writes.written
	if len(regions) == 0 {
		regions = Regions{s.selected.db.Base}
	}
	switch {
	case regions.AllSyncable():
	case own > 0 && !slices.ContainsFunc(regions, (*Region).persists):
		return 0, 0, errNoLocalFiles
	case own == 0 && s.Transaction().Active(): // it counts no host there, and so needs no order
	case !regions.Ordered():
		return 0, 0, errSyncUnordered
	case own > 0:
		return 0, 0, errNoLocalFiles
	}
	if s.Transaction().Active() { // its writes are not in the log yet
		return 0, 0, nil
	}
	isOwn, onOthers := s.WritePermit.replicator.AwaitSynced(ctx, own > 0, others)
	if isOwn && regions.AllSyncable() {
		onOwn = 1
	}
	return onOwn, onOthers, nil
}

// SettleEvents returns when the events of the session's writes have been handled. It is called
// before their replies are sent.
func (s *Session) SettleEvents() {
	for _, r := range s.writes.unsettled {
		s.space.Settle(r)
	}
	s.writes.unsettled = s.writes.unsettled[:0]
}
