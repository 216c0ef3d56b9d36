// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"lateral/internal/base/valuecodec"
)

// The files get each change before it is answered, but they are synced only a few times a second. Three things make a
// host sync at once: SyncAlways, a member that asks for it on behalf of AwaitSynced, and being the only copy (sole_copy.go).
//
// With SyncAlways the primary and its followers sync side by side. A follower acknowledges what it has synced, so after
// a stall of its disk it is left out like any slow copy. If the primary's disk stalls, it commits what a follower has synced.
// Writes stop only if no disk takes them.

// Syncs is the progress of this host's disk in the log of the present epoch.
type Syncs struct {
	core       *core
	memberList *MemberList
	reads      *Reads

	always    bool
	lagging   bool      // the files are behind, as of the last review
	wanted    uint64    // the largest index that a member has asked for, this one included
	running   bool      // a goroutine syncs
	startedAt time.Time // when that sync began
	resets    uint64    // a sync that has begun before the last says nothing about the present log
	done      filePlace

	// On the primary.
	soleCopy      atomic.Bool // see sole_copy.go; it changes only under core.mu
	flushed       uint64      // the end of the log that is in the files; no feed goes beyond it
	writtenCommit uint64      // the last commit whose changes are in the files

	synced func(then *callbacks) // is called under core.mu when done has advanced
}

// A filePlace is how far the files have the log.
type filePlace struct {
	index  uint64
	commit uint64 // on the primary: the last one whose changes are all before the index
}

// A syncPoint is an index in the log of an epoch.
type syncPoint struct {
	EpochNumber uint64 `json:"claim"`
	Index       uint64 `json:"index"`
}

// SyncAlways says whether a write is answered only when it outlasts a power failure.
func (s *Syncs) SyncAlways(always bool) {
	s.core.mu.Lock()
	defer s.core.mu.Unlock()
	if s.always != always {
		s.always = always
		s.core.state.Syncs = s.core.state.Syncs || (always && s.core.host.Files != nil) // the next write may come before the review
		s.core.wake()
	}
}

// reset forgets what is synced, as the copy begins to follow or to lead another log.
func (s *Syncs) reset() {
	s.resets++
	s.done = filePlace{}
}

// written returns how far the files have the log, synced or not. ok is false unless the copy is whole.
func (s *Syncs) written() (p filePlace, ok bool) {
	if s.core.leading.Load() {
		return filePlace{s.flushed, s.writtenCommit}, true
	}
	return filePlace{index: s.core.followed.applied}, s.core.followed.complete
}

// reconcile follows the setting and the requests of the members, and answers those.
func (s *Syncs) reconcile() {
	primarySyncs := s.memberList.primary != nil && s.memberList.primary.state.Syncs && !s.core.leading.Load()
	s.core.state.Syncs = s.core.host.Files != nil && (s.always || primarySyncs)
	s.wanted = s.askedIndex(s.core.state.AsksSync)
	for _, m := range s.memberList.members {
		if m.link == nil || m.received.View.Epoch() != s.core.View().Epoch() {
			continue
		}
		asked := s.askedIndex(m.state.AsksSync)
		s.wanted = max(s.wanted, asked)
		answered := s.askedIndex(m.syncAnswered)
		if answered < min(asked, s.done.index) { // also a part of the way: an earlier request may wait for that
			m.syncAnswered = syncPoint{m.state.AsksSync.EpochNumber, s.done.index}
			m.link.Send(binary.AppendUvarint(binary.AppendUvarint([]byte{syncedMessage}, m.syncAnswered.EpochNumber), s.done.index), true)
		}
	}
	s.begin()
}

// askedIndex returns 0 for a point in another epoch.
func (s *Syncs) askedIndex(p syncPoint) uint64 {
	if p.EpochNumber != s.core.View().Epoch().First {
		return 0
	}
	return p.Index
}

// begin starts a sync if it is due. What is written meanwhile shares the next.
func (s *Syncs) begin() {
	due := s.core.state.Syncs || s.soleCopy.Load() || s.done.index < s.wanted
	if !due || s.running || s.core.closed || s.core.host.Files == nil {
		return
	}
	place, whole := s.written()
	if !whole || place == s.done {
		return
	}
	s.running, s.startedAt = true, time.Now()
	resets := s.resets
	s.core.tasks.Go(func() {
		err := s.core.host.Files.Sync(s.core.runCtx)
		if err == nil { // else this host has stopped
			s.end(place, resets)
		}
	})
}

func (s *Syncs) end(place filePlace, resets uint64) {
	var then callbacks
	s.core.mu.Lock()
	defer s.core.unlock(&then)
	s.running = false
	if s.done.index < s.wanted {
		s.core.wake()
	}
	if resets == s.resets {
		s.done = place
	}
	s.begin()
	s.synced(&then)
}

// ackableIndex returns how far this follower counts as having the log.
func (s *Syncs) ackableIndex() uint64 {
	if s.core.state.Syncs {
		return min(s.core.followed.applied, s.done.index)
	}
	return s.core.followed.applied
}

// deliverableIndex returns up to where this follower may answer its clients. The primary does not wait for the origin of a
// write, so the origin waits for its own disk, unless that has made the cluster go on without it.
func (s *Syncs) deliverableIndex() uint64 {
	if s.lagging && !s.core.View().IsCurrent(s.core.config.Node) {
		return s.core.followed.applied
	}
	return s.ackableIndex()
}

func (s *Syncs) receiveSynced(m *member, in *valuecodec.Reader) {
	p := syncPoint{in.Uvarint64(), in.Uvarint64()}
	if in.Bad == "" {
		m.synced = p
		s.core.wake()
	}
}

// askForSync announces the end of this copy, and returns it. That is zero unless the copy has all answered writes.
func (s *Syncs) askForSync() syncPoint {
	_, whole := s.written()
	if !whole || !s.reads.Current() {
		return syncPoint{}
	}
	p, _ := s.core.log.Position()
	s.core.state.AsksSync = syncPoint{s.core.View().Epoch().First, p.Index}
	s.core.wake()
	return s.core.state.AsksSync
}

func (s *Syncs) countSynced(goal syncPoint) (own bool, others int) {
	if goal.EpochNumber == 0 {
		return false, 0
	}
	for _, m := range s.memberList.members {
		hasGoal := m.synced.EpochNumber == goal.EpochNumber && m.synced.Index >= goal.Index
		if m.link != nil && (hasGoal || (goal.Index == 0 && s.core.View().IsCurrent(m.process))) {
			others++
		}
	}
	return s.core.host.Files != nil && s.done.index >= goal.Index, others
}
