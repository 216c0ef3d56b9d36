// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// Apply carries out a command at the given time (milliseconds since 1970). It uses memory
// only: a miss is taken to the auxiliaries by the caller. An error means that nothing was
// changed and nothing sent; callers branch on cache.ErrKey and cache.ErrTooLarge, which come
// wrapped.
//
// The region and its auxiliaries may keep the strings and the attributes of a write, so these must
// never change afterwards.
func (r *Region) Apply(now int64, c cache.Command) (cache.Reply, error) { return r.ApplyOwned(now, &c) }

// ApplyOwned is Apply without a copy of the command, whose value it may change, and of a command
// with a stamp also the rest.
func (r *Region) ApplyOwned(now int64, c *cache.Command) (cache.Reply, error) {
	err := store.Check(c)
	if err != nil {
		return cache.Reply{}, r.commandError(c, err)
	}
	if r.mayHaveVariants(c.Key) && c.Op != cache.Get && c.Op != cache.Touch { // Get finds the variant itself
		return r.applyToObject(now, c)
	}
	return r.apply(now, c)
}

// apply carries out a command that is within the limits.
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
		return r.matching(now, c.Op, c.Pattern)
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

// applyMerge takes in an element as another node knows it.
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
	err := store.Check(c)
	if err != nil {
		return cache.Reply{}, fmt.Errorf("merge in region %s: %w", r.settings.Name, err)
	}
	if c.Op == cache.Put {
		return r.put(now, c), nil
	}
	return r.remove(now, c), nil
}
