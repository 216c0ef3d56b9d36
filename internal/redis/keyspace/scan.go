// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math"
	"math/rand/v2"
	"regexp"
	"slices"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// A cursor has a region of the database and the position in it at which to continue. It has 53
// bits, for clients that keep it in a signed integer (PHP) or a double: 45 for the position in hash
// order (its lower bits are zero), and the rest for the index of the region.
const (
	regionBits    = 8
	positionZeros = 19
)

// A keyLister finds the keys of a session's database.
type keyLister struct{ Session *Session }

// visible returns the client's key for an element of a region, if the selected database has it: a
// region to which prefixes are mapped may also be another database's.
func (l keyLister) visible(r *Region, name string) (key string, ok bool) {
	key, ok = ClientKey(name)
	return key, ok && l.Session.space.RegionOf(l.Session.selected.db, key) == r
}

// hasBufferedWrites reports whether a transaction has written what the regions do not have yet.
func (l keyLister) hasBufferedWrites() bool {
	return l.Session.writeBuffer != nil && len(l.Session.writeBuffer.steps) > 0
}

// scanNames is Store.Scan as the session sees it.
func (l keyLister) scanNames(r *Region, from uint64, n int) (names []string, next uint64) {
	if l.hasBufferedWrites() {
		return l.Session.writeBuffer.scan(l, r, from, n)
	}
	return l.scanStored(r, from, n)
}

// Len is Database.Len as the session sees it, with the keys of a backing tier.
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

// matching returns all names of a region that match. Where the table has them all, no list of the others is made.
func (l keyLister) matching(r *Region, match func(name string) bool) (found []string) {
	if r.memory != nil && !r.mayHaveDisk() && !r.Backed() && !l.hasBufferedWrites() {
		return r.memory.Region.Table().Keys(l.Session.now, match)
	}
	var position uint64
	for more := true; more; more = position != 0 {
		var names []string
		names, position = l.scanNames(r, position, math.MaxInt)
		found = joinKeys(found, slices.DeleteFunc(names, func(name string) bool { return !match(name) }))
	}
	return found
}

// joinKeys is append, but copies nothing for the first part, which is the only one in most databases.
func joinKeys(keys, more []string) []string {
	if len(keys) == 0 {
		return more
	}
	return append(keys, more...)
}

// ManyKeys is the count above which a call of Scan would hold up other clients.
const ManyKeys = 2048

// Scan returns about count keys that match, from a cursor on, and the next cursor, 0 at the end.
// kind is the name of the type that they must have, or "".
func (s *Session) Scan(cursor uint64, count int, kind string, match func(key string) bool) (keys []string, next uint64) {
	if count <= ManyKeys && !slices.ContainsFunc(s.selected.db.Regions, (*Region).mayHaveDisk) {
		return keyLister{s}.scan(cursor, count, kind, match)
	}
	s.runListing(func() { keys, next = keyLister{s}.scan(cursor, count, kind, match) })
	return keys, next
}

func (r *Region) mayHaveDisk() bool { return r.searchesOnMiss.Load() && !r.Forwarded }

func (l keyLister) scan(cursor uint64, count int, kind string, match func(key string) bool) (keys []string, next uint64) {
	regions := l.Session.selected.db.Regions
	mark := tierMark(regions)
	index := int(cursor & (1<<regionBits - 1) &^ mark)
	position := cursor >> regionBits << positionZeros
	var marked uint64
	for index < len(regions) {
		r := regions[index]
		marked = 0
		if r.tierHasAllKeys.Load() {
			marked = mark
		}
		if cursor&mark != marked { // the tier has come or gone, and lists the keys in another order than memory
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

// tierMark returns the bit of a cursor which says that its position is one of a backing tier, or 0 if the index needs it.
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
	var e cache.Element
	found := Key{r, name}.find(l.Session, &e)
	if !found && r.searchesOnMiss.Load() {
		e, found = l.readFromDisk(r, name)
	}
	return found && collection.KindOf(&e.Value).String() == kind
}

// readFromDisk asks by pattern, because a Get would also ask peers and move the element to memory.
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

// sampleSize is among how many keys RandomKey chooses if a region's memory does not draw one. In a
// region with no more keys all are equally likely; in a larger one the candidates follow each other
// in hash order from a random position on.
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
		if name, drawn := m.Region.Table().RandomKey(l.Session.now); drawn {
			key, found = l.visible(r, name)
		}
		if found {
			return key, true
		}
	}
	if keys := l.sampleKeys(r); len(keys) > 0 {
		return keys[rand.IntN(len(keys))], true
	}
	// Nearly all keys have expired, are on disk, or are another database's.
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
