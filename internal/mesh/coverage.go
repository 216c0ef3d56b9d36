// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/converge"
	"lateral/internal/mutant"
	"lateral/internal/valuecodec"
)

// Each replicated region has a converge.Coverage. It grows by this node's log, by the logs of peers with which
// the region has been compared, and at the end of a round by what the peer had at its beginning. Until two nodes
// have completed their first rounds, each refuses what the other has restored from files, if it has removed that.

// coverageVersion is the first protocol version with coverage frames.
const coverageVersion = 8

// A PersistentRegion is a replicated Region that can be merged with one that was restored from files.
type PersistentRegion interface {
	Region
	// Persists reports whether this node keeps the region in files.
	Persists() bool
	// Evicted, Deny and DropIf are those of region.Region.
	Evicted() uint64
	Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64) (denial cache.Change, denied bool)
	DropIf(gone func(cache.Stamp) bool) int
	// DropChanges is DropIf, also of tombstones.
	DropChanges(gone func(cache.Stamp) bool) int
}

// coverages has those of the regions. Its lock is taken last.
type coverages struct {
	mu        sync.Mutex // guards what follows
	regions   map[string]*converge.Coverage
	withdrawn map[string]bool // regions that have dropped what they had, and not been compared since
	inUse     bool            // some node has restored or keeps a region
}

// A peerCoverage is the content of a coverage frame.
type peerCoverage struct {
	converge.Coverage
	serving bool   // the region answers clients there, and holds all of the cluster's data
	stopped uint64 // if the peer lacks the files of other members: the newest write in its own; else 0
}

// peerCoverages is what a peer has sent. It is guarded by peer.mu.
type peerCoverages struct {
	regions map[string]*peerCoverage // the last of each
	first   map[string]*peerCoverage // from before anything was merged
	related map[string]bool          // regions of which its first frame had writes in common with ours
}

func (cs *coverages) ofLocked(region string) *converge.Coverage {
	if cs.regions == nil {
		cs.regions, cs.withdrawn = map[string]*converge.Coverage{}, map[string]bool{}
	}
	if cs.regions[region] == nil {
		cs.regions[region] = new(converge.Coverage)
	}
	return cs.regions[region]
}

// follow adds what has been applied of a peer's log. It is called before that stops being contiguous.
func (m *Mesh) follow(p *peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isIntactLocked() && !mutant.Off(mutant.CoverageEndsAtGap) {
		return
	}
	written := p.written.Load()
	cs := &m.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for region := range p.rounds.regions {
		cs.ofLocked(region).Raise(cache.NodeID(p.known.Node), written)
	}
}

// Coverages returns which writes each replicated region has had.
func (m *Mesh) Coverages() map[string]converge.Coverage {
	return m.coveragesOf(m.c.Regions()...)
}

func (m *Mesh) coveragesOf(regions ...Region) map[string]converge.Coverage {
	for _, p := range m.allPeers() {
		m.follow(p)
	}
	own := m.c.Log.Newest()
	cs := &m.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	all := map[string]converge.Coverage{}
	for _, r := range regions {
		persistent, ok := r.(PersistentRegion)
		if !ok || r.Digest() == nil {
			continue
		}
		c := cs.ofLocked(r.Name())
		c.Raise(m.c.Node, own)
		c.Evicted = max(c.Evicted, persistent.Evicted())
		all[r.Name()] = c.Clone()
		if cs.withdrawn[r.Name()] {
			all[r.Name()] = converge.Coverage{Restored: c.Restored}
		}
	}
	return all
}

// WithdrawCoverage is called before a region drops elements that have not been removed.
func (m *Mesh) WithdrawCoverage(region string) {
	cs := &m.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.ofLocked(region)
	*c = converge.Coverage{Restored: c.Restored}
	cs.withdrawn[region] = true
}

// coverageFrames returns a frame for each replicated region. Nodes that have never met one with files send none.
func (l *link) coverageFrames() (frames [][]byte) {
	m := l.m
	m.coverages.mu.Lock()
	inUse := m.coverages.inUse || m.c.Persists
	m.coverages.mu.Unlock()
	if l.peerHello.Version < coverageVersion || !m.c.Receive || !l.peerHello.Receive {
		return nil
	}
	if !inUse && !l.peerHello.Persists {
		return nil
	}
	all := m.Coverages()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		c := all[name]
		payload := append(valuecodec.AppendText(nil, name), 0)
		if m.holdsAll(name, &c) {
			payload[len(payload)-1] = 1
		}
		payload = binary.BigEndian.AppendUint64(payload, m.stoppedAt(name))
		frames = append(frames, c.Append(payload))
	}
	return frames
}

// holdsAll reports whether a region answers clients, and lacks nothing that a peer's files would bring.
func (m *Mesh) holdsAll(region string, c *converge.Coverage) bool {
	r, ok := m.held(region).(PersistentRegion)
	return ok && m.isFilled(region) && m.Incomplete(region) == "" && (r.Persists() || c.Evicted == 0)
}

// queueCoverage precedes the frames of a sync that are sent next, and the answers to gets.
func (l *link) queueCoverage() {
	frames := l.coverageFrames()
	l.mu.Lock()
	for _, payload := range frames {
		l.queue.force(appendFrame(nil, frameCoverage, payload))
	}
	l.mu.Unlock()
	l.wake()
}

func (l *link) takeCoverage(s *scan) error {
	name := s.TextUpTo(cache.MaxRegion)
	theirs := &peerCoverage{serving: s.Byte()&1 != 0, stopped: s.Uint64()}
	theirs.Coverage = converge.ReadCoverage(&s.Reader)
	if err := s.err(frameCoverage); err != nil {
		return err
	}
	m, now := l.m, l.m.c.Now().UnixMilli()
	// The regions refuse such versions, so no round brings them.
	ahead := func(_ cache.NodeID, time uint64) bool {
		return cache.Stamp{Time: time}.UnixMilli()-now > cache.DefaultMaxAhead.Milliseconds()
	}
	maps.DeleteFunc(theirs.Writers, ahead)
	m.coverages.mu.Lock()
	m.coverages.inUse = true
	m.coverages.mu.Unlock()
	related := m.continuesFiles(name, &theirs.Coverage)
	first := l.peer.learnCoverage(name, theirs, related)
	if first && related {
		m.dropUnreplicated(l, name, theirs)
	}
	return nil
}

func (p *peer) learnCoverage(region string, c *peerCoverage, related bool) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cs := &p.coverages
	if cs.regions == nil {
		cs.regions, cs.first, cs.related = map[string]*peerCoverage{}, map[string]*peerCoverage{}, map[string]bool{}
	}
	first = cs.regions[region] == nil
	if first && len(cs.regions) >= maxNames {
		return false
	}
	if first {
		cs.first[region], cs.related[region] = c, related
	}
	cs.regions[region] = c
	return first
}

// knownCoverages returns the last that the peer has sent. They never change.
func (p *peer) knownCoverages() map[string]*peerCoverage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.coverages.regions)
}

// inheritCoverage ends a round of either side that has compared some regions. theirs is from before it did.
func (m *Mesh) inheritCoverage(compared []string, theirs map[string]*peerCoverage) {
	holdsBack := func(p *peer) bool { return p.stream.holding.Load() }
	if slices.ContainsFunc(m.allPeers(), holdsBack) {
		return // some elements of the round have not been applied yet
	}
	cs := &m.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, region := range compared {
		c := cs.ofLocked(region)
		if theirs[region] != nil && !mutant.Off(mutant.CoverageIsInherited) {
			c.Merge(&theirs[region].Coverage)
		}
		delete(cs.withdrawn, region)
	}
}

// isUnmergedLocked reports whether the peer may hold restored elements of a region that have been removed here.
func (p *peer) isUnmergedLocked(region string) bool {
	theirs := p.coverages.regions[region]
	compared := p.rounds.regions[region] > 0 && p.rounds.through > 0
	return theirs != nil && theirs.Restored && !compared
}

// isUnmerged is isUnmergedLocked for any region.
func (p *peer) isUnmerged() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for region := range p.rounds.regions {
		if p.isUnmergedLocked(region) {
			return true
		}
	}
	return p.rounds.done == 0 && len(p.coverages.regions) > 0
}

// staleBy is how much newer than a peer's files the data here must be for evictions to count as removals.
const staleBy = 2 * time.Second

// A denier refuses the elements of one frame that have been removed here. A nil denier refuses none.
type denier struct {
	l       *link
	region  PersistentRegion
	own     converge.Coverage
	known   int64  // ms up to which this node knows what has happened at the peer
	payload []byte // of the elements frame with the denials; nil without any
}

// denierFor returns nil unless the peer may hold what has been removed here.
func (l *link) denierFor(r Region) *denier {
	p := l.peer
	p.mu.Lock()
	theirs, unmerged := p.coverages.first[r.Name()], p.isUnmergedLocked(r.Name())
	p.mu.Unlock()
	persistent, ok := r.(PersistentRegion)
	if !unmerged || !ok || mutant.Off(mutant.RestoredRemovalIsDenied) {
		return nil
	}
	d := &denier{l: l, region: persistent, own: l.m.coveragesOf(r)[r.Name()]}
	if !d.own.Exceeds(&theirs.Coverage) {
		return nil
	}
	d.known = max(cache.Stamp{Time: d.own.Common(&theirs.Coverage)}.UnixMilli(), l.m.reunion.lastTogether(l))
	// An evicted key may have been deleted afterwards. But a small replica must not empty a larger one.
	stale := theirs.stopped != 0 && d.own.Newest() > theirs.stopped+cache.StampAt(staleBy.Milliseconds(), 0).Time
	if stale && persistent.Persists() {
		d.own.Evicted = 0
	}
	return d
}

func (d *denier) had(s cache.Stamp) bool { return s.Time > d.own.Evicted && d.own.Covers(s) }

// filter takes out of an element what has been removed, and reports whether anything is left.
func (d *denier) filter(now int64, c *cache.Change) bool {
	if d == nil || c.Op != cache.Put {
		return true
	}
	denial, denied := d.region.Deny(now, &c.Element, d.had, d.known)
	if !denied {
		return true
	}
	if len(d.payload)+denial.Element.Value.Size() > syncFrameSize {
		d.send()
	}
	if d.payload == nil {
		d.payload = valuecodec.AppendText(nil, d.region.Name())
	}
	d.payload = d.l.record(d.payload, &denial)
	return !c.Element.Stamp.IsZero()
}

// send queues the denials ahead of the end of the round. They are shorter than what the peer has sent.
func (d *denier) send() {
	if d == nil || d.payload == nil {
		return
	}
	d.l.mu.Lock()
	d.l.ordered.force(appendFrame(nil, frameElements, d.payload))
	d.l.mu.Unlock()
	d.l.wake()
	d.payload = nil
}
