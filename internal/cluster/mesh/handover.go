// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// A Share is a region to hand over before a node shuts down.
type Share struct {
	Region string
	Want   cache.Acks // a number above 1 asks for that many successors, as far as there are any

	Last    bool   // no member is left that could take it
	Held    int    // how many peers hold all of it
	Lacking string // a member that does not
	Changes uint64 // changes of this node that fewer peers than wanted have acknowledged, as far as the log still has them
}

// handoverTick is how often a handover checks its progress.
const handoverTick = 5 * time.Millisecond

// A handover is the state of one call of Handover or AwaitSuccessors.
type handover struct {
	s      *Supervisor
	began  time.Time // when the node first said that it stops
	ask    uint64    // the Ask with which it said so
	last   uint64    // the last change to hand over
	rounds map[*Link]uint64

	stalled    bool // only members without a link are waited for, so what arrives is no progress
	progress   uint64
	progressAt time.Time
}

// beginHandover tells the peers that this node stops, so that they do not count on its copy.
func (s *Supervisor) beginHandover() *handover {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.IsZero() {
		s.stopping = time.Now()
		s.requestConfirmations(s.stopping, s.stopping)
		s.stopAsk = s.asked
	}
	return &handover{s: s, began: s.stopping, ask: s.stopAsk, last: s.c.logged(), rounds: map[*Link]uint64{}, progressAt: time.Now()}
}

// AwaitSuccessors returns when each region is loaded at a peer that stays, or is being loaded by
// none. Clients may go on writing meanwhile. It gives up after patience without progress.
func (s *Supervisor) AwaitSuccessors(ctx context.Context, shares []Share, maxWait time.Duration) {
	h := s.beginHandover()
	loading := func(share Share) bool {
		links := h.successors(share.Region)
		hasCopy := func(l *Link) bool { return l.peer.HasCopy(share.Region) && h.isStaying(l) }
		return s.IsFilled(share.Region) && len(links) > 0 && !slices.ContainsFunc(links, hasCopy)
	}
	for slices.ContainsFunc(shares, loading) && h.wait(ctx, maxWait) {
	}
}

// Handover returns when a peer that stays holds everything that this node had of the regions
// when it was called. It returns the regions for which that is not so: at once if no such member
// is known, otherwise after patience without progress, or when ctx ends.
func (s *Supervisor) Handover(ctx context.Context, shares []Share, maxWait time.Duration) (left []Share) {
	h := s.beginHandover()
	for {
		hope := false
		left, h.stalled = left[:0], true
		for _, share := range shares {
			done, more := h.check(&share)
			if !done {
				left = append(left, share)
				h.stalled = h.stalled && share.Held >= len(h.successors(share.Region))
			}
			hope = hope || more
		}
		if !hope || !h.wait(ctx, maxWait) {
			return left
		}
	}
}

// wait pauses for a tick, and reports whether to go on.
func (h *handover) wait(ctx context.Context, maxWait time.Duration) bool {
	progress := h.s.SyncProgress()
	for _, p := range h.s.memberList.All() {
		progress += min(p.acked.Load(), h.last)
	}
	advanced := progress != h.progress && !h.stalled
	if advanced || h.s.pausedWithin(handoverTick) {
		h.progress, h.progressAt = progress, time.Now()
	}
	if time.Since(h.progressAt) >= maxWait {
		return false
	}
	sleep.For(ctx, handoverTick)
	return ctx.Err() == nil
}

// check fills in the state of a share. hope reports whether waiting can help.
func (h *handover) check(s *Share) (done, hope bool) {
	if h.last == 0 && h.s.c.Receive && !h.s.IsFilled(s.Region) {
		return true, false // it has only a part of what others have
	}
	if h.s.IsLeftToReplicator(s.Region) && h.s.memberList.Replicas(s.Region) > 0 {
		return true, false
	}
	links := h.successors(s.Region)
	unlinked := h.unlinkedCandidates(s)
	for _, l := range links {
		if h.holdsShare(l, s) && h.isStaying(l) {
			s.Held++
		} else {
			s.Lacking = l.peer.Name()
		}
	}
	members := len(links) + len(unlinked)
	need := max(1, min(int(s.Want), members))
	if s.Held >= need {
		return true, false
	}
	s.Changes = h.s.unacked(s.Region, links, need)
	if len(unlinked) > 0 {
		s.Lacking = cmp.Or(s.Lacking, unlinked[0])
	}
	s.Lacking = cmp.Or(s.Lacking, h.crashedSuccessor(s.Region))
	s.Last = s.Lacking == ""
	return false, members > 0
}

// successors returns the links to the peers that replicate a region and do not stop.
func (h *handover) successors(region string) []*Link {
	links, _ := h.s.memberList.ReplicaLinks(region)
	return slices.DeleteFunc(links, func(l *Link) bool {
		l.peer.mu.Lock()
		defer l.peer.mu.Unlock()
		return l.peer.health.in.Stopping || !l.peer.replicatesLocked(region)
	})
}

// isStaying reports whether a peer has learned that this node stops while it did not stop itself. Of
// two nodes that stop at the same moment, each would otherwise count on the other.
func (h *handover) isStaying(l *Link) bool {
	l.peer.mu.Lock()
	defer l.peer.mu.Unlock()
	in := &l.peer.health.in
	return l.peerHello.Version < HealthVersion || in.Confirmed >= h.ask && !in.Stopping
}

// holdsShare reports whether a peer has all of a share.
func (h *handover) holdsShare(l *Link, s *Share) bool {
	p := l.peer
	p.mu.Lock()
	hasCopy, hasLog := p.hasCopyLocked(s.Region), p.hasAppliedLocked(h.last)
	p.mu.Unlock()
	if !h.s.c.Receive { // it holds only its own changes, and syncs with no peer
		return hasLog
	}
	// A comparison also covers what only this node has received from a writer that has ended.
	if h.rounds[l] == 0 {
		h.rounds[l] = l.RequestRound()
	}
	return hasCopy && p.SyncedRegion(s.Region) >= h.rounds[l]
}

// unlinkedCandidates names the members without a link that may still take a share over.
func (h *handover) unlinkedCandidates(s *Share) (names []string) {
	for _, member := range h.s.c.Directory.Peers() {
		if member.ID == 0 || member.ID == h.s.memberList.self() || !member.Receive {
			continue
		}
		if !h.s.dialer.RefusesDials(member) && h.isWorthAwaiting(h.s.memberList.ensure(member.ID), s, member.Stale) {
			names = append(names, member.Host+"/"+member.Service+"."+member.Endpoint)
		}
	}
	return names
}

// isWorthAwaiting reports whether a member that has not ended is worth waiting for.
func (h *handover) isWorthAwaiting(p *Member, s *Share, stale bool) bool {
	heir := h.mayLackThirdPartyChanges(p)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.active != nil, p.left, p.health.in.Stopping:
		return false
	case p.lastHello.ID == 0: // it may be starting
		return !h.s.IsReleased(s.Region) && (!stale || s.Want != cache.NoAcks)
	case !p.replicatesLocked(s.Region):
		return false
	}
	return s.Want != cache.NoAcks || heir || !p.hasCopyLocked(s.Region) || !p.hasAppliedLocked(h.last)
}

// mayLackThirdPartyChanges reports whether this node may hold changes of a third one that a peer lacks: the third
// has still been linked when the peer may have been cut off already.
func (h *handover) mayLackThirdPartyChanges(p *Member) bool {
	p.mu.Lock()
	cutOff := p.lostAt.Add(-h.s.c.LinkTimeout)
	p.mu.Unlock()
	return slices.ContainsFunc(h.s.memberList.All(), func(third *Member) bool {
		third.mu.Lock()
		defer third.mu.Unlock()
		return third != p && (third.active != nil || third.lostAt.After(cutOff))
	})
}

// crashedSuccessor names a successor that has ended without a goodbye during the handover, or returns "".
func (h *handover) crashedSuccessor(region string) string {
	for _, p := range h.s.memberList.All() {
		p.mu.Lock()
		gone := p.active == nil && p.lostAt.After(h.began) && !p.health.in.Stopping
		needed := p.replicatesLocked(region) && p.lastHello.Receive && !p.hasCopyLocked(region)
		p.mu.Unlock()
		if gone && needed {
			return p.Name()
		}
	}
	return ""
}

// HasCopy reports whether the member has a full copy of a region.
func (p *Member) HasCopy(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasCopyLocked(region)
}

// SyncProgress returns a number that changes while this node or, as it stops, a peer receives
// elements. What is merely sent does not count, because it may never arrive; except where the
// peer is too old to report.
func (s *Supervisor) SyncProgress() uint64 {
	progress := s.copied()
	_, sent := s.repairs.Transferred()
	for _, p := range s.memberList.All() {
		p.mu.Lock()
		progress += p.health.in.Copied
		if p.active != nil && p.lastHello.Version < HealthVersion {
			progress += sent
		}
		p.mu.Unlock()
	}
	return progress
}

// unacked counts the changes of a region that fewer than need of the links' peers have
// acknowledged.
func (s *Supervisor) unacked(region string, links []*Link, need int) uint64 {
	acked := make([]uint64, len(links))
	for i, l := range links {
		acked[i] = l.peer.acked.Load()
	}
	slices.Sort(acked)
	from := uint64(0)
	if need <= len(acked) {
		from = acked[len(acked)-need]
	}
	return s.c.Log.Lag(from, s.c.Now().UnixMilli()).Regions[region].Changes
}
