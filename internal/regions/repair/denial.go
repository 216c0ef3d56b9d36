// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// A denial deletes data at a peer. So a node claims only what it is sure to have had, and less of that
// against a cluster that it joins.

// staleBy is how much newer than a peer's files the data here must be for evictions to count as removals.
const staleBy = 2 * time.Second

// A denier refuses the elements of one frame that have been removed here. A nil denier refuses none.
type denier struct {
	l              *link
	region         PersistentRegion
	own            converge.Coverage
	known          int64  // ms up to which this node knows what has happened at the peer
	current        bool   // the peer has had no write that this node lacks, so no lifetime is unknown
	peerFilesStale bool   // the peer's files are so old that evictions here count as removals
	payload        []byte // of the elements frame with the denials; nil without any
}

// denierFor returns nil unless the peer may hold what has been removed here.
func (l *link) denierFor(r mesh.Region) *denier {
	p, name := l.peer, r.Name()
	p.mu.Lock()
	theirs, latest, lapsed := p.coverages.first[name], p.coverages.regions[name], p.coverages.shrunk[name]
	merged := hasBothRounds(p.Member.State(), name)
	p.mu.Unlock()
	persistent, ok := r.(PersistentRegion)
	if merged || theirs == nil || !ok {
		return nil
	}
	if !latest.Restored && !persistent.Persists() && !l.rp.expectsOldData(name) { // a peer without files may pass on what a third has restored
		return nil
	}
	d := &denier{l: l, region: persistent, own: l.rp.coveragesOf(r)[name]}
	d.current = !latest.Exceeds(&d.own)
	d.limitToRestored(theirs)
	// A peer that has evicted cannot tell a removed element from an evicted one. It may have taken it back from the
	// files of a third node, although its coverage has the removal.
	mayHaveTakenBack := latest.Evicted != 0 && latest.Restored
	if !d.own.Exceeds(&theirs.Coverage) && !lapsed && !mayHaveTakenBack {
		return nil
	}
	d.known = max(d.completeUntil(theirs, latest), l.rp.restartWait.lastTogether(l))
	// An evicted key may have been deleted afterwards. But a small replica must not empty a larger one.
	stale := theirs.stopped != 0 && d.own.Newest() > theirs.stopped+cache.StampAt(staleBy.Milliseconds(), 0).Time
	d.peerFilesStale = stale && persistent.Persists()
	return d
}

// completeUntil returns a time (ms) up to which this node has had all the writes that the peer has.
func (d *denier) completeUntil(first, latest *peerCoverage) int64 {
	h := &d.l.process
	until := cache.Stamp{Time: min(d.own.Common(&first.Coverage), d.own.CompleteUntil(&latest.Coverage))}.UnixMilli()
	peer := h.Node
	if d.own.Writers[peer] == 0 && latest.Writers[peer] != 0 { // its process has written since it began
		until = min(until, h.Began)
	}
	return until
}

// limitToRestored leaves a node that joins a running cluster the coverage of its files. What it has inherited since is
// the cluster's own, and writes may have hidden a collection from that comparison.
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
	if d.own.Writers[peer] > theirs.Writers[peer] { // its clock has been set back
		d.own.Writers[peer] = 0
	}
}

// knownOf returns until when (ms) this node knows what has prolonged an element. Accesses are in no coverage.
func (d *denier) knownOf(e *cache.Element) int64 {
	idles := e.Attr != nil && !e.Attr.Eternal && e.Attr.MaxIdle > 0
	if d.current && !idles {
		return max(d.known, cache.Stamp{Time: d.own.Newest()}.UnixMilli())
	}
	return d.known
}

// wasRemoved reports whether a version that is not here has been removed. It asks the region for its evictions each time,
// because one element of a frame may push out the key of the next.
func (d *denier) wasRemoved(s cache.Stamp) bool {
	mayBeEvicted := s.Time <= max(d.own.Evicted, d.region.Evicted())
	return d.own.Covers(s) && (d.peerFilesStale || !mayBeEvicted)
}

// filter takes out of an element what has been removed, and reports whether anything is left.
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
	d.payload = d.l.Link.AppendRecord(d.payload, &denial)
	return !c.Element.Stamp.IsZero()
}

// send queues the denials ahead of the end of the round. They are shorter than what the peer has sent.
func (d *denier) send() {
	if d == nil || d.payload == nil {
		return
	}
	d.l.Link.Out.SendOrdered([][]byte{mesh.AppendFrame(nil, frameElements, d.payload)})
	d.payload = nil
}
