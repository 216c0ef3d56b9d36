// SPDX-License-Identifier: Apache-2.0

package region

import (
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// CheckLimits fails for a command that a region refuses unless it is sequential.
func CheckLimits(c cache.Command) error { return check(&c) }

// check is the function of that name, with the wider limits of a sequential region.
func (r *Region) check(c *cache.Command) error {
	size, limit, sequential := len(c.Value.Bytes), MaxString, false
	switch held := c.Value.Held.(type) {
	case *collection.Edit:
		size, limit = held.Size(), changelog.MaxParted-cache.MaxKey
		sequential = r.SequentialFor(held.ResultSize() + held.Freed())
	case *Source:
		sequential = true
	default:
		sequential = size > cache.MaxValue && c.Value.Form == cache.FormBytes && !merge.FromPeer(c.Origin) && r.Sequential()
	}
	if !sequential {
		return r.explain(c, check(c))
	}
	if size > limit {
		return tooLarge("value", size, limit)
	}
	return check(&cache.Command{Op: c.Op, Key: c.Key, Attr: c.Attr})
}

// explain adds why a value is too large for this region.
func (r *Region) explain(c *cache.Command, err error) error {
	switch {
	case err == nil || !errors.Is(err, cache.ErrTooLarge) || check(&cache.Command{Op: c.Op, Key: c.Key, Attr: c.Attr, Pattern: c.Pattern}) != nil:
		return err
	case r.tiered:
		return fmt.Errorf("%w; a key has at most 64 MiB in a region with a disk or remote tier", err)
	case r.settings.Ordered && !r.Sequential():
		return fmt.Errorf("%w; that limit holds while a host has an earlier release or another mode", err)
	}
	return err
}

// check tests a command against the limits, and decodes its collection. It needs no lock.
func check(c *cache.Command) error {
	switch {
	case len(c.Key) > cache.MaxKey:
		return tooLarge("key", len(c.Key), cache.MaxKey)
	case len(c.Value.Bytes) > cache.MaxValue:
		return tooLarge("value", len(c.Value.Bytes), cache.MaxValue)
	case len(c.Pattern) > cache.MaxKey:
		return tooLarge("pattern", len(c.Pattern), cache.MaxKey)
	case c.Value.Form >= changelog.FormOperations:
		return fmt.Errorf("a value of the unknown form %d", c.Value.Form)
	case store.IsCollection(&c.Value):
		err := decodeCollection(c)
		if err != nil {
			return err
		}
	}
	switch c.Op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		if cache.IsPrefix(c.Key) {
			return fmt.Errorf("%w %q: it ends in %q, which stands for a prefix", cache.ErrKey, c.Key, cache.Separator)
		}
		return checkKeyAndTags(c)
	case cache.Remove:
		// The removal of a prefix becomes a range tombstone, which has to travel as a key.
		if n := len(cache.FloorKey(cache.Remove, c.Key)); cache.IsPrefix(c.Key) && n > cache.MaxKey {
			return tooLarge("prefix", len(c.Key), cache.MaxKey-(n-len(c.Key)))
		}
		return checkKeyAndTags(c)
	case cache.RemoveGroup:
		if len(c.Key) > cache.MaxGroup {
			return tooLarge("group name", len(c.Key), cache.MaxGroup)
		}
		return checkKey(c.Key)
	case cache.RemoveTag:
		return cache.CheckTag(c.Key)
	}
	return nil
}

// decodeCollection brings a command's collection into the shape that it is applied in, before
// any lock is taken: an Edit for a write of this node, a Delta for a foreign one, and a
// Collection for Expire.
func decodeCollection(c *cache.Command) error {
	if edit, ok := c.Value.Held.(*collection.Edit); ok {
		return edit.Check()
	}
	if _, ok := c.Value.Held.(*collection.Collection); ok && c.Op == cache.Expire {
		return nil
	}
	d, err := collection.DeltaOf(c.Value, c.Stamp)
	switch {
	case err != nil:
		return err
	case c.Op == cache.Expire:
		c.Value = d.Collect().Value()
	case !foreign(c):
		edit := d.Collect().Copy()
		c.Value = edit.Value()
		return edit.Check()
	case c.Stamp.Before(d.Newest()):
		return fmt.Errorf("%w: a member is newer than its element", collection.ErrEncoding)
	default:
		c.Value = cache.Value{Held: d, Form: cache.FormCollection}
	}
	return nil
}

func tooLarge(what string, has, may int) error {
	return fmt.Errorf("%w: a %s of %d bytes, at most %d are allowed", cache.ErrTooLarge, what, has, may)
}

func checkKeyAndTags(c *cache.Command) error {
	if tags := merge.TagsOf(c); tags != "" {
		return errors.Join(cache.CheckTags(tags), checkKey(c.Key))
	}
	return checkKey(c.Key)
}

func checkKey(key string) error {
	if key == "" {
		return fmt.Errorf("%w: it is empty", cache.ErrKey)
	}
	if _, _, ok := cache.SplitFloor(key); ok {
		return fmt.Errorf("%w %q: it is the name of a floor; a text that starts with NUL has cache.PlainKey",
			cache.ErrKey, key)
	}
	return nil
}
