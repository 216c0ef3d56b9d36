// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/regions/region"
	"lateral/internal/storage/collection"
)

// In a region with tiers, a key can be evicted from memory at any time. A miss in memory therefore
// does not prove that the key is absent, and a write cannot be made conditional on a stamp alone.
// The key's generation solves both problems: it is recorded before each read, and the result of the
// read stays valid as long as the generation is unchanged.

// tiers is implemented by a Store that can have a disk or a remote tier.
type tiers interface {
	// Generation returns a number that increases with every change of the key. It is 0 only if
	// there is no tier. It does not retain key.
	Generation(key string) uint64
}

// A readResult is the outcome of searching memory and tiers for a key.
type readResult struct {
	element    cache.Element
	found      bool
	generation uint64 // the key's change counter before the read; 0 in a region without tiers
	// err is set if a tier did not answer. Reads treat that as a miss, except with a backing tier;
	// see failRead. Writes that depend on the key fail.
	err error
}

func (r readResult) value(in *Region, now int64) Value {
	v := Value{region: in, now: now, generation: r.generation, err: r.err}
	if r.found && exists(&r.element) {
		v.element, v.found = r.element, true
	}
	return v
}

// at returns the result as of a later time, with an expired element or expired fields removed.
func (r readResult) at(now int64) readResult {
	e := &r.element
	ended := e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), now, now)
	if ended || !collection.DropExpired(e, now) {
		return readResult{generation: r.generation}
	}
	return r
}

// MayFetch reports whether Session.Fetch can be needed for any key of the selected database.
func (s *Session) MayFetch() bool {
	return s.selected.db.Base.searchesOnMiss.Load() || len(s.space.prefixes) > 0
}

// Fetch loads a key that is not in memory from disks, remote tiers or peers, if the region's
// settings allow it, and keeps the value until Finish. Call it before the command, because the
// command holds the command lock and should not wait. If Fetch fails, all values fetched so far are
// dropped. For a partial replica (partial.go) it loads nothing, and only marks the request to run
// again.
func (s *Session) Fetch(key []byte) error {
	k := s.Key(key)
	if !k.Region.searchesOnMiss.Load() {
		return nil
	}
	if k.inMemory(k.Region.Now()) {
		return nil
	}
	if k.Region.Backed() {
		EnsureFetched(s, k)
		return nil
	}
	s.MayWait()
	k = k.Clone()
	wait := s.Stopwatch.BeginWait(WaitStorage)
	fetched := search(s.ctx, k, cache.Application)
	wait.End()
	// With tiers, remember a miss too, so that the command does not search again.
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

// withoutPeers is the cache.Origin for a Get that asks only disks and remote tiers.
const withoutPeers = cache.FromDisk

// search looks for a key in memory and then in tiers and, depending on origin, peers. The name of k
// must not be borrowed from a request.
func search(ctx context.Context, k Key, origin cache.Origin) (r readResult) {
	if k.Region.tiered.Load() {
		r.generation = k.Region.tiers.Generation(k.Name)
	}
	reply, err := k.Region.Do(ctx, cache.Command{Op: cache.Get, Origin: origin, Key: k.Name})
	if err == nil {
		r.element, r.found = reply.Element, reply.Found
	}
	// A peer that does not answer counts as a miss, not as an error.
	if _, ofTier := errors.AsType[region.TierError](err); ofTier || k.Region.Backed() {
		r.err = err
	}
	return r
}

// lookupTiered implements Lookup for a region with tiers.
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

// readTiered reads a key from memory, from an earlier fetch if that is still valid, or else from
// the tiers.
func readTiered(s *Session, k Key) (r readResult) {
	generation := k.Region.tiers.Generation(k.Name)
	r.found = k.find(s, &r.element)
	switch {
	case r.found:
	case k.Region.Backed():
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

// searchUnderCommandLock reads a key from the tiers without releasing the command lock. It detaches
// from the event loop first, because the read may block.
func searchUnderCommandLock(s *Session, k Key) readResult {
	if s.loop != nil {
		s.loop.Detach()
		s.loop = nil
	}
	return search(s.ctx, k.Clone(), withoutPeers)
}

// tieredVersionOf returns the current version of a watched key in a region with tiers.
func tieredVersionOf(k Key) (v watchedVersion) {
	if k.Region.invalidated {
		v.removals = k.Region.Removals(k.Name)
	}
	var r readResult
	known := true
	if k.Region.Backed() {
		r, known = k.readWithoutWaiting(k.Region.Now())
	} else {
		r = search(context.Background(), k.Clone(), withoutPeers) // The tier applies its own timeout.
	}
	switch {
	case !known:
		return unknownVersion
	case !r.found:
		return v
	}
	if k.Region.Ordered { // the tier may be turned off before this is compared; see isPortableOnly
		return watchedVersion{portable: portableVersion(k.Region, &r.element)}
	}
	return watchedVersion{stamp: r.element.Stamp, portable: portableVersion(k.Region, &r.element)}
}

// portableVersion returns a version of e that is the same whether e was read from memory or from a
// tier, although tiers encode collections and TTLs differently.
func portableVersion(r *Region, e *cache.Element) cache.Stamp {
	v := e.Stamp
	if e.Value.Form == cache.FormCollection {
		members, err := collection.Of(e.Value, e.Stamp)
		// Leave member versions out of an ordered region's checksum: a tier stores them, but memory
		// does not.
		if err == nil && r.Ordered {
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

// Evicted reports whether the key is not in memory and its region has tiers, which may hold it.
func (k Key) Evicted() bool { return k.Region.tiered.Load() && !k.inMemory(k.Region.Now()) }
