// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/remote/format"
)

// hasMembers reports whether a version is a hash or a collection, which may have been emptied.
func hasMembers(e *cache.Element) bool {
	return e.Value.Form == cache.FormHash || e.Value.Form == cache.FormCollection
}

func liveWithMembers(e *cache.Element) bool { return e.State == cache.Live && hasMembers(e) }

// versionsOf decodes the versions of a key from the fields and values of its hash. A collection
// whose last member was removed is stored as a removal of the key, with the members' tombstones as
// its value.
func versionsOf(key string, hash map[string]string) (versions []cache.Element) {
	for _, field := range slices.Sorted(maps.Keys(hash)) {
		e, err := format.ParseField(field)
		if err != nil {
			continue // a field of another program
		}
		e.Key, e.Value.Bytes = key, hash[field]
		if e.State == cache.Tombstone && isCollection(e.Value.Bytes) {
			e.Value.Form = cache.FormCollection
		}
		versions = append(versions, e)
	}
	return versions
}

func isCollection(value string) bool {
	if value == "" {
		return false
	}
	_, err := collection.Decode(value)
	return err == nil
}

// concurrentVersions sorts versions, oldest first, and drops each version that a later version
// includes. Among duplicates it keeps the last.
func concurrentVersions(versions []cache.Element) []cache.Element {
	slices.SortStableFunc(versions, func(a, b cache.Element) int {
		return cmp.Or(a.Stamp.Compare(b.Stamp), cmp.Compare(a.Accessed, b.Accessed))
	})
	var rest []cache.Element
	for i := range versions {
		contained := slices.ContainsFunc(versions[i+1:], func(later cache.Element) bool { return continues(&later, &versions[i]) })
		if !contained {
			rest = append(rest, versions[i])
		}
	}
	return rest
}

// continues reports whether the later version equals the older version, or was derived from it. Two
// live collections from the same node count as derived, because a node reads a collection before it
// changes its members.
func continues(later, older *cache.Element) bool {
	if later.Stamp == older.Stamp {
		return true
	}
	return later.Stamp.Node == older.Stamp.Node && liveWithMembers(later) && liveWithMembers(older)
}

// resolve merges the versions of a key into one element, which is zero if there are no versions.
func resolve(versions []cache.Element) (e cache.Element) {
	for i, next := range concurrentVersions(versions) {
		if i == 0 {
			e = next
			continue
		}
		e = join(e, next)
	}
	return e
}

// join merges two versions of a key. If newer already includes everything in older, it is returned
// unchanged. Otherwise the result gets a slightly larger stamp, which is derived from its members
// so that all nodes compute the same stamp.
func join(older, newer cache.Element) cache.Element {
	if !hasMembers(&newer) {
		return newer
	}
	ours, err := collection.VersionOf(newer.Value, newer.Stamp)
	if err != nil {
		return newer
	}
	before := ours.Collection()
	joined := newer
	var after *collection.Collection
	switch {
	case collection.KindOf(&older.Value) == before.Kind() && !endedBefore(&older, &newer):
		theirs, err := collection.VersionOf(older.Value, older.Stamp)
		if err != nil {
			return newer
		}
		after = theirs.Join(ours)
		joined.Attr, joined.Accessed = joinLife(&older, &newer), max(older.Accessed, newer.Accessed)
	// The older version is a removal or a different kind of value, so drop the members written
	// before it.
	case older.Stamp.Before(before.Born()):
		after = before.Cut(older.Stamp)
	default:
		return newer
	}
	shared := after.Shared(newer.Stamp)
	sameMembers := after.Checksum() == before.Checksum() && after.Cleared() == before.Cleared()
	if sameMembers && shared.Size() == before.Shared(newer.Stamp).Size() && joined.Attr == newer.Attr {
		return newer
	}
	joined.Value, joined.State = shared.Value(), cache.Live
	switch {
	case after.Len() == 0:
		joined.State, joined.Attr = cache.Tombstone, nil
	// neither version is live, so there are no attributes for the merged members
	case joined.Attr == nil:
		return newer
	case newer.Value.Form == cache.FormHash:
		if flat, ok := after.Flat(); ok {
			joined.Value = flat
		}
	}
	if len(joined.Value.Bytes) > cache.MaxValue {
		return newer
	}
	joined.Stamp = stampAbove(newer.Stamp, after.Checksum()+uint64(len(joined.Value.Bytes)))
	return joined
}

// endedBefore reports whether a version had expired when another was written.
func endedBefore(e, newer *cache.Element) bool {
	return e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, newer.Stamp.UnixMilli())
}

// joinLife returns the attributes, including the TTL, for the merge of two versions. They are the
// newer version's, unless the older version's TTL was set later.
//
// If both have the same times, the older version's TTL wins. The newer version is then the result
// of an earlier merge, which keeps the time of its source and only gets a slightly larger stamp.
func joinLife(older, newer *cache.Element) *cache.Attributes {
	if older.State != cache.Live {
		return newer.Attr
	}
	later := older.Accessed > newer.Accessed || (older.Accessed == newer.Accessed && older.Stamp.Time == newer.Stamp.Time)
	if newer.State == cache.Live && !later {
		return newer.Attr
	}
	moved := cache.Element{Attr: older.Attr.WithLife(older), Stamp: newer.Stamp}
	attr := moved.PlainAttr()
	if newer.Attr != nil && *attr == *newer.Attr {
		return newer.Attr
	}
	return attr
}

// withOwnLife gives a merged version the TTL of this node's latest version, unless another TTL was
// set later. The server's times are in milliseconds, so only the writing node knows which of two
// TTLs set within one millisecond came last.
func withOwnLife(joined cache.Element, own *cache.Element) cache.Element {
	if !liveWithMembers(&joined) || joined.Stamp.Time != own.Stamp.Time {
		return joined
	}
	attr := joinLife(own, &joined)
	if attr != joined.Attr {
		joined.Attr, joined.Stamp = attr, stampAbove(joined.Stamp, 0)
	}
	return joined
}

// stampAbove returns a stamp that is larger than s, but smaller than the next stamp of the node
// that wrote s. It adds a number derived from the checksum to the stamp's node ID, so all nodes
// compute the same stamp for the same content.
func stampAbove(s cache.Stamp, checksum uint64) cache.Stamp {
	node := s.Node + cache.NodeID(1+checksum>>24+checksum&(1<<24-1))
	if node < s.Node {
		s.Time++
	}
	s.Node = node
	return s
}

// needsJoin reports whether the versions of a key must be merged, because an older version may have
// members that the newest does not. It takes the element that was just written, and the field names
// of the key's hash after that write.
func needsJoin(written *cache.Element, names []string) bool {
	var versions []cache.Element
	for _, name := range names {
		if e, err := format.ParseField(name); err == nil && e.Stamp != written.Stamp {
			versions = append(versions, e)
		}
	}
	versions = concurrentVersions(append(versions, *written))
	top := &versions[len(versions)-1]
	mayBeEmptied := top.State == cache.Tombstone && top.Stamp != written.Stamp && hasMembers(written)
	return len(versions) > 1 && (hasMembers(top) || mayBeEmptied)
}

// reconcile replaces the versions of each key on the server by their merge. It deletes only
// versions that it has read, and only after the merged version is stored. If it fails, the versions
// stay, and readers merge them.
func (t *Tier) reconcile(ctx context.Context, cl valkey.Client, written []cache.Element, now int64) {
	var reads []valkey.Completed
	for i := range written {
		reads = append(reads, cl.B().Hgetall().Key(t.key(written[i].Key)).Build())
	}
	var joins []cache.Element
	var replaced [][]string
	var adds []valkey.Completed
	for i, reply := range cl.DoMulti(ctx, reads...) {
		hash, err := reply.AsStrMap()
		if err != nil {
			continue
		}
		joined, fields := t.joinFields(&written[i], hash)
		if len(fields) == 0 {
			continue
		}
		joins, replaced = append(joins, joined), append(replaced, fields)
		// If the merged version is already stored, send a harmless HEXISTS in place of HSET, so
		// that each key still gets one reply.
		add := cl.B().Hexists().Key(t.key(joined.Key)).Field(format.Field(&joined)).Build()
		if _, stored := hash[format.Field(&joined)]; !stored {
			add = cl.B().Hset().Key(t.key(joined.Key)).FieldValue().FieldValue(format.Field(&joined), format.Value(&joined)).Build()
		}
		adds = append(adds, add)
	}
	if len(adds) == 0 {
		return
	}
	var cleanup []valkey.Completed
	for i, reply := range cl.DoMulti(ctx, adds...) {
		if reply.Error() == nil {
			k := t.key(joins[i].Key)
			cleanup = append(cleanup, cl.B().Hdel().Key(k).Field(replaced[i]...).Build(), t.expireCommand(cl, k, &joins[i], now))
		}
	}
	if len(cleanup) > 0 {
		cl.DoMulti(ctx, cleanup...)
	}
	t.touched(written)
	for i := range joins {
		if !slices.ContainsFunc(written, func(e cache.Element) bool { return e.Stamp == joins[i].Stamp }) {
			// Apply the merge to memory now. A later comparison with the server would never do so
			// for a key that this node writes constantly.
			t.handleMismatch(ctx, joins[i].Key)
		}
	}
}

// joinFields returns the merge of the versions in a hash, and the fields that the merged version
// replaces.
func (t *Tier) joinFields(written *cache.Element, hash map[string]string) (joined cache.Element, replaced []string) {
	versions := versionsOf(written.Key, hash)
	own := format.Field(written)
	for i := range versions {
		// Append this node's version again, so that its TTL wins among versions with the same
		// stamp.
		if format.Field(&versions[i]) == own {
			versions = append(versions, versions[i])
		}
	}
	joined = withOwnLife(t.resolve(versions), written)
	if joined.Stamp.IsZero() {
		return joined, nil
	}
	kept := format.Field(&joined)
	for field := range hash {
		if _, err := format.ParseField(field); err == nil && field != kept {
			replaced = append(replaced, field)
		}
	}
	return joined, replaced
}

// resolve merges the versions of a key, ignoring those that a range tombstone covers. The newest
// version is always included.
func (t *Tier) resolve(versions []cache.Element) cache.Element {
	if len(versions) == 0 {
		return cache.Element{}
	}
	newest := slices.MaxFunc(versions, func(a, b cache.Element) int { return a.Stamp.Compare(b.Stamp) }).Stamp
	t.mu.Lock()
	versions = slices.DeleteFunc(versions, func(e cache.Element) bool { return e.Stamp != newest && t.coveredLocked(&e) })
	t.mu.Unlock()
	return resolve(versions)
}
