// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// A denial is a tombstone sent in reply to an element that this node has received before and since
// removed. It deletes data at the peer, so a node denies only writes that it is sure to have
// received. A node that is joining a running cluster is stricter still; see limitToRestored.

// staleBy is how much later than the end of a node's files a write must be to show that the cluster
// kept running without that node.
const staleBy = 2 * time.Second

// A denier filters one frame of incoming elements. It rejects the elements that this node has
// removed, and collects tombstones to send back. A nil denier rejects nothing.
type denier struct {
	l      *link
	region PersistentRegion
	// own records the writes that this node claims to have received.
	own   converge.Coverage
	known int64 // time (Unix ms) up to which this node has received the peer's changes
	// this node has received every write that the peer has, including every TTL change
	current bool
	// the peer's files are so old that an element absent here counts as removed, even if it may
	// have been evicted
	peerFilesStale bool
	payload        []byte // the pending elements frame with the tombstones; nil if there are none
}

// denierFor returns a denier for the peer's elements of r, or nil if the peer cannot hold elements
// that this node has removed.
func (l *link) denierFor(r mesh.Region) *denier {
	p, name := l.peer, r.Name()
	p.mu.Lock()
	theirs, latest, lapsed := p.coverages.first[name], p.coverages.regions[name], p.coverages.shrunk[name]
	merged := hasBothRounds(p.Member.State(), name)
	p.mu.Unlock()
	persistent, ok := r.(PersistentRegion)
	if theirs == nil || !ok {
		return nil
	}
	// A peer that evicts cannot tell a removed element from an evicted one, so it may accept the
	// element back from a third node's files.
	mayHaveTakenBack := latest.Evicted != 0 && latest.Restored
	// That can happen whenever a third node returns, so a node with files keeps checking a small
	// peer without files after their first rounds.
	if merged && !(mayHaveTakenBack && latest.lossy && persistent.Persists()) {
		return nil
	}
	// Removed elements can come back only from restored data, so skip the check if neither side has
	// any. Test the peer's Restored flag rather than whether the peer keeps files, because a peer
	// without files may pass on data that a third node has restored.
	if !latest.Restored && !persistent.Persists() && !l.rp.expectsOldData(name) {
		return nil
	}
	d := &denier{l: l, region: persistent, own: l.rp.coveragesOf(r)[name]}
	// A merged peer may be passing on a third node's TTL changes that its coverage does not show yet.
	d.current = !merged && !latest.Exceeds(&d.own) && !lostCoverage(&theirs.Coverage, l.process.Node)
	d.limitToRestored(theirs)
	// Normally there is nothing to deny if the peer has received every write that this node has.
	// After a crash, however, the stored coverage lacks the last writes. A former database has
	// acknowledged the removals among them as durable.
	wasDatabase := l.rp.restartWait.files().Endless
	if !d.own.Exceeds(&theirs.Coverage) && !lapsed && !mayHaveTakenBack && !wasDatabase {
		return nil
	}
	d.known = max(d.completeUntil(theirs, latest), l.rp.restartWait.lastTogether(l))
	// A key that this node has evicted may have been deleted afterwards, so deny it too if the
	// peer's files are clearly outdated. Do so only if this node keeps files, because a small cache
	// must not empty a larger replica.
	stale := theirs.stopped != 0 && d.own.Newest() > theirs.stopped+cache.StampAt(staleBy.Milliseconds(), 0).Time
	d.peerFilesStale = stale && persistent.Persists()
	return d
}

// lostCoverage reports whether a peer has restored its region from files, but claims only writes of
// its current process. A peer does so if its snapshot was damaged. Its log may still hold writes and
// TTL changes that this node lacks.
func lostCoverage(c *converge.Coverage, process cache.NodeID) bool {
	for writer := range c.Writers {
		if writer != process {
			return false
		}
	}
	return c.Restored
}

// completeUntil returns a time (Unix ms) up to which this node has received all writes that the
// peer has received.
func (d *denier) completeUntil(first, latest *peerCoverage) int64 {
	h := &d.l.process
	until := cache.Stamp{Time: min(d.own.Common(&first.Coverage), d.own.CompleteUntil(&latest.Coverage))}.UnixMilli()
	peer := h.Node
	// If this node has none of the peer process's own writes, it can be complete only up to that
	// process's start.
	if d.own.Writers[peer] == 0 && latest.Writers[peer] != 0 {
		until = min(until, h.Began)
	}
	return until
}

// limitToRestored applies to a node that is joining a running cluster. It lets the node reject a
// peer's element as removed only if the node's own files had received that write. The node's later
// record of received writes came from the cluster, and may claim too much, because a concurrent
// write can hide a collection from a sync.
func (d *denier) limitToRestored(theirs *peerCoverage) {
	if !theirs.loading || !theirs.isWhole() {
		return
	}
	stored := d.l.rp.restartWait.files().Coverages[d.region.Name()]
	if d.l.rp.fullSyncs.has(d.region.Name()) {
		stored = converge.Coverage{}
	}
	for writer, time := range d.own.Writers {
		d.own.Writers[writer] = min(time, stored.Writers[writer])
	}
	peer := d.l.process.Node
	// The files cannot have more of the peer's writes than the peer itself, unless the peer's clock
	// has been set back. In that case, deny none of its writes.
	if d.own.Writers[peer] > theirs.Writers[peer] {
		d.own.Writers[peer] = 0
	}
}

// knownOf returns the time (Unix ms) up to which this node knows of everything that may have
// postponed the expiry of e. Coverages record writes but not reads, so having all writes is not
// enough for an element with an idle timeout.
func (d *denier) knownOf(e *cache.Element) int64 {
	idles := e.Attr != nil && !e.Attr.Eternal && e.Attr.MaxIdle > 0
	if d.current && !idles {
		return max(d.known, cache.Stamp{Time: d.own.Newest()}.UnixMilli())
	}
	return d.known
}

// wasRemoved reports whether a version that is absent from this node must have been removed, rather
// than evicted or never received. It checks the region's evictions on every call, because storing
// one element of a frame may evict the key of the next.
func (d *denier) wasRemoved(s cache.Stamp) bool {
	mayBeEvicted := s.Time <= max(d.own.Evicted, d.region.Evicted())
	return d.own.Covers(s) && (d.peerFilesStale || !mayBeEvicted)
}

// filter strips from an incoming element whatever this node has removed, and queues a tombstone for
// the peer. It reports whether anything is left to apply.
func (d *denier) filter(now int64, c *cache.Change) bool {
	if d == nil || c.Op != cache.Put {
		return true
	}
	denial, denied := d.region.Deny(now, &c.Element, d.wasRemoved, d.knownOf(&c.Element))
	if !denied {
		return true
	}
	if len(d.payload)+denial.Element.Value.Size() > mesh.BatchFrameSize {
		d.send()
	}
	if d.payload == nil {
		d.payload = valuecodec.AppendText(nil, d.region.Name())
	}
	d.payload = mesh.AppendRecord(d.payload, &denial)
	return !c.Element.Stamp.IsZero()
}

// send queues the pending tombstones, so that they reach the peer before the round ends. They are
// smaller than the elements that the peer has sent.
func (d *denier) send() {
	if d == nil || d.payload == nil {
		return
	}
	d.l.Link.Out.SendOrdered([][]byte{mesh.AppendFrame(nil, frameElements, d.payload)})
	d.payload = nil
}

// A key that is absent from this node may have expired here because a change that extended its TTL
// never arrived. Denying that key would delete it on all nodes. A TTL change has a time but names no
// writer, so a coverage often cannot show whether it has arrived. This node therefore records the
// time up to which it has received the changes of each member that keeps files.
//
// The time at which a link closed is no substitute: the link may have closed before the first round
// completed, or may have been dead for a while before this node noticed.

// nothingReceived is the StoredMember.Received of a member none of whose changes are known to have
// arrived.
const nothingReceived = 1

// receivedUntil returns the time (Unix ms) up to which a closing link has delivered the peer's log,
// or 0 if that is unknown.
func (l *link) receivedUntil(now int64) int64 {
	heard, _ := l.rp.frontier.Progress(l.peer.Member.ID())
	return deliveredUntil(l.peer.Member.State(), heard, now, l.rp.c.Heartbeat)
}

// deliveredUntil returns the time (Unix ms) up to which the log of a member in the given state has
// arrived. "heard" is the version time in the member's last progress report.
func deliveredUntil(state mesh.MemberState, heard uint64, now int64, heartbeat time.Duration) int64 {
	if !state.Intact {
		return min(now, max(cache.Stamp{Time: heard}.UnixMilli(), nothingReceived))
	}
	received := cache.Stamp{Time: max(heard, state.Written)}.UnixMilli()
	// A peer reports its progress once per heartbeat. Unless it has a backlog, it sends the changes
	// since its last report before its goodbye.
	if state.Left && now-received <= 2*heartbeat.Milliseconds() {
		return now
	}
	return min(now, received)
}

// receivedFrom returns the time (Unix ms) up to which this node has received the changes of a member
// that is not linked. The caller holds restartWait.mu.
func (u *restartWait) receivedFrom(member *StoredMember, linkTimeout time.Duration) int64 {
	if member.Received != 0 {
		return member.Received
	}
	// No time was recorded, usually because this node crashed while the link was up. Allow for a link
	// that was already dead, unless the files contain a later write of the member.
	received := max(member.Until-2*linkTimeout.Milliseconds(), nothingReceived)
	for _, coverage := range u.files().Coverages {
		for writer, last := range coverage.Writers {
			if writer.String() == member.Node {
				received = max(received, min(member.Until, cache.Stamp{Time: last}.UnixMilli()))
			}
		}
	}
	return received
}

// lastTogether returns the time (Unix ms) up to which this node has received the changes that the
// peer may have from its earlier processes, or 0.
func (u *restartWait) lastTogether(l *link) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	until := u.together[l.memberName()]
	// The peer may since have merged older changes from the files of a member that this node lacks.
	for _, member := range u.members {
		if member.Missing || u.awaited[member.Name] {
			until = min(until, u.receivedFrom(member, l.rp.c.LinkTimeout))
		}
	}
	return until
}
