// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/storage/store"
)

// When a key is a serialized Java object, the files of releases up to 173fc03f have the stream with
// its shared references, so one object can appear under several keys, called variants. An application
// may also use the Redis name of any variant. A variant cannot be renamed when it is loaded: a peer
// that has seen the write, but does not hold the key under which it arrives again, treats that key
// as removed.
//
// A cache region therefore holds each object under a single variant, and StoredKey redirects each
// command to that variant before it reads anything. If another node writes a second variant, the
// older one is removed. A database uses every key unchanged.

// mayHaveVariants reports whether key is a serialized Java object, which this region may hold under
// a different encoding (a variant). It is cheap enough to call for every command.
func (r *Region) mayHaveVariants(key string) bool {
	return key != "" && key[0] == 0 && cache.IsJavaObjectKey(key)
}

// variants returns the other encodings of a Java object key: its canonical and its interned form,
// excluding the key itself.
func variants(key string) (others []string) {
	group, name, grouped := cache.SplitGroup(key)
	if !grouped {
		name = key
	}
	kind, stream, _ := cache.SplitJavaKey(name)
	canonical, interned := javakey.Variants(stream)
	for _, variant := range slices.Compact([]string{canonical, interned}) {
		other := cache.JavaKey(kind, variant)
		if grouped {
			other = cache.GroupKey(group, other)
		}
		if other != key {
			others = append(others, other)
		}
	}
	return others
}

// StoredKey returns the encoding of a Java object key that has the newest value in memory or on
// disk. If none has a value, or key is not a Java object, it returns key.
func (r *Region) StoredKey(key string) string {
	if !r.mayHaveVariants(key) {
		return key
	}
	own := strings.Clone(key) // without the copy, the key of every caller would escape to the heap
	return r.newestVariant(own, variants(own))
}

func (r *Region) newestVariant(key string, others []string) string {
	if len(others) == 0 {
		return key
	}
	held := r.heldVariants(append(others, key))
	if len(held) == 0 {
		return key
	}
	return held[0].Key
}

// heldVariants returns the stored elements of the given keys, with the newest at index 0. The
// result does not depend on the order of keys.
func (r *Region) heldVariants(keys []string) (held []cache.Element) {
	for _, key := range slices.Sorted(slices.Values(keys)) {
		e, found := r.Stored(key)
		if !found {
			continue
		}
		held = append(held, e)
		if held[0].Stamp.Before(e.Stamp) {
			held[0], held[len(held)-1] = e, held[0]
		}
	}
	return held
}

// applyToObject executes a validated command whose key is a Java object with several possible
// encodings (variants). A local command is redirected to the variant that is stored. A change from
// a peer or tier keeps its key, because the digests of the other replicas count that key.
func (r *Region) applyToObject(now int64, c *cache.Command) (cache.Reply, error) {
	others := variants(c.Key)
	if len(others) == 0 || c.Origin == cache.FromDisk || (c.Op == cache.Remove && isEvictionNotice(c)) {
		return r.apply(now, c)
	}
	all := append(others, c.Key)
	own := *c
	if !isForeign(c) {
		own.Key = r.newestVariant(c.Key, others)
	}
	asked := own // Keep a copy, because apply may modify the command.
	others = slices.DeleteFunc(slices.Clone(all), func(key string) bool { return key == asked.Key })
	// The removals of the other variants reuse this change's stamp. Register a write with the clock
	// for the whole function, so that peers are not told too early that everything up to that stamp
	// is logged.
	turn := r.clock.Begin()
	defer r.clock.End(turn)
	rep, err := r.apply(now, &own)
	if err != nil || rep.Conflict || (asked.Op == cache.PutIfAbsent && rep.Found) {
		return rep, err
	}
	// The command took effect, so apply it to the other encodings of the key too.
	switch asked.Op {
	case cache.Remove:
		r.removeVariants(now, &asked, rep.Stamp, others)
	case cache.Put, cache.PutIfAbsent, cache.Update:
		r.invalidateVariants(&asked, rep.Stamp, others)
		r.dropOlderVariants(now, all)
	case cache.Merge, cache.Expire:
		r.dropOlderVariants(now, all)
	}
	return rep, nil
}

// removeVariants repeats a removal for the other encodings of a Java object key. It uses the same
// stamp, so the same later writes survive. A removal by this node's application is sent for every
// encoding, so that all replicas get the same tombstones.
func (r *Region) removeVariants(now int64, c *cache.Command, stamp cache.Stamp, others []string) {
	if store.IsCollection(&c.Value) { // The command removes members, not the key.
		return
	}
	for _, key := range others {
		removal := cache.Command{Op: cache.Remove, Origin: c.Origin, Key: key, Value: c.Value, Hash: c.Hash, Stamp: c.Stamp, More: c.More}
		if c.Origin == cache.Application {
			removal.Stamp = stamp
		}
		_, held := r.Stored(key)
		// Skip variants that are not stored: an extra tombstone would make the replicas' digests
		// differ.
		if held || c.Origin == cache.Application || !r.mode.Replicated() {
			r.remove(now, &removal)
		}
	}
}

// invalidateVariants sends removals for the other encodings of a Java object key to the peers that
// receive a put as an invalidation.
func (r *Region) invalidateVariants(c *cache.Command, stamp cache.Stamp, others []string) {
	if !r.mode.Invalidated() {
		return // Replicas hold the key in the same encoding as this node.
	}
	for _, b := range r.aux.bindings {
		if b.Kind != cache.Lateral || Fanout(c.Origin, b.Kind, c.Op, r.attrs.Of(c.Attr), b.Filters) != SendRemoval {
			continue
		}
		for _, key := range others {
			hash := r.mem.Hash(key)
			r.mem.Lock(hash)
			r.aux.sendPutAsRemoval(b, c, &store.Record{Element: cache.Element{Key: key, Value: c.Value, Stamp: stamp}})
			r.mem.Unlock(hash)
		}
	}
}

// dropOlderVariants removes all encodings of a Java object key but the one with the newest value.
// The outdated values would otherwise reappear once the newest is gone.
//
// The tombstones are older than the newest value, so they cannot remove it on any node. They are
// not sent, because every peer creates the same ones. An older collection is kept if the newest
// value is also a collection, because that write did not replace its members.
func (r *Region) dropOlderVariants(now int64, keys []string) {
	held := r.heldVariants(keys)
	if len(held) < 2 {
		return
	}
	newest := held[0]
	for _, e := range held[1:] {
		stamp := cache.Stamp{Time: newest.Stamp.Time - 1, Node: newest.Stamp.Node}
		if !e.Stamp.Before(stamp) {
			stamp = store.Successor(e.Stamp)
		}
		bothCollections := store.IsCollection(&e.Value) && store.IsCollection(&newest.Value)
		if stamp.Before(newest.Stamp) && !bothCollections {
			r.remove(now, &cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: e.Key, Stamp: stamp})
		}
	}
}
