// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// dropRound abandons this side's round, if one is under way, and schedules another.
func (s *syncer) dropRound() {
	if s.round == nil {
		return
	}
	s.round, s.outgoing = nil, nil
	s.rp.bootstraps.releaseChunks(s.l)
	s.rp.memberList.WakeSyncs()
	s.l.Link.RequestRound()
}

// A region that is empty here, or that differs almost completely and has never been up to
// date, is bootstrapped instead of compared: its buckets are cut into chunks, and each linked
// peer that has the region is asked for one chunk at a time, so that faster peers send more.
// The elements of a chunk arrive in bulk, without a list of keys. If a link ends, its chunk is
// requested from another peer. A normal round then compares the region and proves that nothing
// is missing.
const (
	// chunks is the number of chunks per region. Each costs the peer a pass over its region,
	// and each lost one that part of the transfer.
	chunks = 8
	// maxDonors is how many peers send at once. More would not be faster than this node can
	// receive, and would only load the peers.
	maxDonors = 4
)

// bootstraps are the regions that are being bootstrapped.
type bootstraps struct {
	mu     sync.Mutex                  // guards what follows
	active map[string]*regionBootstrap // by region
	filled map[string]bool             // regions that were bootstrapped or compared
}

// A regionBootstrap is the bootstrap of one region.
type regionBootstrap struct {
	todo      []converge.Range         // chunks not assigned to a peer
	transfers map[*link]*chunkTransfer // chunks being sent
	done      int
}

// chunkTransfer is a chunk that a peer is sending.
type chunkTransfer struct {
	g               converge.Range
	total, received uint64 // number of elements in the chunk, and received so far
}

// A bootstrapAction is the result of next.
type bootstrapAction int

const (
	actionCompare bootstrapAction = iota // nothing to bootstrap, or not from this peer: compare
	actionRequest                        // request the returned chunk
	actionWait                           // wait until other peers have sent theirs
)

// next returns the chunk that a link is to request for a region, if any. With begin it starts
// a bootstrap if none is under way.
func (f *bootstraps) next(l *link, region string, begin bool) (converge.Range, bootstrapAction) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.active[region]
	if a == nil && begin {
		a = &regionBootstrap{todo: converge.All.Split(chunks), transfers: map[*link]*chunkTransfer{}}
		f.active[region] = a
	}
	switch {
	case a == nil:
		return converge.Range{}, actionCompare
	case len(a.todo) == 0:
		delete(a.transfers, l) // another peer was faster
		if len(a.transfers) > 0 {
			return converge.Range{}, actionWait
		}
		f.filled[region] = true
		delete(f.active, region)
		return converge.Range{}, actionCompare
	case len(a.transfers) >= maxDonors && a.transfers[l] == nil:
		return converge.Range{}, actionWait
	}
	g := a.todo[0]
	a.todo = a.todo[1:]
	a.transfers[l] = &chunkTransfer{g: g}
	return g, actionRequest
}

// finishChunk records that a link's chunk has arrived, or, if not whole, that it will not.
func (f *bootstraps) finishChunk(l *link, region string, whole bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.active[region]
	if a == nil || a.transfers[l] == nil {
		return
	}
	switch g := a.transfers[l].g; {
	case whole:
		a.done++
	case g.From < g.To:
		a.todo = append(a.todo, g)
	}
	if whole && len(a.todo) > 0 {
		a.transfers[l] = &chunkTransfer{} // it is about to request another
	} else {
		delete(a.transfers, l)
	}
	switch {
	case len(a.transfers) > 0:
	case len(a.todo) == 0:
		f.filled[region] = true
		delete(f.active, region)
	case !whole: // no other peer is sending: the next link to ask starts over
		delete(f.active, region)
	}
}

// progress adds to the size of a link's chunk and to the number of elements received.
func (f *bootstraps) progress(l *link, region string, total, received uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a := f.active[region]; a != nil && a.transfers[l] != nil {
		a.transfers[l].total += total
		a.transfers[l].received += received
	}
}

// percent returns the progress of a region's bootstrap and how many peers are sending; ok is
// false if none is under way.
func (f *bootstraps) percent(region string) (percent, donors int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.active[region]
	if a == nil {
		return 0, 0, false
	}
	part := 0.0
	for _, g := range a.transfers {
		part += float64(min(g.received, g.total)) / float64(max(g.total, 1))
	}
	return int(100 * (float64(a.done) + part) / chunks), len(a.transfers), true
}

// fresh reports whether a region has never been bootstrapped or compared.
func (f *bootstraps) fresh(region string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.filled[region]
}

func (f *bootstraps) compared(regions []mesh.Region) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range regions {
		f.filled[r.Name()] = true
	}
}

// releaseChunks takes back the chunks of a link that has ended.
func (f *bootstraps) releaseChunks(l *link) {
	f.mu.Lock()
	var regions []string
	for name, a := range f.active {
		if a.transfers[l] != nil {
			regions = append(regions, name)
		}
	}
	f.mu.Unlock()
	for _, name := range regions {
		f.finishChunk(l, name, false)
	}
}

// bootstrap requests a chunk of a region from this link's peer, if one is left. Otherwise it
// returns whether to compare the region now or later.
func (s *syncer) bootstrap(r mesh.Region) (bootstrapAction, error) {
	if s.round.refused[r.Name()] {
		if _, _, ok := s.rp.bootstraps.percent(r.Name()); ok {
			return actionWait, nil
		}
		return actionCompare, nil
	}
	if s.rp.hasBetterDonor(r.Name(), s.l.peer) {
		s.rp.bootstraps.finishChunk(s.l, r.Name(), false) // it may have been about to request another chunk
		return actionWait, nil
	}
	_, _, before := s.rp.bootstraps.percent(r.Name())
	// A region that has become empty again is compared instead: two empty replicas would each
	// wait for the other's bootstrap.
	begin := s.rp.bootstraps.fresh(r.Name()) && (r.Empty() || s.round.bootstrap == r)
	g, t := s.rp.bootstraps.next(s.l, r.Name(), begin)
	if t != actionRequest {
		if before && t == actionCompare {
			s.rp.memberList.WakeSyncs() // it is complete: other links may be waiting for that
		}
		return t, nil
	}
	s.syncs++
	s.round.progressed = time.Now()
	s.outgoing = &outgoingSync{syncRange: syncRange{r, g}, n: s.syncs, filling: true, before: s.rp.Synced(r.Name())}
	p := valuecodec.AppendText(newSyncPayload(s.syncs), r.Name())
	return actionRequest, s.send(frameFill, binary.AppendUvarint(binary.AppendUvarint(p, uint64(g.From)), uint64(g.To)))
}

// hasBetterDonor reports whether a region that is still to be filled should not be requested from
// a peer, because that has stood still lately and another with a full copy has not.
func (rp *Repairer) hasBetterDonor(region string, than *peer) bool {
	paused := func(p *peer) bool { return p.Member.State().Paused }
	if !paused(than) || rp.supervisor.IsFilled(region) || !rp.bootstraps.fresh(region) {
		return false
	}
	return slices.ContainsFunc(rp.peers(rp.memberList.Linked()), func(p *peer) bool { return !paused(p) && p.Member.HasCopy(region) })
}

// finishChunk ends the request for a chunk.
func (s *syncer) finishChunk(whole bool) {
	name := s.outgoing.r.Name()
	s.outgoing = nil
	if !whole {
		s.round.refused[name] = true
	}
	s.round.bootstrap = nil
	s.rp.bootstraps.finishChunk(s.l, name, whole)
	s.rp.memberList.WakeSyncs()
}

// receiveShare records the size of a chunk.
func (s *syncer) receiveShare(o *outgoingSync, sc *mesh.Payload) error {
	of := sc.Uvarint64()
	s.rp.bootstraps.progress(s.l, o.r.Name(), of, 0)
	if s.l.process.Version < mesh.HealthVersion { // others say so in a loaded frame
		s.rp.NoteDonor(o.r.Name(), s.l.Link.Member())
	}
	return sc.Err()
}

// receiveLater handles a peer that is itself being bootstrapped. If this side wanted to compare
// the region, its round waits until the peer has completed one of its own.
func (s *syncer) receiveLater(o *outgoingSync) error {
	if o.filling {
		s.finishChunk(false)
		return nil
	}
	s.dropRound()
	s.deferred = true
	return nil
}

// sendChunk streams a chunk to a peer that is being bootstrapped.
func (s *syncer) sendChunk(n uint64, sc *mesh.Payload) error {
	name := sc.TextUpTo(cache.MaxRegion)
	from, to := sc.Uvarint64(), sc.Uvarint64()
	if err := sc.Err(); err != nil {
		return err
	}
	if from > to || to > converge.Buckets {
		return fmt.Errorf("%w: a fill of buckets %d to %d, of %d", mesh.ErrProtocol, from, to, converge.Buckets)
	}
	s.incoming = nil
	r, ok := s.l.region(name)
	if !ok || !r.Mode().Replicated() || s.rp.empty(r) {
		return s.send(frameLater, newSyncPayload(n))
	}
	g := converge.Range{From: int(from), To: int(to)}
	s.incoming = &incomingSync{syncRange: syncRange{r, g}, n: n}
	keys := converge.Keys(r.Digest(), r, g)
	if err := s.send(frameShare, binary.AppendUvarint(newSyncPayload(n), uint64(len(keys)))); err != nil {
		return err
	}
	if err := s.sendElements(r, keys); err != nil {
		return err
	}
	return s.send(frameNext, newSyncPayload(n))
}

// empty reports whether a region has nothing to send yet.
func (rp *Repairer) empty(r mesh.Region) bool {
	_, _, filling := rp.bootstraps.percent(r.Name())
	return filling || r.Empty()
}

// restart makes the node compare or bootstrap all regions before it is ready again.
func (f *bootstraps) restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.active)
	clear(f.filled)
}
