// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// An incomingSync is the state of a sync that the peer started. It is small because the peer drives
// the exchange.
type incomingSync struct {
	syncRange
	// n is the number that the peer gave the sync, and salt is the salt of the requested sketch.
	n     uint64
	salt  uint64
	found []converge.Entry // entries still to be listed
	ended bool             // all entries are listed

	mergeMark uint64 // the result of mergeCounter.mark before the sketch was taken
}

// answer handles a frame of a sync that the peer started.
func (s *syncer) answer(t mesh.FrameType, n uint64, sc *mesh.Payload) error {
	if s.crossed {
		// the frame belongs to a round that the peer has abandoned in favor of ours
		return nil
	}
	if s.peerRound == nil {
		return fmt.Errorf("%w: a %s outside of a round", mesh.ErrProtocol, sc.Frame.Name)
	}
	s.noteProgress(false, true)
	switch t {
	case frameRoot:
		return s.compareSums(n, sc)
	case frameFill:
		return s.sendChunk(n, sc)
	}
	// The remaining frames continue the sync that a root frame has opened.
	a := s.incoming
	if a == nil || a.n != n {
		return fmt.Errorf("%w: a %s of sync %d, which was not agreed on", mesh.ErrProtocol, sc.Frame.Name, n)
	}
	switch t {
	case frameWhich:
		return s.findRequestedKeys(a, sc)
	case frameOn:
		return s.sendKeys(a)
	}
	return s.sendWanted(a, sc)
}

// compareSums handles a root frame, the first step of a sync. If the peer's checksum of the range
// equals ours, it replies with a same frame. Otherwise it sends a sketch, from which the peer can
// work out which elements differ.
func (s *syncer) compareSums(n uint64, sc *mesh.Payload) error {
	name := sc.TextUpTo(cache.MaxRegion)
	from, to := sc.Uvarint64(), sc.Uvarint64()
	level, salt := int(sc.Byte()), sc.Uint64()
	sum := converge.Sum{sc.Uint64(), sc.Uint64()}
	if err := sc.Err(); err != nil {
		return err
	}
	if from > to || to > converge.Buckets || level > converge.MaxLevel {
		return fmt.Errorf("%w: a sync of buckets %d to %d, of %d, by a sketch of level %d", mesh.ErrProtocol, from, to, converge.Buckets, level)
	}
	s.incoming = nil
	p := syncRange{g: converge.Range{From: int(from), To: int(to)}}
	var ok bool
	p.r, ok = s.l.region(name)
	// Remember which regions the round has compared. When it ends, this node adopts the peer's
	// coverage (its record of received writes) for those regions.
	if ok && !slices.Contains(s.peerRound.regions, name) {
		s.peerRound.regions = append(s.peerRound.regions, name)
	}
	if !ok || !p.r.Mode().Replicated() || p.r.Digest().Sum(p.g) == sum {
		return s.send(frameSame, newSyncPayload(n))
	}
	if s.rp.bootstraps.fresh(name) && s.rp.empty(p.r) {
		// The region needs its initial bulk copy first, so tell the peer to retry later. Let this
		// node start its own round even if the peer has also replied "later", or each would wait
		// for the other.
		s.peerRound, s.deferred = nil, false
		return s.send(frameLater, newSyncPayload(n))
	}
	s.incoming = &incomingSync{syncRange: p, n: n, salt: salt, mergeMark: s.rp.merges.mark()}
	return s.send(frameCells, converge.AppendWords(append(newSyncPayload(n), byte(level)), p.sketch(level, salt)))
}

// findRequestedKeys handles a which frame, which lists the hashes of the elements that this node
// has and the peer lacks. It looks up their keys, and sends the first frames of keys.
func (s *syncer) findRequestedKeys(a *incomingSync, sc *mesh.Payload) error {
	words := converge.ReadWords(&sc.Reader, converge.CellsOf(converge.MaxLevel))
	if err := sc.Err(); err != nil {
		return err
	}
	a.found, a.ended = converge.Find(a.r.Digest(), a.r, a.g, a.salt, words, sendable), false
	if len(a.found) < len(words) && s.rp.merges.activeSince(a.mergeMark) && s.l.mayDeny(a.r.Name()) {
		// Some elements were not found, perhaps because a concurrent merge changed them after the
		// sketch. Tell the peer, so that it repeats the sync.
		s.l.queueCoverage(coverageMerging)
	}
	for range window {
		if err := s.sendKeys(a); err != nil {
			return err
		}
	}
	return nil
}

// sendKeys sends one more frame of the keys that were found. After the last key it sends a single
// frameNext.
func (s *syncer) sendKeys(a *incomingSync) error {
	if len(a.found) == 0 {
		if a.ended {
			return nil
		}
		a.ended, a.found = true, nil
		return s.send(frameNext, newSyncPayload(a.n))
	}
	p := newSyncPayload(a.n)
	for len(a.found) > 0 && len(p) < mesh.BatchFrameSize {
		p = appendEntry(p, a.found[0])
		a.found = a.found[1:]
	}
	return s.send(frameKeys, p)
}

// sendWanted handles a want frame by sending the requested elements, followed by frameNext.
func (s *syncer) sendWanted(a *incomingSync, sc *mesh.Payload) error {
	var keys []string
	for sc.Rest != "" {
		keys = append(keys, sc.TextUpTo(cache.MaxKey))
	}
	if err := sc.Err(); err != nil {
		return err
	}
	if err := s.sendElements(a.r, keys); err != nil {
		return err
	}
	return s.send(frameNext, newSyncPayload(a.n))
}
