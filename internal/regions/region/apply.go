// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// Apply executes a command at time now (Unix ms). A get looks in memory only; after a miss, the
// caller asks the auxiliaries. If Apply returns an error, nothing was changed or sent. Use
// errors.Is to check for cache.ErrKey and cache.ErrTooLarge.
//
// The region and its auxiliaries may retain the strings and attributes of a write, so the caller
// must never modify them afterwards.
func (r *Region) Apply(now int64, c cache.Command) (cache.Reply, error) { return r.ApplyOwned(now, &c) }

// ApplyOwned executes a command without copying it; see Apply. It may modify c.Value and, if the
// command carries a stamp, any other field of c.
func (r *Region) ApplyOwned(now int64, c *cache.Command) (cache.Reply, error) {
	err := store.Check(c)
	if err != nil {
		return cache.Reply{}, r.commandError(c, err)
	}
	// A serialized Java object can be stored under several encodings of its key (see
	// compat_javakey.go). Get and Touch pick the stored one in Region.Get.
	if r.mayHaveVariants(c.Key) && c.Op != cache.Get && c.Op != cache.Touch {
		return r.applyToObject(now, c)
	}
	return r.apply(now, c)
}

// apply dispatches a command that has passed store.Check.
func (r *Region) apply(now int64, c *cache.Command) (cache.Reply, error) {
	switch c.Op {
	case cache.Get:
		e, ok := r.Get(now, c.Key)
		return cache.Reply{Found: ok, Element: e}, nil
	case cache.Touch:
		e, ok := r.Get(now, c.Key)
		return cache.Reply{Found: ok, Stamp: e.Stamp}, nil
	case cache.Put, cache.PutIfAbsent, cache.Update:
		if err := r.checkCeiling(c); err != nil {
			return cache.Reply{}, r.commandError(c, err)
		}
		return r.put(now, c), nil
	case cache.Remove:
		// Remove also encodes two other operations: a peer's eviction notice, and the removal of
		// all keys with a prefix.
		if isEvictionNotice(c) {
			r.mem.EvictOlder(now, c.Key, c.Stamp, changelog.HeatOf(c.Hash))
			return cache.Reply{}, nil
		}
		if cache.IsPrefix(c.Key) {
			return r.removeMany(now, c, cache.Remove, c.Key), nil
		}
		return r.remove(now, c), nil
	case cache.RemoveAll:
		return r.removeMany(now, c, cache.RemoveAll, ""), nil
	case cache.RemoveGroup:
		return r.removeMany(now, c, cache.RemoveGroup, c.Key), nil
	case cache.RemoveTag:
		return r.removeMany(now, c, cache.RemoveTag, c.Key), nil
	case cache.Keys, cache.GetMatching:
		return r.mem.Matching(now, r.settings.Name, c)
	case cache.Merge:
		return r.applyMerge(now, c)
	case cache.Expire:
		return r.setTTL(now, c), nil
	}
	return cache.Reply{}, fmt.Errorf("region %s: unknown operation %d", r.settings.Name, c.Op)
}

// Check returns the error that Apply would return for the command's limits.
func (r *Region) Check(c cache.Command) error { return Check(r.settings.Name, c) }

func (r *Region) commandError(c *cache.Command, err error) error {
	return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(r.settings.Name), err)
}

// applyMerge merges an element, tombstone or range tombstone from another node or a tier, by
// converting it into the equivalent put or removal.
func (r *Region) applyMerge(now int64, c *cache.Command) (cache.Reply, error) {
	if !isForeign(c) {
		return cache.Reply{}, fmt.Errorf("merge in region %s: %q has no stamp, so no replica can order it",
			r.settings.Name, c.Key)
	}
	switch c.State {
	case cache.Live:
		c.Op = cache.Put
	case cache.Tombstone:
		c.Op = cache.Remove
	case cache.Floor:
		op, name, ok := cache.SplitFloor(c.Key)
		if !ok {
			return cache.Reply{}, fmt.Errorf("merge in region %s: %w: %q names no floor", r.settings.Name, cache.ErrKey, c.Key)
		}
		return r.removeMany(now, c, op, name), nil
	default:
		return cache.Reply{}, fmt.Errorf("merge in region %s: elements of state %d are not replicated",
			r.settings.Name, c.State)
	}
	// Check the limits again, because they depend on the operation.
	err := store.Check(c)
	if err != nil {
		return cache.Reply{}, fmt.Errorf("merge in region %s: %w", r.settings.Name, err)
	}
	if c.Op == cache.Put {
		return r.put(now, c), nil
	}
	return r.remove(now, c), nil
}
