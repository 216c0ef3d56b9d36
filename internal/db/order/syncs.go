// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"encoding/binary"
	"math"

	"lateral/internal/base/valuecodec"
)

// The files get each change before it is answered, but they are synced only a few times a second. Two things make a
// host sync at once: SyncAlways, and a member that asks for it on behalf of AwaitSynced.
//
// With SyncAlways the primary and its followers sync side by side. A follower acknowledges what it has synced, so after
// a stall of its disk it is left out like any slow copy. If the primary's disk stalls, it commits what a follower has synced.
// Writes stop only if no disk takes them.

// syncs is the progress of this host's disk in the log of the present epoch.
type syncs struct {
	*core
	roster    *roster
	lead      *lead
	following *following
	reads     *reads

	always  bool
	lagging bool   // the files are behind, as of the last review
	wanted  uint64 // the largest index that a member has asked for, this one included
	running bool   // a goroutine syncs
	resets  uint64 // a sync that has begun before the last says nothing about the present log
	done    filePlace
}

// A filePlace is how far the files have the log.
type filePlace struct {
	index  uint64
	commit uint64 // on the primary: the last one whose changes are all before the index
}

// A syncPoint is an index in the log of an epoch.
type syncPoint struct {
	Claim uint64 `json:"claim"`
	Index uint64 `json:"index"`
}

// SyncAlways says whether a write is answered only when it outlasts a power failure.
func (s *syncs) SyncAlways(always bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.always != always {
		s.always = always
		s.state.Syncs = s.state.Syncs || (always && s.host.Files != nil) // the next write may come before the review
		s.wake()
	}
}

// reset forgets what is synced, as the copy begins to follow or to lead another log.
func (s *syncs) reset() {
	s.resets++
	s.done = filePlace{}
}

// written returns how far the files have the log, synced or not. ok is false unless the copy is whole.
func (s *syncs) written() (p filePlace, ok bool) {
	if s.leading.Load() {
		return filePlace{s.lead.flushed, s.lead.writtenCommit}, true
	}
	return filePlace{index: s.following.applied}, s.following.whole
}

// review follows the setting and the requests of the members, and answers those.
func (s *syncs) review(then *callbacks) {
	primarySyncs := s.roster.primary != nil && s.roster.primary.state.Syncs && !s.leading.Load()
	s.state.Syncs = s.host.Files != nil && (s.always || primarySyncs)
	s.wanted = s.askedIndex(s.state.AsksSync)
	for _, m := range s.roster.members {
		if m.link == nil || m.received.View.Epoch() != s.View().Epoch() {
			continue
		}
		asked := s.askedIndex(m.state.AsksSync)
		s.wanted = max(s.wanted, asked)
		answered := s.askedIndex(m.syncAnswered)
		if answered < min(asked, s.done.index) { // also a part of the way: an earlier request may wait for that
			m.syncAnswered = syncPoint{m.state.AsksSync.Claim, s.done.index}
			m.link.Send(binary.AppendUvarint(binary.AppendUvarint([]byte{syncedMessage}, m.syncAnswered.Claim), s.done.index), true)
		}
	}
	s.begin()
	if s.following.whole {
		s.following.acknowledge(false, then)
	}
}

// askedIndex returns 0 for a point in another epoch.
func (s *syncs) askedIndex(p syncPoint) uint64 {
	if p.Claim != s.View().Epoch().First {
		return 0
	}
	return p.Index
}

// begin starts a sync if it is due. What is written meanwhile shares the next.
func (s *syncs) begin() {
	if (!s.state.Syncs && s.done.index >= s.wanted) || s.running || s.closed || s.host.Files == nil {
		return
	}
	place, whole := s.written()
	if !whole || place == s.done {
		return
	}
	s.running = true
	resets := s.resets
	s.tasks.Go(func() {
		err := s.host.Files.Sync(s.life)
		if err == nil { // else this host has stopped
			s.end(place, resets)
		}
	})
}

func (s *syncs) end(place filePlace, resets uint64) {
	var then callbacks
	s.mu.Lock()
	defer s.unlock(&then)
	s.running = false
	if s.done.index < s.wanted {
		s.wake()
	}
	if resets == s.resets {
		s.done = place
	}
	s.begin()
	if s.following.whole {
		s.following.commitByPeers(&then)
		s.following.acknowledge(false, &then)
	} else {
		s.lead.advanceLocked(&then)
	}
}

// durable returns how far the primary may commit as far as disks are concerned.
func (s *syncs) durable() filePlace {
	if !s.state.Syncs {
		return filePlace{math.MaxUint64, s.lead.writtenCommit}
	}
	place := s.done
	if !s.lagging {
		return place
	}
	for _, f := range s.lead.followers {
		if f.awaited() && f.member != nil && f.member.state.Syncs && f.acked >= place.index {
			place = filePlace{f.acked, s.lead.writtenCommit}
		}
	}
	return place
}

// stored returns how far this follower counts as having the log.
func (s *syncs) stored() uint64 {
	if s.state.Syncs {
		return min(s.following.applied, s.done.index)
	}
	return s.following.applied
}

// deliverable returns up to where this follower may answer its clients. The primary does not wait for the origin of a
// write, so the origin waits for its own disk, unless that has made the cluster go on without it.
func (s *syncs) deliverable() uint64 {
	if s.lagging && !s.View().IsCurrent(s.config.Node) {
		return s.following.applied
	}
	return s.stored()
}

func (s *syncs) receiveSynced(m *member, in *valuecodec.Reader) {
	p := syncPoint{in.Uvarint64(), in.Uvarint64()}
	if in.Bad == "" {
		m.synced = p
		s.wake()
	}
}

// AwaitSynced waits until all answered writes are synced on so many other hosts, and with own on this one, or until ctx
// ends. It returns where they are known to be.
func (s *syncs) AwaitSynced(ctx context.Context, own bool, others int) (isOwn bool, onOthers int) {
	if err := s.reads.AwaitWrites(ctx); err != nil {
		return false, 0
	}
	var goal syncPoint
	s.awaitView(ctx, math.MaxInt64, func() bool {
		if claim := s.View().Epoch().First; goal.Claim != claim || claim == 0 {
			goal = s.askForSync()
		}
		isOwn, onOthers = s.countSynced(goal)
		return (isOwn || !own) && onOthers >= others
	})
	return isOwn, onOthers
}

// askForSync announces the end of this copy, and returns it. That is zero unless the copy has all answered writes.
func (s *syncs) askForSync() syncPoint {
	_, whole := s.written()
	if !whole || !s.reads.Current() {
		return syncPoint{}
	}
	p, _ := s.log.Position()
	s.state.AsksSync = syncPoint{s.View().Epoch().First, p.Index}
	s.wake()
	return s.state.AsksSync
}

func (s *syncs) countSynced(goal syncPoint) (own bool, others int) {
	if goal.Claim == 0 {
		return false, 0
	}
	for _, m := range s.roster.members {
		hasGoal := m.synced.Claim == goal.Claim && m.synced.Index >= goal.Index
		if m.link != nil && (hasGoal || (goal.Index == 0 && s.View().IsCurrent(m.process))) {
			others++
		}
	}
	return s.host.Files != nil && s.done.index >= goal.Index, others
}
