// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// ImportMarker is the key of an element that exists in a region while an import is rewriting the
// region (see package bulkload). It equals cache.GroupKey("lateral", "import").
const ImportMarker = "\x00g\x07lateralimport"

// Check validates a command's key, value and tags against the size limits and naming rules. If the
// value is a collection, Check also decodes it in place. No lock is needed.
func Check(c *cache.Command) error {
	switch {
	case len(c.Key) > cache.MaxKey:
		return TooLarge("key", len(c.Key), cache.MaxKey)
	case len(c.Value.Bytes) > cache.MaxValue:
		return TooLarge("value", len(c.Value.Bytes), cache.MaxValue)
	case len(c.Pattern) > cache.MaxKey:
		return TooLarge("pattern", len(c.Pattern), cache.MaxKey)
	case c.Value.Form >= changelog.FormOperations:
		return fmt.Errorf("a value of the unknown form %d", c.Value.Form)
	case IsCollection(&c.Value):
		err := decodeCollection(c)
		if err != nil {
			return err
		}
	}
	// The remaining rules depend on what the operation uses the key for.
	switch c.Op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		if cache.IsPrefix(c.Key) {
			return fmt.Errorf("%w %q: it ends in %q, which stands for a prefix", cache.ErrKey, c.Key, cache.Separator)
		}
		return checkKeyAndTags(c)
	case cache.Remove:
		// Removing a prefix creates a range tombstone. Its key is longer than the prefix, and must
		// also fit in MaxKey to be sent to peers.
		if n := len(cache.FloorKey(cache.Remove, c.Key)); cache.IsPrefix(c.Key) && n > cache.MaxKey {
			return TooLarge("prefix", len(c.Key), cache.MaxKey-(n-len(c.Key)))
		}
		return checkKeyAndTags(c)
	case cache.RemoveGroup:
		if len(c.Key) > cache.MaxGroup {
			return TooLarge("group name", len(c.Key), cache.MaxGroup)
		}
		return checkKey(c.Key)
	case cache.RemoveTag:
		return cache.CheckTag(c.Key)
	}
	return nil
}

// decodeCollection converts a command's collection to the type in which it will be applied, so that
// the work is done before any lock is taken. The type is an Edit for a local write, a Delta for a
// write from another node, and a Collection for cache.Expire.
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
	case c.Stamp.IsZero():
		// A command without a stamp is a local write.
		edit := d.CollectInOrder().Copy()
		c.Value = edit.Value()
		return edit.Check()
	case c.Stamp.Before(d.Newest()):
		return fmt.Errorf("%w: a member is newer than its element", collection.ErrEncoding)
	default:
		c.Value = cache.Value{Held: d, Form: cache.FormCollection}
	}
	return nil
}

// TooLarge returns the error for a part of a command that exceeds its size limit. what describes
// the part, such as "key" or "value". size and limit are in bytes.
func TooLarge(what string, size, limit int) error {
	return fmt.Errorf("%w: a %s of %d bytes, at most %d are allowed", cache.ErrTooLarge, what, size, limit)
}

func checkKeyAndTags(c *cache.Command) error {
	if tags := TagsOf(c); tags != "" {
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

// IsOrdinaryKey reports whether Check accepts a put of the key.
func IsOrdinaryKey(key string) bool {
	return len(key) <= cache.MaxKey && !cache.IsPrefix(key) && checkKey(key) == nil
}

// InRange reports whether a bulk removal applies to the element with the given key and attributes.
// op is the kind of removal, and name is the group, prefix or tag that it removes. a may be nil if
// the element has no tags.
func InRange(op cache.Op, name, key string, a *cache.Attributes) bool {
	switch op {
	case cache.RemoveGroup:
		g, _, ok := cache.SplitGroup(key)
		return ok && g == name
	case cache.Remove:
		return strings.HasPrefix(key, name)
	case cache.RemoveTag:
		return a != nil && a.Tagged(name)
	}
	return true
}

// Successor returns the least stamp that is newer than s.
func Successor(s cache.Stamp) cache.Stamp {
	s.Node++
	if s.Node == 0 {
		s.Time++
	}
	return s
}

// TagsOf returns the tags in a command's attributes, or "" if the command has no attributes.
func TagsOf(c *cache.Command) string {
	if c.Attr == nil {
		return ""
	}
	return c.Attr.Tags
}

// Shortened returns a with MaxLife reduced by ms milliseconds, to no less than 1 ms. It is for a
// TTL that started ms before the element's write. It returns a unchanged if a has no TTL, or has an
// explicit LifeFrom.
func Shortened(a *cache.Attributes, ms int64) *cache.Attributes {
	if a == nil || a.Eternal || a.MaxLife <= 0 || a.LifeFrom != 0 {
		return a
	}
	rest := *a
	rest.MaxLife = max(a.MaxLife-time.Duration(ms)*time.Millisecond, time.Millisecond)
	return &rest
}

// Writes reports whether an operation changes a region.
func Writes(op cache.Op) bool {
	return op != cache.Get && op != cache.Touch && op != cache.Keys && op != cache.GetMatching
}

// Stores reports whether an operation may need memory.
func Stores(op cache.Op) bool {
	return op == cache.Put || op == cache.PutIfAbsent || op == cache.Update
}
