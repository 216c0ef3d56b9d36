// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// Each replicated region has a converge.Coverage. It grows by this node's log, by the logs of peers with which
// the region has been compared, and at the end of a round by what the peer had at its beginning. Until two nodes
// have completed their first rounds, each refuses what the other has restored from files, if it has removed that.

// coverageVersion is the first protocol version with coverage frames.
const coverageVersion = 8

// A PersistentRegion is a replicated Region that can be merged with one that was restored from files.
type PersistentRegion interface {
	mesh.Region
	// Persists reports whether this node keeps the region in files.
	Persists() bool
	// AddOrdered adds what it has had through the log of an order, if it is a whole copy of that.
	AddOrdered(*converge.Coverage) (whole bool)
	// Evicted, Deny and DropIf are those of region.Region.
	Evicted() uint64
	Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64) (denial cache.Change, denied bool)
	DropIf(gone func(cache.Stamp) bool) int
	// DropChanges is DropIf, also of tombstones.
	DropChanges(gone func(cache.Stamp) bool) int
	// CanFullSync reports whether the peers of one endpoint can replace all of the region.
	CanFullSync() bool
	// SetFilesAside keeps the node's files, which end at a time, apart from all later changes.
	SetFilesAside(end time.Time)
	// CompactFiles has the node's files replaced by a snapshot soon. It does not wait for the disk.
	CompactFiles()
}

// coverages has those of the regions. Its lock is taken last.
type coverages struct {
	mu        sync.Mutex // guards what follows
	regions   map[string]*converge.Coverage
	withdrawn map[string]bool   // regions that have dropped what they had, and not been compared since
	drops     map[string]uint64 // how often each has been withdrawn
	inUse     bool              // some node has restored or keeps a region
}

// A peerCoverage is the content of a coverage frame.
type peerCoverage struct {
	converge.Coverage
	serving       bool           // the region answers clients there, and holds all of the cluster's data
	stopped       uint64         // if the peer lacks the files of other members: the newest write in its own; else 0
	lossy         bool           // it has evicted, and keeps no files: it may be far smaller than the others
	absentMembers []StoredMember // that it waits for, or has gone on without

	// The state of this node when the frame arrived.
	from    *peer
	basis   lossCounts
	loading bool // the region was not filled
}

// isWhole reports whether the peer serves all that the cluster has.
func (c *peerCoverage) isWhole() bool { return c.serving && len(c.absentMembers) == 0 }

// lacks reports whether the peer waits for a member, or has gone on without its files.
func (c *peerCoverage) lacks(name string) bool {
	return slices.ContainsFunc(c.absentMembers, func(member StoredMember) bool { return member.Name == name })
}

// A lossCounts is what a comparison has made up for: the gaps in a peer's log, and the drops of a region.
type lossCounts struct{ gaps, drops uint64 }

// peerCoverages is what a peer has sent. It is guarded by peer.mu.
type peerCoverages struct {
	regions map[string]*peerCoverage // the last of each
	first   map[string]*peerCoverage // from before anything was merged
	related map[string]bool          // regions of which its first frame had writes in common with ours
	shrunk  map[string]bool          // regions of which it has withdrawn some of its first coverage
	bases   map[string]lossCounts    // of the last round that has brought all of its writes
}

func (cs *coverages) ofLocked(region string) *converge.Coverage {
	if cs.regions == nil {
		cs.regions, cs.withdrawn, cs.drops = map[string]*converge.Coverage{}, map[string]bool{}, map[string]uint64{}
	}
	if cs.regions[region] == nil {
		cs.regions[region] = new(converge.Coverage)
	}
	return cs.regions[region]
}

// Follow adds what has been applied of a peer's log. It is called before that stops being contiguous.
func (rp *Repairer) Follow(member *mesh.Member) {
	p := rp.peerOf(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	state := p.Member.State()
	if !state.Intact {
		return
	}
	cs := &rp.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for region := range state.Compared {
		if p.isFollowedLocked(region, lossCounts{gaps: state.Gaps, drops: cs.drops[region]}) {
			cs.ofLocked(region).Raise(state.Node, state.Written)
		}
	}
}

// isFollowedLocked reports whether the comparisons of a region have brought what the peer's log has not.
func (p *peer) isFollowedLocked(region string, now lossCounts) bool {
	theirs, compared := p.coverages.regions[region], p.coverages.bases[region]
	if theirs == nil {
		return true
	}
	return compared.drops == now.drops && (!theirs.lossy || compared.gaps == now.gaps)
}

// Coverages returns which writes each replicated region has had.
func (rp *Repairer) Coverages() map[string]converge.Coverage {
	return rp.coveragesOf(rp.c.Regions()...)
}

func (rp *Repairer) coveragesOf(regions ...mesh.Region) map[string]converge.Coverage {
	for _, p := range rp.peers(rp.memberList.All()) {
		rp.Follow(p.Member)
	}
	own := rp.c.Log.Newest()
	cs := &rp.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	all := map[string]converge.Coverage{}
	for _, r := range regions {
		persistent, ok := r.(PersistentRegion)
		if !ok || !r.Mode().Replicated() {
			continue
		}
		c := cs.ofLocked(r.Name())
		c.Raise(rp.c.Node, own)
		whole := persistent.AddOrdered(c)
		if whole {
			delete(cs.withdrawn, r.Name())
		}
		c.Evicted = max(c.Evicted, persistent.Evicted())
		all[r.Name()] = c.Clone()
		if cs.withdrawn[r.Name()] {
			all[r.Name()] = converge.Coverage{Restored: c.Restored}
		}
	}
	return all
}

// WithdrawCoverage is called before a region drops elements that have not been removed.
func (rp *Repairer) WithdrawCoverage(region string) {
	cs := &rp.coverages
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.ofLocked(region)
	*c = converge.Coverage{Restored: c.Restored}
	cs.withdrawn[region] = true
	cs.drops[region]++
}

// coverageFrames returns a frame for each replicated region. An older peer gets none unless some node keeps files.
func (l *link) coverageFrames(extraFlags byte) (frames [][]byte) {
	rp := l.rp
	rp.coverages.mu.Lock()
	inUse := rp.coverages.inUse || rp.c.Persists
	rp.coverages.mu.Unlock()
	if l.process.Version < coverageVersion || !rp.c.Receive || !l.process.Receive {
		return nil
	}
	if !inUse && !l.process.Persists && l.process.Version < mesh.AgelessVersion {
		return nil
	}
	all, lacking := rp.Coverages(), rp.restartWait.encodeLacking()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if r := rp.mesh.ExistingRegion(name); !l.peer.Member.Merges(r) {
			continue
		}
		c := all[name]
		payload := append(valuecodec.AppendText(nil, name), rp.coverageFlags(name, &c)|extraFlags)
		payload = binary.BigEndian.AppendUint64(payload, rp.stoppedAt(name))
		frames = append(frames, c.Append(valuecodec.AppendText(payload, lacking)))
	}
	return frames
}

// The flags of a coverage frame; see peerCoverage.
const (
	coverageServing = 1 << iota
	coverageLossy
	coverageMerging // a concurrent merge may have hidden elements from the receiver's current sync; see repeat.go
)

func (rp *Repairer) coverageFlags(region string, c *converge.Coverage) byte {
	switch {
	case !rp.persists(region) && c.Evicted != 0:
		return coverageLossy
	case rp.supervisor.IsFilled(region) && rp.Incomplete(region) == "":
		return coverageServing
	}
	return 0
}

// persists reports whether this node keeps a region in files.
func (rp *Repairer) persists(region string) bool {
	r, ok := rp.mesh.ExistingRegion(region).(PersistentRegion)
	return ok && r.Persists()
}

// queueCoverage precedes the frames of a sync that are sent next, and the answers to gets.
func (l *link) queueCoverage(extraFlags byte) {
	var frames [][]byte
	for _, payload := range l.coverageFrames(extraFlags) {
		frames = append(frames, mesh.AppendFrame(nil, frameCoverage, payload))
	}
	l.Link.Out.SendUrgent(frames)
}

func (l *link) receiveCoverage(s *mesh.Payload) error {
	name := s.TextUpTo(cache.MaxRegion)
	flags := s.Byte()
	theirs := &peerCoverage{serving: flags&coverageServing != 0, lossy: flags&coverageLossy != 0, stopped: s.Uint64(), from: l.peer}
	theirs.absentMembers = l.recognizeSelf(readLacking(s))
	theirs.Coverage = converge.ReadCoverage(&s.Reader)
	if err := s.Err(); err != nil {
		return err
	}
	if flags&coverageMerging != 0 {
		l.peerWasMerging.Store(true)
	}
	rp, now := l.rp, l.rp.c.Now().UnixMilli()
	if !l.peer.Member.Merges(rp.mesh.ExistingRegion(name)) {
		return nil
	}
	// The regions refuse such versions, so no round brings them.
	ahead := func(_ cache.NodeID, time uint64) bool {
		return cache.Stamp{Time: time}.UnixMilli()-now > cache.DefaultMaxAhead.Milliseconds()
	}
	maps.DeleteFunc(theirs.Writers, ahead)
	rp.coverages.mu.Lock()
	rp.coverages.inUse = true
	theirs.basis.drops = rp.coverages.drops[name]
	rp.coverages.mu.Unlock()
	theirs.loading = rp.mesh.ExistingRegion(name) == nil || !rp.supervisor.IsFilled(name)
	rp.learnMembers(name, theirs)
	related := rp.continuesFiles(name, &theirs.Coverage)
	first := l.peer.learnCoverage(name, theirs, related)
	if !first || !related || rp.supervisor.IsReleased(name) {
		return nil
	}
	fullSyncDone := rp.fullSyncIfOutdated(l, name, theirs)
	if !fullSyncDone {
		rp.dropUnreplicated(l, name, theirs)
	}
	return nil
}

func (p *peer) learnCoverage(region string, c *peerCoverage, related bool) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cs := &p.coverages
	if cs.regions == nil {
		cs.regions, cs.first, cs.related = map[string]*peerCoverage{}, map[string]*peerCoverage{}, map[string]bool{}
		cs.shrunk, cs.bases = map[string]bool{}, map[string]lossCounts{}
	}
	first = cs.regions[region] == nil
	if first && len(cs.regions) >= mesh.MaxNames {
		return false
	}
	if first {
		cs.first[region], cs.related[region] = c, related
	}
	c.basis.gaps = p.Member.State().Gaps
	cs.regions[region] = c
	cs.shrunk[region] = cs.shrunk[region] || cs.first[region].Exceeds(&c.Coverage)
	return first
}

// knownCoverages returns the last that the peer has sent. They never change.
func (p *peer) knownCoverages() map[string]*peerCoverage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.coverages.regions)
}

// inheritCoverage ends a round of either side that has compared some regions. theirs is from before it did.
func (rp *Repairer) inheritCoverage(compared []string, theirs map[string]*peerCoverage) {
	for _, region := range compared {
		if theirs[region] != nil {
			rp.inherit(region, theirs[region])
		} else {
			rp.coverages.mu.Lock()
			delete(rp.coverages.withdrawn, region)
			rp.coverages.mu.Unlock()
		}
	}
}

func (rp *Repairer) inherit(region string, theirs *peerCoverage) {
	p, cs, persists := theirs.from, &rp.coverages, rp.persists(region)
	node := p.Member.Node()
	p.mu.Lock()
	defer p.mu.Unlock()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	own, gained := cs.ofLocked(region), theirs.Clone()
	if theirs.basis.drops != cs.drops[region] {
		return // what the round has brought may have been dropped since
	}
	if theirs.lossy && persists {
		// This node would take what the peer has evicted for removed; see denierFor.
		maps.DeleteFunc(gained.Writers, func(writer cache.NodeID, time uint64) bool { return own.Writers[writer] < min(time, theirs.Evicted) })
		gained.Evicted = 0
	}
	if gained.Writers[node] == theirs.Writers[node] {
		p.coverages.bases[region] = theirs.basis
	}
	own.Merge(&gained)
	delete(cs.withdrawn, region)
}

func hasBothRounds(state mesh.MemberState, region string) bool {
	return state.Compared[region] > 0 && state.Through > 0
}

// Unmerged reports whether a member may hold restored elements that have been removed here.
func (rp *Repairer) Unmerged(member *mesh.Member) bool { return rp.peerOf(member).isUnmerged() }

func (p *peer) isUnmerged() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	state := p.Member.State()
	for region := range state.Compared {
		if theirs := p.coverages.regions[region]; theirs != nil && theirs.Restored && !hasBothRounds(state, region) {
			return true
		}
	}
	for _, theirs := range p.coverages.regions {
		if state.Compared == nil && (theirs.Restored || state.Persists || p.rp.c.Persists) {
			return true
		}
	}
	return false
}

// ExpectOldData makes this node, and all that inherit its coverage, deny removed elements at each first meeting.
func (rp *Repairer) ExpectOldData() {
	regions := rp.c.Regions()
	rp.coverages.mu.Lock()
	defer rp.coverages.mu.Unlock()
	rp.coverages.inUse = true
	for _, r := range regions {
		rp.coverages.ofLocked(r.Name()).Restored = true
	}
}

func (rp *Repairer) expectsOldData(region string) bool {
	rp.coverages.mu.Lock()
	defer rp.coverages.mu.Unlock()
	return rp.coverages.ofLocked(region).Restored
}

// StartOver voids all comparisons with a member.
func (rp *Repairer) StartOver(member *mesh.Member) {
	p := rp.peerOf(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.coverages = peerCoverages{}
	p.Member.ResetRounds()
}
