// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// A SCAN cursor identifies a region of the database and a position in that region. It has only 53
// bits, for clients that store it in a signed integer (PHP) or a double. The upper 45 bits are the
// position in hash order, whose lowest positionZeros bits are always zero and are left out. The
// lower regionBits bits hold the region's index and the tierMark.
const (
	regionBits    = 8
	positionZeros = 19
)

// A keyLister lists the keys of a session's selected database.
type keyLister struct{ Session *Session }

// visible returns the client's key for an element of r, and whether that key belongs to the
// selected database. For example, if only the prefix "sess:" is mapped to r, its other keys belong
// to another database.
func (l keyLister) visible(r *Region, name string) (key string, ok bool) {
	key, ok = ClientKey(name)
	return key, ok && l.Session.space.RegionOf(l.Session.selected.db, key) == r
}

// hasBufferedWrites reports whether the session's transaction has writes that are not in the
// regions yet.
func (l keyLister) hasBufferedWrites() bool {
	return l.Session.writeBuffer != nil && len(l.Session.writeBuffer.steps) > 0
}

// scanNames returns about n key names of r, starting at a position, and the next position. It takes
// the session's buffered writes into account.
func (l keyLister) scanNames(r *Region, from uint64, n int) (names []string, next uint64) {
	if l.hasBufferedWrites() {
		return l.Session.writeBuffer.scan(l, r, from, n)
	}
	return l.scanStored(r, from, n)
}

// Len returns the number of keys in the selected database, including buffered writes and keys that
// only a backing tier has.
func (s *Session) Len() (n int) {
	l, d := keyLister{s}, s.selected.db
	if !l.hasBufferedWrites() && !slices.ContainsFunc(d.Regions, (*Region).Backed) {
		return d.Len()
	}
	s.runListing(func() {
		for _, r := range d.Regions {
			n += l.count(r)
		}
	})
	return n
}

// Keys returns the keys of the selected database that match, and that this node holds in memory or on disk.
func (s *Session) Keys(match func(key string) bool) (keys []string) {
	if !slices.ContainsFunc(s.selected.db.Regions, (*Region).Backed) {
		return keyLister{s}.keys(match)
	}
	s.runListing(func() { keys = keyLister{s}.keys(match) })
	return keys
}

func (l keyLister) keys(match func(key string) bool) (keys []string) {
	for _, r := range l.Session.selected.db.Regions {
		found := l.matching(r, func(name string) bool {
			key, ok := l.visible(r, name)
			return ok && match(key)
		})
		for i, name := range found {
			found[i], _ = ClientKey(name)
		}
		keys = joinKeys(keys, found)
	}
	return keys
}

// matching returns all key names in r that match. If memory holds all keys, it filters them in the
// table without building a list of all names.
func (l keyLister) matching(r *Region, match func(name string) bool) (found []string) {
	if r.memory != nil && !r.mayHaveDisk() && !r.Backed() && !l.hasBufferedWrites() {
		return r.memory.Table.Keys(l.Session.now, match)
	}
	var position uint64
	for more := true; more; more = position != 0 {
		var names []string
		names, position = l.scanNames(r, position, math.MaxInt)
		found = joinKeys(found, slices.DeleteFunc(names, func(name string) bool { return !match(name) }))
	}
	return found
}

// joinKeys appends more to keys. It avoids the copy if keys is empty, because most databases have
// only one region.
func joinKeys(keys, more []string) []string {
	if len(keys) == 0 {
		return more
	}
	return append(keys, more...)
}

// ManyKeys is the count above which a Scan would delay other clients, and so tries to run outside
// the command lock.
const ManyKeys = 2048

// Scan returns about count matching keys, starting at cursor, and the next cursor, which is 0 at
// the end. If kind is not empty, only keys of that type are returned.
func (s *Session) Scan(cursor uint64, count int, kind string, match func(key string) bool) (keys []string, next uint64) {
	if count <= ManyKeys && !slices.ContainsFunc(s.selected.db.Regions, (*Region).mayHaveDisk) {
		return keyLister{s}.scan(cursor, count, kind, match)
	}
	s.runListing(func() { keys, next = keyLister{s}.scan(cursor, count, kind, match) })
	return keys, next
}

// CountPrefix returns about how many of the region's stored keys start with prefix, including the
// keys that only a disk or a backing tier has. It reads no values.
func (r *Region) CountPrefix(ctx context.Context, prefix string) (n int, err error) {
	matches := func(name string) bool { return cache.HasPrefix(name, prefix) }
	if r.tierHasAllKeys.Load() {
		n, err = r.backing.Count(ctx, matches)
		if !r.tierTurnedOff(err) {
			return n, err
		}
		n = 0
	}
	page := ManyKeys
	if r.mayHaveDisk() {
		page = math.MaxInt
	}
	var position uint64
	for more := true; more; more = position != 0 && ctx.Err() == nil {
		var names []string
		names, position = r.Scan(position, page)
		for _, name := range names {
			if matches(name) {
				n++
			}
		}
	}
	return n, ctx.Err()
}

func (r *Region) mayHaveDisk() bool { return r.searchesOnMiss.Load() }

func (l keyLister) scan(cursor uint64, count int, kind string, match func(key string) bool) (keys []string, next uint64) {
	regions := l.Session.selected.db.Regions
	mark := tierMark(regions)
	index := int(cursor & (1<<regionBits - 1) &^ mark)
	position := cursor >> regionBits << positionZeros
	var marked uint64
	// Scan the regions in turn, until one is left unfinished or there are enough keys.
	for index < len(regions) {
		r := regions[index]
		marked = 0
		if r.tierHasAllKeys.Load() {
			marked = mark
		}
		// The backing tier was turned on or off since the last call. It lists keys in a different
		// order than memory, so restart the region.
		if cursor&mark != marked {
			position = 0
		}
		var names []string
		names, position = l.scanNames(r, position, count-len(keys))
		found := names[:0]
		for _, name := range names {
			key, ok := l.visible(r, name)
			if !ok || !match(key) {
				continue
			}
			if kind == "" || l.hasKind(r, name, kind) {
				found = append(found, key)
			}
		}
		keys = joinKeys(keys, found)
		if position == 0 {
			index++
		}
		if position != 0 || len(keys) >= count {
			break
		}
	}
	if index >= len(regions) { // the end, or a cursor of another database
		return keys, 0
	}
	return keys, position>>positionZeros<<regionBits | marked | uint64(index)
}

// tierMark returns the cursor bit that marks a position as belonging to a backing tier. It returns
// 0 if there are so many regions that the index needs this bit.
func tierMark(regions Regions) uint64 {
	const mark = 1 << (regionBits - 1)
	if len(regions) > mark {
		return 0
	}
	return mark
}

func (l keyLister) hasKind(r *Region, name, kind string) bool {
	if l.hasBufferedWrites() {
		if e, written := l.Session.writeBuffer.lookup(Key{r, name}); written {
			return e != nil && collection.KindOf(&e.Value).String() == kind
		}
	}
	e, found := r.probeWithoutUse(l.Session.now, name)
	if !found && r.searchesOnMiss.Load() {
		e, found = l.readFromDisk(r, name)
	}
	return found && collection.KindOf(&e.Value).String() == kind
}

// readFromDisk reads a key from the region's tiers. Without a backing tier it queries by pattern,
// because a Get would also ask peers and move the element into memory.
func (l keyLister) readFromDisk(r *Region, name string) (cache.Element, bool) {
	if r.Backed() {
		read := search(l.Session.ctx, Key{r, name}, withoutPeers)
		failRead(l.Session, r, read.err)
		return read.element, read.found
	}
	pattern := regexp.QuoteMeta(cache.KeyText(name))
	reply, _ := r.Do(l.Session.ctx, cache.Command{Op: cache.GetMatching, Origin: cache.LocalOnly, Pattern: pattern}) // an error is a miss
	for _, e := range reply.Elements {
		if e.Key == name {
			return e, true
		}
	}
	return cache.Element{}, false
}

// sampleSize is the number of candidates that RandomKey chooses from when it cannot draw a key
// directly from memory. In a region with at most this many keys, all are equally likely. In a
// larger region, the candidates are consecutive in hash order, starting at a random position.
const sampleSize = 64

// RandomKey returns a key of the selected database, if it has any.
func (s *Session) RandomKey() (key string, found bool) {
	regions := slices.Clone(s.selected.db.Regions)
	for len(regions) > 0 {
		i := drawBySize(regions)
		key, found = keyLister{s}.randomKeyOf(regions[i])
		if found {
			return key, true
		}
		regions = slices.Delete(regions, i, i+1)
	}
	return "", false
}

func (l keyLister) randomKeyOf(r *Region) (key string, found bool) {
	if r.Len() == 0 && !r.mayHaveDisk() && !l.hasBufferedWrites() {
		return "", false
	}
	if m := l.Session.memoryOf(r); m != nil {
		if name, drawn := m.Table.RandomKey(l.Session.now); drawn {
			key, found = l.visible(r, name)
		}
		if found {
			return key, true
		}
	}
	if keys := l.sampleKeys(r); len(keys) > 0 {
		return keys[rand.IntN(len(keys))], true
	}
	// Sampling found nothing: nearly all keys have expired, are on disk, or belong to another
	// database. Scan for one instead.
	l.Session.runListing(func() { key, found = l.firstKeyOf(r) })
	return key, found
}

func (l keyLister) firstKeyOf(r *Region) (key string, found bool) {
	var position uint64
	for more := true; more; more = position != 0 {
		var names []string
		names, position = l.scanNames(r, position, sampleSize)
		for _, name := range names {
			if key, ok := l.visible(r, name); ok {
				return key, true
			}
		}
	}
	return "", false
}

func (l keyLister) sampleKeys(r *Region) (keys []string) {
	names := r.Sample(rand.Uint64()>>positionZeros<<positionZeros, sampleSize)
	if len(names) < sampleSize { // wrap around
		names = append(names, r.Sample(0, sampleSize)...)
		slices.Sort(names)
		names = slices.Compact(names)
	}
	if l.hasBufferedWrites() {
		names = l.Session.writeBuffer.sample(r, names)
	}
	for _, name := range names {
		if key, ok := l.visible(r, name); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

// drawBySize returns the index of a random region, with a probability proportional to its size.
func drawBySize(regions Regions) int {
	total := 0
	for _, r := range regions {
		total += r.Len() + 1
	}
	at := rand.IntN(total)
	for i, r := range regions {
		at -= r.Len() + 1
		if at < 0 {
			return i
		}
	}
	return 0 // the regions have shrunk meanwhile
}
