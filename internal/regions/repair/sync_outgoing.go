// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// A syncRange is the range of hash buckets of a region that one sync compares. It is the whole
// region, unless too many elements differ for a single sync.
type syncRange struct {
	r mesh.Region
	g converge.Range
}

// An outgoingSync is the state of a sync that this node started.
type outgoingSync struct {
	syncRange
	// n is the number of the sync, which the peer repeats in its answers.
	n             uint64
	filling       bool   // true if the sync copies one chunk of a bootstrap instead of comparing
	level         int    // level (size class) of the requested sketch
	salt          uint64 // hash salt of the requested sketch
	equalSketches int    // how often the sketches were equal although the checksums differed

	localOnly      map[string]cache.Stamp // elements to send to the peer; nil until a difference has been decoded
	entriesAllowed int                    // how many more keys the peer may list before that is a protocol error
	listed         bool                   // the peer has listed all keys
	wants          []string               // keys not requested yet
	pendingWants   int                    // want frames not answered yet

	began time.Time // when the sync began, according to mesh.Config.Now
	// number of differing elements whose key is unknown, for example because they changed during
	// the sync
	unfound int
	// true if the local search missed elements while this node was merging elements from a peer
	hiddenByMerge bool

	before Traffic // the region's traffic counters when the sync began
}

// nextLevel returns the next larger sketch level, or 0 if there is none. Tests replace it.
var nextLevel = converge.NextLevel

// maxEqualSketches limits the retries when the regions' checksums differ, but their sketches
// (summaries of the elements' hashes) do not. The usual cause is a change that was being applied at
// that moment. The last retry uses a new salt, in case hashes have collided.
const maxEqualSketches = 3

// compare starts a sync of the range p by sending its checksum to the peer.
func (s *syncer) compare(p syncRange) error {
	s.syncs++
	o := &outgoingSync{syncRange: p, n: s.syncs, level: converge.FirstLevel, began: s.rp.c.Now(), before: s.rp.Synced(p.r.Name())}
	s.rp.addTraffic(p.r.Name(), Traffic{Syncs: 1})
	if p.g != converge.All {
		o.setLevel(converge.MaxLevel)
	}
	s.outgoing, s.round.progressed = o, time.Now()
	s.l.peerWasMerging.Store(false)
	s.rp.traffic.syncs.Add(1)
	return s.sendRoot(o)
}

// setLevel sets the level of the next sketch. The region's digest keeps only the smaller sketches
// of the whole region up to date. Any other sketch takes a pass over the region, and gets a new
// salt, so that two hashes that collide in one attempt do not collide in the next.
func (o *outgoingSync) setLevel(level int) {
	o.level = level
	if o.level > converge.KeptLevel || o.g != converge.All {
		o.salt = rand.Uint64() | 1
	}
}

func (s *syncer) sendRoot(o *outgoingSync) error {
	p := valuecodec.AppendText(newSyncPayload(o.n), o.r.Name())
	p = binary.AppendUvarint(binary.AppendUvarint(p, uint64(o.g.From)), uint64(o.g.To))
	p = binary.BigEndian.AppendUint64(append(p, byte(o.level)), o.salt)
	return s.send(frameRoot, appendSum(p, o.r.Digest().Sum(o.g)))
}

// sketch returns the local sketch of the range, a fixed-size summary of its elements' hashes.
func (p *syncRange) sketch(level int, salt uint64) converge.Sketch {
	return converge.SketchFor(p.r.Digest(), p.r, p.g, level, salt)
}

// receiveCells handles the peer's sketch. It decodes the hashes of the elements that differ, and
// asks for the keys of the elements that only the peer has.
func (s *syncer) receiveCells(o *outgoingSync, sc *mesh.Payload) error {
	level := int(sc.Byte())
	cells := converge.Sketch(converge.ReadWords(&sc.Reader, converge.CellsOf(converge.MaxLevel)))
	if err := sc.Err(); err != nil {
		return err
	}
	if level != o.level || len(cells) != converge.CellsOf(level) || o.localOnly != nil || o.filling {
		return fmt.Errorf("%w: a sketch of level %d with %d cells, asked for was level %d", mesh.ErrProtocol, level, len(cells), o.level)
	}
	// Subtracting the sketches cancels out the elements that both sides have. Decoding fails if too
	// many remain.
	mergeMark := s.rp.merges.mark()
	cells.Minus(o.sketch(level, o.salt))
	theirs, mine, ok := cells.Decode()
	switch {
	case !ok:
		return s.retryLargeDifference(o)
	case len(theirs)+len(mine) == 0:
		return s.retryEqualSketches(o)
	}
	// Translate the hashes that only this node has into keys. An element that has changed since the
	// sketch has a new hash, and is not found.
	o.localOnly = make(map[string]cache.Stamp, len(mine))
	for _, e := range converge.Find(o.r.Digest(), o.r, o.g, o.salt, mine, sendable) {
		o.localOnly[e.Key] = e.Stamp
	}
	o.unfound = len(theirs) + len(mine) - len(o.localOnly)
	o.hiddenByMerge = len(o.localOnly) < len(mine) && s.rp.merges.activeSince(mergeMark)
	o.entriesAllowed = 2*len(theirs) + window
	if len(theirs) == 0 {
		return s.receiveNext(o)
	}
	return s.send(frameWhich, converge.AppendWords(newSyncPayload(o.n), theirs))
}

// sendable selects the elements that a replica lists for its peers: all but those that it
// evicted. Expired elements are listed, because the peer may have the same version with a
// longer TTL.
func sendable(e *cache.Element) bool { return e.State != cache.Forgotten }

// retryLargeDifference handles a difference that is too large to decode. It retries with a larger
// sketch. After the largest sketch, it bootstraps the region or splits the range.
func (s *syncer) retryLargeDifference(o *outgoingSync) error {
	if next := nextLevel(o.level); next != 0 {
		o.setLevel(next)
		return s.sendRoot(o)
	}
	// If the region has never been up to date, copy it in bulk, and compare it again afterwards.
	if o.g == converge.All && s.rp.bootstraps.fresh(o.r.Name()) && !s.round.refused[o.r.Name()] {
		s.round.bootstrap, s.outgoing = o.r, nil
		s.round.wanted = append([]syncRange{o.syncRange}, s.round.wanted...)
		return nil
	}
	s.outgoing = nil
	if o.g.To-o.g.From < 2 {
		return fmt.Errorf("%w: more than %d elements differ in one of %d buckets", mesh.ErrProtocol, converge.CellsOf(o.level), converge.Buckets)
	}
	var parts []syncRange
	for _, g := range o.g.Split(4) {
		if g.From < g.To {
			parts = append(parts, syncRange{o.r, g})
		}
	}
	s.round.wanted = append(parts, s.round.wanted...)
	return nil
}

// retryEqualSketches repeats the comparison when the checksums differ but the sketches show no
// difference. It gives up after maxEqualSketches retries.
func (s *syncer) retryEqualSketches(o *outgoingSync) error {
	o.equalSketches++
	if o.equalSketches > maxEqualSketches {
		s.finishSync()
		return nil
	}
	if o.equalSketches == maxEqualSketches {
		o.salt = rand.Uint64() | 1
	}
	return s.sendRoot(o)
}

// receiveKeys compares the peer's list of keys with the region and collects those to request.
func (s *syncer) receiveKeys(o *outgoingSync, sc *mesh.Payload) error {
	if o.localOnly == nil || o.listed {
		return fmt.Errorf("%w: keys that were not asked for", mesh.ErrProtocol)
	}
	for sc.Rest != "" {
		e := readEntry(sc)
		o.entriesAllowed--
		if o.entriesAllowed < 0 {
			return fmt.Errorf("%w: more keys than were asked for", mesh.ErrProtocol)
		}
		o.unfound--
		if sc.Bad == "" && converge.Settle(o.r, o.localOnly, e) {
			o.wants = append(o.wants, e.Key)
		}
	}
	if err := sc.Err(); err != nil {
		return err
	}
	return s.send(frameOn, newSyncPayload(o.n))
}

// receiveNext handles frameNext, with which the peer completes a step: a bootstrap chunk, the list
// of keys, or the answer to one want frame.
func (s *syncer) receiveNext(o *outgoingSync) error {
	if o.filling {
		s.finishChunk(true)
		return nil
	}
	if o.localOnly == nil {
		return fmt.Errorf("%w: the end of what was not asked for", mesh.ErrProtocol)
	}
	// The first frameNext of a comparison ends the list of keys. Each later one answers a want
	// frame.
	first := !o.listed
	o.listed = true
	if !first {
		o.pendingWants--
	}
	// Some differing elements changed before their keys could be looked up. If they are
	// collections, the change log will not deliver them in full, so transfer all recently written
	// collections.
	if first && o.unfound > 0 && s.mayHaveMissedChanges() {
		o.addBusyCollections(o.began.Add(-s.rp.c.LinkTimeout))
	}
	if first && o.unfound > 0 {
		s.repeatIfMerging(o)
	}
	// Send the requests before our own elements, so that both directions transfer at once.
	for o.pendingWants < window && len(o.wants) > 0 {
		if err := s.want(o); err != nil {
			return err
		}
	}
	if first {
		keys := slices.Collect(maps.Keys(o.localOnly))
		if err := s.sendElements(o.r, keys); err != nil {
			return err
		}
	}
	if o.pendingWants <= 0 && len(o.wants) == 0 {
		s.finishSync()
	}
	return nil
}

// mayHaveMissedChanges reports whether either side has skipped changes in the other's log, or may
// hold data restored from files, which no log contains.
func (s *syncer) mayHaveMissedChanges() bool {
	state := s.l.peer.Member.State()
	return !state.Intact || !state.Healed || s.l.peer.isUnmerged()
}

// addBusyCollections schedules every collection written at or after since for transfer in both
// directions.
//
// A write between the sketch and the key lookup hides an element from the sync. For a plain value
// that is harmless, because the log delivers the whole new value. For a collection the log delivers
// only the one change, so older differences would remain.
func (o *outgoingSync) addBusyCollections(since time.Time) {
	wanted := map[string]bool{}
	for _, key := range o.wants {
		wanted[key] = true
	}
	digest := o.r.Digest()
	o.r.Each(func(e cache.Element) bool {
		busy := e.Value.Form == cache.FormCollection && e.Stamp.UnixMilli() >= since.UnixMilli()
		if busy && !wanted[e.Key] && o.g.Has(digest.BucketOf(e.Key)) {
			key := strings.Clone(e.Key)
			o.localOnly[key] = e.Stamp
			o.wants = append(o.wants, key)
		}
		return true
	})
}

// want requests one frame of elements.
func (s *syncer) want(o *outgoingSync) error {
	p := newSyncPayload(o.n)
	for len(o.wants) > 0 && len(p) < mesh.BatchFrameSize {
		p = valuecodec.AppendText(p, o.wants[0])
		o.wants = o.wants[1:]
	}
	o.pendingWants++
	return s.send(frameWant, p)
}
