// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/storage/store"
)

// Builds up to 173fc03f store a Java object that is a key with the shared references of its stream. Their files,
// their nodes and their Redis names still bring such a variant here. It cannot be renamed: a peer that has seen a
// write, and lacks the key under which it comes again, takes that key for removed.
//
// So a cache region holds an object under one variant, and StoredKey leads each command there before it reads anything.
// If another node writes a second variant, the older one is removed. A database takes every key as it is.

// isJavaObjectKey reports whether a key, or its name within its group, is the stream of a Java object.
func isJavaObjectKey(key string) bool {
	if _, name, grouped := cache.SplitGroup(key); grouped {
		key = name
	}
	kind, _, _ := cache.SplitJavaKey(key)
	return kind == javakey.Kind
}

// mayHaveVariants reports whether a key may have variants in this region. It is cheap enough for every command.
func (r *Region) mayHaveVariants(key string) bool {
	return key != "" && key[0] == 0 && r.settings.RegionAdapter == nil && isJavaObjectKey(key)
}

// variants returns the other usual forms of a key that is an object.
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

// StoredKey returns the variant of a key that has the newest value in memory or on disk, or else the key itself.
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

// heldVariants returns the elements of some keys, the newest first. Their order does not depend on the order of the keys.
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

// applyToObject carries out a checked command with a key that may vary. A change with a stamp keeps its key,
// because the digests of the replicas count that key.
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
	asked := own // apply may change its command
	others = slices.DeleteFunc(slices.Clone(all), func(key string) bool { return key == asked.Key })
	turn := r.clock.Begin() // the stamp of the change is used again for the other variants
	defer r.clock.End(turn)
	rep, err := r.apply(now, &own)
	if err != nil || rep.Conflict || (asked.Op == cache.PutIfAbsent && rep.Found) {
		return rep, err
	}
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

// removeVariants repeats a removal with the same stamp, so that it spares the same later writes. This node's removal
// is sent for every variant, since an earlier build removes only the variant that it is sent.
func (r *Region) removeVariants(now int64, c *cache.Command, stamp cache.Stamp, others []string) {
	if store.IsCollection(&c.Value) { // it removes members, and not the key
		return
	}
	for _, key := range others {
		removal := cache.Command{Op: cache.Remove, Origin: c.Origin, Key: key, Value: c.Value, Hash: c.Hash, Stamp: c.Stamp, More: c.More}
		if c.Origin == cache.Application {
			removal.Stamp = stamp
		}
		_, held := r.Stored(key)
		if held || c.Origin == cache.Application || !r.mode.Replicated() { // a needless tombstone would set the digests apart
			r.remove(now, &removal)
		}
	}
}

// invalidateVariants sends a removal of the other variants to the peers that were sent a put as a removal.
func (r *Region) invalidateVariants(c *cache.Command, stamp cache.Stamp, others []string) {
	if !r.mode.Invalidated() {
		return // replicas hold the same variant as this node
	}
	for _, b := range r.aux.bindings() {
		if b.Kind != cache.Lateral || Fanout(c.Origin, b.Kind, c.Op, r.attrs.Of(c.Attr), b.Filters) != TheRemoval {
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

// dropOlderVariants removes overwritten values, which would return once the newest variant is gone. The tombstones
// are older than that variant, so they cannot remove it anywhere. They are not sent, since each peer makes the same.
// A collection stays beside a newer collection, since that write has not replaced its members.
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
