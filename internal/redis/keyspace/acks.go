// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"slices"

	"lateral/internal/redis/wire"
)

// A writeTracker records which regions a session has written to, so that the session can wait for
// acknowledgements and keyspace events afterwards.
type writeTracker struct {
	// unacked holds the regions written by the current request whose settings require
	// acknowledgements. unackedSince is a time in ms no later than the first of these writes.
	unacked      Regions
	unackedSince int64
	// deferred holds the regions for which earlier requests still have to wait for a backing tier or
	// for the linked peers; see DeferAcks and ShareAcks.
	deferred      Regions
	deferredSince int64
	// sharing is the argument of the latest ShareAcks. sharedFailed is that argument while deferred holds a wait
	// for the linked peers.
	sharing, sharedFailed func(error)
	// unsettled holds the written regions whose keyspace events SettleEvents has not handled yet.
	// It is filled only while events are being watched.
	unsettled Regions
	// written holds every region that the session has written to, for Acknowledged and Synced.
	written Regions
}

// NoteWrite records that a region is about to be written to, so that the session later waits for
// the write's acknowledgements and keyspace events. The session's own write methods call it; it is
// exported for forwarded writes.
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

// NoteForwarded records that a write to a region is about to be forwarded to the primary. The
// primary waits for the acknowledgements, so the session does not.
func (s *Session) NoteForwarded(r *Region) {
	w := &s.writes
	if s.space.watchers.writes.Load() {
		w.unsettled = w.unsettled.With(r)
	}
	if r.strict {
		s.MayWait()
	}
	if len(w.written) == 0 || w.written[0] != r { // most sessions write to one region
		w.written = w.written.With(r)
	}
}

// deferFlush reports whether a write to r should be held back from peers. If the session runs in an
// event loop, it registers r with the loop, which sends several writes together.
func (s *Session) deferFlush(r *Region) bool {
	if s.loop == nil {
		return false
	}
	s.loop.Defer(r)
	return true
}

// Finish ends a request. It waits, outside the command lock, for the acknowledgements that the
// regions' settings require. If it returns an error, the client must get that error instead of the
// request's reply.
func (s *Session) Finish() error {
	s.EndRequest()
	if len(s.writes.unacked) == 0 {
		return nil
	}
	if w := &s.writes; w.sharing != nil && w.unacked.All(hasLinkedAcks) {
		w.deferUnacked()
		w.sharedFailed = w.sharing
		return nil
	}
	return awaitAcks(s)
}

func hasLinkedAcks(r *Region) bool { return r.linkedAcks }

// MayShareAcks reports whether all regions of the selected database have Acks=linked, and no other wait.
func MayShareAcks(s *Session) bool {
	db := s.selected.db
	return db.Base.linkedAcks && db.Regions.All(hasLinkedAcks)
}

// ShareAcks makes Finish leave the next request's wait for the linked peers to TakeDeferred, so that a pipeline costs
// one round trip. If that wait fails, it calls failed, and no reply may be sent. A nil function ends the sharing.
func ShareAcks(s *Session, failed func(error)) { s.writes.sharing = failed }

// HasShared reports whether TakeDeferred would return a wait for the linked peers.
func HasShared(s *Session) bool { return s.writes.sharedFailed != nil }

func (w *writeTracker) deferUnacked() {
	if len(w.deferred) == 0 {
		w.deferredSince = w.unackedSince
	}
	w.deferred, w.unacked = w.deferred.With(w.unacked...), w.unacked[:0]
}

// EndRequest releases the values fetched for the current request. It does not wait for
// acknowledgements, so a session that must not block calls it instead of Finish.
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
	defer s.Stopwatch.BeginWait(WaitCommit).End()
	s.MayWait()
	s.WritePermit.Release()
	unacked := s.writes.unacked
	s.writes.unacked = unacked[:0]
	return unacked.awaitAcks(s.ctx, s.writes.unackedSince)
}

// TakeAcks returns a function that waits for the acknowledgements of the current request, so that
// another goroutine can do the waiting. It returns nil if there is nothing to wait for.
func TakeAcks(s *Session) (await func() error) {
	if len(s.writes.unacked) == 0 {
		return nil
	}
	unacked, since := s.writes.unacked, s.writes.unackedSince
	s.writes.unacked = nil
	return func() error { return unacked.awaitAcks(s.ctx, since) }
}

// DeferAcks postpones the current request's wait for acknowledgements if the request waits only for
// backing tiers. The wait is later returned by TakeDeferred, so a whole pipeline costs one round
// trip to the tier. Call DeferAcks before Finish or TakeAcks.
//
// If crowded is true, the tier is falling behind, and the caller must do the deferred wait before
// the next request.
func DeferAcks(s *Session) (crowded bool) {
	w := &s.writes
	if len(w.unacked) == 0 || !w.unacked.All((*Region).Backed) {
		return false
	}
	w.deferUnacked()
	return slices.ContainsFunc(w.deferred, func(r *Region) bool { return r.backing != nil && r.backing.Crowded() })
}

// HasDeferred reports whether TakeDeferred would return a wait.
func HasDeferred(s *Session) bool { return len(s.writes.deferred) > 0 }

// TakeDeferred returns a function that waits for the acknowledgements postponed by DeferAcks or
// ShareAcks, or nil if there are none.
func TakeDeferred(s *Session) (await func()) {
	if !HasDeferred(s) {
		return nil
	}
	deferred, since, failed := s.writes.deferred, s.writes.deferredSince, s.writes.sharedFailed
	s.writes.deferred, s.writes.sharedFailed = nil, nil
	return func() {
		if err := deferred.awaitAcks(s.ctx, since); err != nil && failed != nil {
			failed(err)
		}
	}
}

func (rs Regions) awaitAcks(ctx context.Context, since int64) error {
	for _, r := range rs {
		if err := r.AwaitSince(ctx, since); err != nil {
			return wire.Error("NOREPLICAS " + err.Error())
		}
	}
	return nil
}

// Acknowledged implements WAIT. It blocks until want peers have acknowledged all of the session's
// writes, or ctx is done. It returns the number of peers that have acknowledged, taking the minimum
// over the regions written.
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

// Errors returned by Synced. errNoLocalFiles uses the same text as Redis.
const (
	errNoLocalFiles  = wire.Error("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.")
	errSyncUnordered = wire.Error("ERR WAITAOF needs databases with Mode=ordered")
)

func (r *Region) persists() bool { return r.memory != nil && r.memory.Persists }

// AllSyncable reports whether every region is ordered (written only by the primary) and persisted,
// so that the replicator can sync its changes to this host's disk.
func (rs Regions) AllSyncable() bool {
	return !slices.ContainsFunc(rs, func(r *Region) bool { return !r.Ordered || !r.persists() })
}

// Synced implements WAITAOF. It blocks until the session's writes are on the disks of numReplicas
// other hosts and, if numLocal is 1, on this host's disk. It returns early when ctx is done. onOwn
// is 1 if the writes are synced locally, and onOthers is the number of other hosts that have synced
// them.
func (s *Session) Synced(ctx context.Context, numLocal, numReplicas int) (onOwn, onOthers int, err error) {
	regions := s.writes.written
	if len(regions) == 0 {
		regions = Regions{s.selected.db.Base}
	}
	// Reject requests that these regions cannot satisfy.
	switch {
	case regions.AllSyncable():
	case numLocal > 0 && !slices.ContainsFunc(regions, (*Region).persists):
		return 0, 0, errNoLocalFiles
	// Inside a transaction the answer is always zero, so the mode does not matter.
	case numLocal == 0 && s.Transaction().Active():
	case !regions.Ordered():
		return 0, 0, errSyncUnordered
	case numLocal > 0:
		return 0, 0, errNoLocalFiles
	}
	// A transaction's writes are not in the log yet, so no host has synced them.
	if s.Transaction().Active() {
		return 0, 0, nil
	}
	isOwn, onOthers := s.WritePermit.replicator.AwaitSynced(ctx, numLocal > 0, numReplicas)
	if isOwn && regions.AllSyncable() {
		onOwn = 1
	}
	return onOwn, onOthers, nil
}

// SettleEvents blocks until the keyspace events of the session's writes have been handled. Call it
// before sending the replies to these writes.
func (s *Session) SettleEvents() {
	for _, r := range s.writes.unsettled {
		s.space.Settle(r)
	}
	s.writes.unsettled = s.writes.unsettled[:0]
}

// TrySettleEvents replaces Session.SettleEvents for a caller that must not block. It returns false if
// events of the session's writes may still have to be handled.
func TrySettleEvents(s *Session) (settled bool) {
	s.writes.unsettled = slices.DeleteFunc(s.writes.unsettled, s.space.isSettled)
	return len(s.writes.unsettled) == 0
}
