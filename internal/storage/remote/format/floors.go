// SPDX-License-Identifier: Apache-2.0

package format

import (
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// Floors maps each range tombstone (a removal of many keys) to its newest stamp.
type Floors map[Floor]cache.Stamp

// A Floor identifies the keys that a range tombstone removes: all keys, or those of a prefix, group
// or tag.
type Floor struct {
	Op   cache.Op
	Name string
}

// MaxFloors limits how many range tombstones a region has on the server, since every node reads all
// of them. Beyond the limit, a cache region replaces the older half by one tombstone for all keys,
// which is safe because a cache may always drop entries.
const MaxFloors = 512

// FloorOf returns the range that a change removes, and false if the change affects only one key.
func FloorOf(c *cache.Change) (Floor, bool) {
	switch {
	case c.Op == cache.RemoveAll:
		return Floor{Op: cache.RemoveAll}, true
	case c.Op == cache.RemoveGroup, c.Op == cache.RemoveTag, c.Op == cache.Remove && cache.IsPrefix(c.Element.Key):
		return Floor{c.Op, c.Element.Key}, true
	}
	return Floor{}, false
}

var floorWords = map[cache.Op]string{cache.RemoveAll: "all", cache.RemoveGroup: "group", cache.Remove: "prefix", cache.RemoveTag: "tag"}

// Field returns the name of the field that represents a range tombstone.
func (k Floor) Field(s cache.Stamp) string {
	if k.Op == cache.RemoveAll {
		return floorWords[k.Op] + " " + s.String()
	}
	return floorWords[k.Op] + " " + s.String() + " " + k.Name
}

// ParseFloor is the inverse of Floor.Field.
func ParseFloor(field string) (k Floor, s cache.Stamp, ok bool) {
	word, rest, _ := strings.Cut(field, " ")
	stamp, name, _ := strings.Cut(rest, " ")
	for op, w := range floorWords {
		if w == word && len(name) <= cache.MaxKey {
			s, err := cache.ParseStamp(stamp)
			return Floor{op, name}, s, err == nil && !s.IsZero() && (name == "") == (op == cache.RemoveAll)
		}
	}
	return Floor{}, s, false
}

// ParseFloors merges the fields of the region's hash, and returns the names of those that are
// superseded.
func ParseFloors(fields []string) (f Floors, idle []string) {
	f = Floors{}
	for _, field := range fields {
		if k, s, ok := ParseFloor(field); ok {
			f.Raise(k, s)
		}
	}
	for _, field := range fields {
		if k, s, ok := ParseFloor(field); ok && (s.Before(f[k]) || k.Op != cache.RemoveAll && s.Compare(f[Floor{Op: cache.RemoveAll}]) <= 0) {
			idle = append(idle, field)
		}
	}
	return f, idle
}

// Raise adds a range tombstone, or raises its stamp to s, and reports whether that changed f.
func (f Floors) Raise(k Floor, s cache.Stamp) bool {
	old := f[k]
	if s.Compare(old) > 0 {
		f[k] = s
		return true
	}
	return false
}

// Median returns the median stamp.
func (f Floors) Median() cache.Stamp {
	all := slices.SortedFunc(maps.Values(f), cache.Stamp.Compare)
	return all[len(all)/2]
}

// Covers reports whether an element is removed by a range tombstone.
func (f Floors) Covers(e *cache.Element) bool {
	for k, s := range f {
		if e.Stamp.Compare(s) <= 0 && k.Matches(e.Key, e.Attr) {
			return true
		}
	}
	return false
}

// Matches reports whether any range tombstone matches a key that has neither a version nor tags, such
// as a plain string.
func (f Floors) Matches(key string) bool {
	for k := range f {
		if k.Matches(key, nil) {
			return true
		}
	}
	return false
}

// Matches reports whether a key is in the range. Its attributes, which hold its tags, may be nil.
func (k Floor) Matches(key string, a *cache.Attributes) bool {
	switch k.Op {
	case cache.RemoveGroup:
		g, _, ok := cache.SplitGroup(key)
		return ok && g == k.Name
	case cache.Remove:
		return strings.HasPrefix(key, k.Name)
	case cache.RemoveTag:
		return a != nil && a.Tagged(k.Name)
	}
	return true
}
