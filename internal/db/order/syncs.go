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

// syncs is the progress of this host's disk in the log of the present epoch. Order.mu guards it.
type syncs struct {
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
func (o *Order) SyncAlways(always bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.syncs.always != always {
		o.syncs.always = always
		o.state.Syncs = o.state.Syncs || (always && o.host.Files != nil) // the next write may come before the review
		o.wake()
	}
}

// resetSyncs is called when the copy begins to follow or to lead another log.
func (o *Order) resetSyncs() {
	o.syncs.resets++
	o.syncs.done = filePlace{}
}

// written returns how far the files have the log, synced or not. ok is false unless the copy is whole.
func (o *Order) written() (p filePlace, ok bool) {
	if o.leading.Load() {
		return filePlace{o.flushed, o.writtenCommit}, true
	}
	return filePlace{index: o.following.applied}, o.following.whole
}

// reviewSyncs follows the setting and the requests of the members, and answers those.
func (o *Order) reviewSyncs(then *callbacks) {
	s := &o.syncs
	primarySyncs := o.primary != nil && o.primary.state.Syncs && !o.leading.Load()
	o.state.Syncs = o.host.Files != nil && (s.always || primarySyncs)
	s.wanted = o.askedIndex(o.state.AsksSync)
	for _, m := range o.members {
		if m.link == nil || m.received.View.Epoch() != o.View().Epoch() {
			continue
		}
		asked := o.askedIndex(m.state.AsksSync)
		s.wanted = max(s.wanted, asked)
		answered := o.askedIndex(m.syncAnswered)
		if answered < min(asked, s.done.index) { // also a part of the way: an earlier request may wait for that
			m.syncAnswered = syncPoint{m.state.AsksSync.Claim, s.done.index}
			m.link.Send(binary.AppendUvarint(binary.AppendUvarint([]byte{syncedMessage}, m.syncAnswered.Claim), s.done.index), true)
		}
	}
	o.beginSync()
	if o.following.whole {
		o.acknowledge(false, then)
	}
}

// askedIndex returns 0 for a point in another epoch.
func (o *Order) askedIndex(p syncPoint) uint64 {
	if p.Claim != o.View().Epoch().First {
		return 0
	}
	return p.Index
}

// beginSync starts one if it is due. What is written meanwhile shares the next.
func (o *Order) beginSync() {
	s := &o.syncs
	if (!o.state.Syncs && s.done.index >= s.wanted) || s.running || o.closed || o.host.Files == nil {
		return
	}
	place, whole := o.written()
	if !whole || place == s.done {
		return
	}
	s.running = true
	resets := s.resets
	o.tasks.Go(func() {
		err := o.host.Files.Sync(o.life)
		if err == nil { // else this host has stopped
			o.endSync(place, resets)
		}
	})
}

func (o *Order) endSync(place filePlace, resets uint64) {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	s := &o.syncs
	s.running = false
	if s.done.index < s.wanted {
		o.wake()
	}
	if resets == s.resets {
		s.done = place
	}
	o.beginSync()
	if o.following.whole {
		o.commitByPeers(&then)
		o.acknowledge(false, &then)
	} else {
		o.advanceLocked(&then)
	}
}

// durable returns how far the primary may commit as far as disks are concerned.
func (o *Order) durable() filePlace {
	if !o.state.Syncs {
		return filePlace{math.MaxUint64, o.writtenCommit}
	}
	place := o.syncs.done
	if !o.syncs.lagging {
		return place
	}
	for _, f := range o.followers {
		if f.awaited() && f.member != nil && f.member.state.Syncs && f.acked >= place.index {
			place = filePlace{f.acked, o.writtenCommit}
		}
	}
	return place
}

// stored returns how far this follower counts as having the log.
func (o *Order) stored() uint64 {
	if o.state.Syncs {
		return min(o.following.applied, o.syncs.done.index)
	}
	return o.following.applied
}

// deliverable returns up to where this follower may answer its clients. The primary does not wait for the origin of a
// write, so the origin waits for its own disk, unless that has made the cluster go on without it.
func (o *Order) deliverable() uint64 {
	if o.syncs.lagging && !o.View().IsCurrent(o.config.Node) {
		return o.following.applied
	}
	return o.stored()
}

func (o *Order) receiveSynced(m *member, in *valuecodec.Reader) {
	p := syncPoint{in.Uvarint64(), in.Uvarint64()}
	if in.Bad == "" {
		m.synced = p
		o.wake()
	}
}

// AwaitSynced waits until all answered writes are synced on so many other hosts, and with own on this one, or until ctx
// ends. It returns where they are known to be.
func (o *Order) AwaitSynced(ctx context.Context, own bool, others int) (isOwn bool, onOthers int) {
	if err := o.AwaitWrites(ctx); err != nil {
		return false, 0
	}
	var goal syncPoint
	o.awaitView(ctx, math.MaxInt64, func() bool {
		if claim := o.View().Epoch().First; goal.Claim != claim || claim == 0 {
			goal = o.askForSync()
		}
		isOwn, onOthers = o.countSynced(goal)
		return (isOwn || !own) && onOthers >= others
	})
	return isOwn, onOthers
}

// askForSync announces the end of this copy, and returns it. That is zero unless the copy has all answered writes.
func (o *Order) askForSync() syncPoint {
	_, whole := o.written()
	if !whole || !o.Current() {
		return syncPoint{}
	}
	p, _ := o.log.Position()
	o.state.AsksSync = syncPoint{o.View().Epoch().First, p.Index}
	o.wake()
	return o.state.AsksSync
}

func (o *Order) countSynced(goal syncPoint) (own bool, others int) {
	if goal.Claim == 0 {
		return false, 0
	}
	for _, m := range o.members {
		hasGoal := m.synced.Claim == goal.Claim && m.synced.Index >= goal.Index
		if m.link != nil && (hasGoal || (goal.Index == 0 && o.View().IsCurrent(m.process))) {
			others++
		}
	}
	return o.host.Files != nil && o.syncs.done.index >= goal.Index, others
}
