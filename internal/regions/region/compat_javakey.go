// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/storage/store"
)

// Builds up to 173fc03f store a Java object that is a key with the shared references of its stream. Their files,
// their nodes and their Redis names still bring such a variant here. It is not renamed, because the digests of a mixed
// cluster would then never agree. Instead, reads and writes of one variant also reach the others.

// isText reports whether a key is ordinary text, which has no variants. It is cheap enough for every command.
func isText(key string) bool { return key == "" || key[0] != 0 }

// Variants returns the other forms in which a region may hold the Java object that a key stands for.
func Variants(key string) (others []string) {
	group, name, grouped := cache.SplitGroup(key)
	if !grouped {
		name = key
	}
	kind, stream, _ := cache.SplitJavaKey(name)
	if kind != javakey.Kind {
		return nil
	}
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

// getVariant answers a miss from another variant, unless the key itself is known to be removed or expired.
func (r *Region) getVariant(now int64, key string) (cache.Element, bool) {
	if _, known := r.mem.Lookup(key); known {
		return cache.Element{}, false
	}
	for _, other := range Variants(key) {
		if _, held := r.Peek(now, other); held {
			e, found := r.mem.Get(now, other)
			e.Key = key
			return e, found
		}
	}
	return cache.Element{}, false
}

// writeWithVariants applies a put or a removal, and repeats it for the variants that the region may hold. A repetition
// has the stamp of the write and is not sent, since each peer makes the same one.
func (r *Region) writeWithVariants(now int64, c *cache.Command) cache.Reply {
	again := cache.Command{Op: cache.Put, Origin: c.Origin, Value: c.Value, Attr: c.Attr, Stamp: c.Stamp, Accessed: c.Accessed}
	op, others := c.Op, Variants(c.Key)
	if op == cache.Remove {
		again.Op = op
	}
	rep := r.putOrRemove(now, c)
	refused := rep.Conflict || (op == cache.PutIfAbsent && rep.Found)
	if refused || store.IsCollection(&again.Value) { // Java has no counterpart of a collection
		return rep
	}
	if again.Origin == cache.Application {
		again.Origin, again.Stamp = cache.FromLateral, rep.Stamp
	}
	for _, other := range others {
		_, held := r.Peek(now, other)
		if held || (op == cache.Remove && r.tiered.Load()) {
			repeated := again
			repeated.Key = other
			found := r.putOrRemove(now, &repeated).Found
			rep.Found = rep.Found || (found && op == cache.Remove)
		}
	}
	return rep
}

func (r *Region) putOrRemove(now int64, c *cache.Command) cache.Reply {
	if c.Op == cache.Remove {
		return r.remove(now, c)
	}
	return r.put(now, c)
}
