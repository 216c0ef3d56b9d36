// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/regions/region"
	"lateral/internal/storage/collection"
)

// A key of a region with tiers can leave memory at any time, so a miss there proves nothing, and a
// stamp cannot be the condition of a write. The key's generation serves for both: it is taken before
// each read, and what was read holds for as long as it is the same.

// tiers is what a Store with a disk or a remote tier adds.
type tiers interface {
	// Generation grows with every change of a key, and is 0 only without a tier. It does not keep the key.
	Generation(key string) uint64
}

// A readResult is the outcome of a search for a key.
type readResult struct {
	element    cache.Element
	found      bool
	generation uint64 // 0 in a region without tiers
	err        error  // a tier did not answer: reads take that for a miss, and writes that depend on the key fail
}

func (r readResult) value(in *Region, now int64) Value {
	v := Value{region: in, now: now, generation: r.generation, err: r.err}
	if r.found && exists(&r.element) {
		v.element, v.found = r.element, true
	}
	return v
}

// at returns what has become of an earlier reading by now, if only time has passed.
func (r readResult) at(now int64) readResult {
	e := &r.element
	ended := e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), now, now)
	if ended || !collection.DropExpired(e, now) {
		return readResult{generation: r.generation}
	}
	return r
}

// MayFetch reports whether Fetch can have anything to do in the selected database.
func (s *Session) MayFetch() bool {
	return s.selected.db.Base.searchesOnMiss.Load() || len(s.space.prefixes) > 0
}

// Fetch reads a key that memory lacks from disks, remote tiers or peers, if the region's settings
// allow it, and keeps it until Finish. It is called before a command, which holds the gate and should
// not wait. After an error, all that was fetched is dropped. In a partial copy it only notes a Miss.
func (s *Session) Fetch(key []byte) error {
	k := s.Key(key)
	if !k.Region.searchesOnMiss.Load() {
		return nil
	}
	if k.inMemory(k.Region.Now()) {
		return nil
	}
	if k.Region.isPartial() {
		Expect(s, k)
		return nil
	}
	s.MayWait()
	k = k.Clone()
	origin := cache.Application
	if k.Region.Ordered && s.WritePermit.Held() { // a next primary would wait for the end of the turn
		origin = withoutPeers
	}
	fetched := search(s.ctx, k, origin)
	if !fetched.found && !k.Region.tiered.Load() {
		return nil
	}
	if s.fetched == nil {
		s.fetched = map[Key]readResult{}
	}
	s.fetched[k] = fetched
	s.fetchedBytes += fetched.element.Value.Size()
	if limit := s.space.config.FetchLimit(); s.fetchedBytes > limit {
		s.dropFetched()
		return overFetchLimit(limit)
	}
	return nil
}

func (s *Session) dropFetched() {
	clear(s.fetched)
	s.fetchedBytes = 0
}

// withoutPeers is the origin of a Get that asks only disks and remote tiers.
const withoutPeers = cache.FromDisk

// search looks for a key in memory and behind it. k must own its name.
func search(ctx context.Context, k Key, origin cache.Origin) (r readResult) {
	if k.Region.tiered.Load() {
		r.generation = k.Region.tiers.Generation(k.Name)
	}
	reply, err := k.Region.Do(ctx, cache.Command{Op: cache.Get, Origin: origin, Key: k.Name})
	if err == nil {
		r.element, r.found = reply.Element, reply.Found
	}
	if _, ofTier := errors.AsType[region.TierError](err); ofTier || k.Region.Backed() { // a peer that does not answer is a miss
		r.err = err
	}
	return r
}

// lookupTiered is Lookup in a region with tiers.
func lookupTiered(s *Session, k Key) Value {
	r := readTiered(s, k)
	failRead(s, k.Region, r.err)
	s.writeBuffer.noteRead(k, writeCondition{r.element.Stamp, r.generation})
	v := r.value(k.Region, s.now)
	if v.found {
		s.Hits++
	} else {
		s.Misses++
	}
	return v
}

// readTiered reads a key from memory, from what has been fetched if that is still current, or else from the tiers.
func readTiered(s *Session, k Key) (r readResult) {
	generation := k.Region.tiers.Generation(k.Name)
	r.found = k.find(s, &r.element)
	switch {
	case r.found:
	case k.Region.isPartial():
		var known bool
		r, known = k.readPinOrTombstone(s.now)
		if !known {
			r = readUnfetched(s, k)
		}
	case s.fetched[k].generation == generation:
		r = s.fetched[k].at(s.now)
	default:
		r = searchUnderCommandLock(s, k)
	}
	r.generation = generation
	return r
}

func searchUnderCommandLock(s *Session, k Key) readResult {
	if s.loop != nil {
		s.loop.Detach()
		s.loop = nil
	}
	return search(s.ctx, k.Clone(), withoutPeers)
}

// tieredVersionOf is versionOf in a region with tiers.
func tieredVersionOf(k Key) (v watchedVersion) {
	if k.Region.invalidated {
		v.removals = k.Region.Removals(k.Name)
	}
	var r readResult
	known := true
	if k.Region.isPartial() {
		r, known = k.readWithoutWaiting(k.Region.Now())
	} else {
		r = search(context.Background(), k.Clone(), withoutPeers) // a tier has its own time limit
	}
	switch {
	case !known:
		return unknownVersion
	case !r.found:
		return v
	}
	return watchedVersion{stamp: r.element.Stamp, portable: portableVersion(k.Region, &r.element)}
}

// portableVersion is the same wherever an element is found, though tiers encode collections and lifetimes
// differently.
func portableVersion(r *Region, e *cache.Element) cache.Stamp {
	v := e.Stamp
	if e.Value.Form == cache.FormCollection {
		members, err := collection.Of(e.Value, e.Stamp)
		if err == nil && r.Ordered { // memory holds it plain, and a tier with versions
			v.Node ^= cache.NodeID(members.PlainChecksum())
		} else if err == nil {
			v.Node ^= cache.NodeID(members.Checksum())
		}
	}
	if e.Attr != nil && !e.Attr.Eternal && e.Attr.MaxLife > 0 {
		v.Node ^= cache.NodeID(e.LifeBegan() + e.Attr.MaxLife.Milliseconds())
	}
	return v
}

// Evicted reports whether the key is of a region with tiers, and not in memory.
func (k Key) Evicted() bool { return k.Region.tiered.Load() && !k.inMemory(k.Region.Now()) }
