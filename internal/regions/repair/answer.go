// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// incomingSync is the state of a sync that the peer started. It is small because the peer drives
// the exchange.
type incomingSync struct {
	syncRange
	n     uint64
	salt  uint64
	found []converge.Entry // entries still to be listed
	ended bool             // all entries are listed

	mergeMark uint64 // mergeCounter.mark before the sketch was taken
}

// answer handles a frame of a sync that the peer started.
func (s *syncer) answer(t mesh.FrameType, n uint64, sc *mesh.Payload) error {
	if s.crossed {
		return nil // of a round that the peer has given up in the meantime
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

// compareSums answers the first step of a sync: same if the sums are equal, otherwise our
// sketch.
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
	if ok && !slices.Contains(s.peerRound.regions, name) {
		s.peerRound.regions = append(s.peerRound.regions, name)
	}
	if !ok || !p.r.Mode().Replicated() || p.r.Digest().Sum(p.g) == sum {
		return s.send(frameSame, newSyncPayload(n))
	}
	if s.rp.bootstraps.fresh(name) && s.rp.empty(p.r) {
		// This node's own round comes first, even if the peer has answered later to it:
		// otherwise both would wait.
		s.peerRound, s.deferred = nil, false
		return s.send(frameLater, newSyncPayload(n))
	}
	s.incoming = &incomingSync{syncRange: p, n: n, salt: salt, mergeMark: s.rp.merges.mark()}
	return s.send(frameCells, converge.AppendWords(append(newSyncPayload(n), byte(level)), p.sketch(level, salt)))
}

// findRequestedKeys looks up the elements that only this node has, by their digest words.
func (s *syncer) findRequestedKeys(a *incomingSync, sc *mesh.Payload) error {
	words := converge.ReadWords(&sc.Reader, converge.CellsOf(converge.MaxLevel))
	if err := sc.Err(); err != nil {
		return err
	}
	a.found, a.ended = converge.Find(a.r.Digest(), a.r, a.g, a.salt, words, sendable), false
	if len(a.found) < len(words) && s.rp.merges.activeSince(a.mergeMark) && s.l.mayDeny(a.r.Name()) {
		s.l.queueCoverage(coverageMerging) // the peer then repeats the sync
	}
	for range window {
		if err := s.sendKeys(a); err != nil {
			return err
		}
	}
	return nil
}

// sendKeys sends one more frame of keys, or next when there are no more.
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

// sendWanted sends the elements that the peer asked for.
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
