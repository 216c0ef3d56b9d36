// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"maps"
	"slices"
	"strings"

	"lateral/cache"
)

// floors are range tombstones by operation and name, with the newest stamp of each.
type floors map[floor]cache.Stamp

type floor struct {
	op   cache.Op
	name string
}

// maxFloors limits how many range tombstones a region has on the server, as every node reads
// all of them. Beyond it the older half is replaced by the removal of everything, which a
// cache may always do.
const maxFloors = 512

// floorOf returns the range tombstone of a change.
func floorOf(c *cache.Change) (floor, bool) {
	switch {
	case c.Op == cache.RemoveAll:
		return floor{op: cache.RemoveAll}, true
	case c.Op == cache.RemoveGroup, c.Op == cache.RemoveTag, c.Op == cache.Remove && cache.IsPrefix(c.Element.Key):
		return floor{c.Op, c.Element.Key}, true
	}
	return floor{}, false
}

var floorWords = map[cache.Op]string{cache.RemoveAll: "all", cache.RemoveGroup: "group", cache.Remove: "prefix", cache.RemoveTag: "tag"}

// field returns the name of the field that represents a range tombstone.
func (k floor) field(s cache.Stamp) string {
	if k.op == cache.RemoveAll {
		return floorWords[k.op] + " " + s.String()
	}
	return floorWords[k.op] + " " + s.String() + " " + k.name
}

func readFloor(field string) (k floor, s cache.Stamp, ok bool) {
	word, rest, _ := strings.Cut(field, " ")
	stamp, name, _ := strings.Cut(rest, " ")
	for op, w := range floorWords {
		if w == word && len(name) <= cache.MaxKey {
			s, err := cache.ParseStamp(stamp)
			return floor{op, name}, s, err == nil && !s.IsZero() && (name == "") == (op == cache.RemoveAll)
		}
	}
	return floor{}, s, false
}

// readFloors merges the fields of the region's hash, and returns the names of those that are
// superseded.
func readFloors(fields []string) (f floors, idle []string) {
	f = floors{}
	for _, field := range fields {
		if k, s, ok := readFloor(field); ok {
			f.raise(k, s)
		}
	}
	for _, field := range fields {
		if k, s, ok := readFloor(field); ok && (s.Before(f[k]) || k.op != cache.RemoveAll && s.Compare(f[floor{op: cache.RemoveAll}]) <= 0) {
			idle = append(idle, field)
		}
	}
	return f, idle
}

// raise merges a range tombstone and reports whether it is new.
func (f floors) raise(k floor, s cache.Stamp) bool {
	old := f[k]
	if s.Compare(old) > 0 {
		f[k] = s
		return true
	}
	return false
}

// median returns the median stamp.
func (f floors) median() cache.Stamp {
	all := slices.SortedFunc(maps.Values(f), cache.Stamp.Compare)
	return all[len(all)/2]
}

// covers reports whether an element is removed by a range tombstone.
func (f floors) covers(e *cache.Element) bool {
	for k, s := range f {
		if e.Stamp.Compare(s) <= 0 && k.means(e.Key, e.Attr) {
			return true
		}
	}
	return false
}

// means reports whether a range tombstone covers a key that has neither a version nor tags.
func (f floors) means(key string) bool {
	for k := range f {
		if k.means(key, nil) {
			return true
		}
	}
	return false
}

func (k floor) means(key string, a *cache.Attributes) bool {
	switch k.op {
	case cache.RemoveGroup:
		g, _, ok := cache.SplitGroup(key)
		return ok && g == k.name
	case cache.Remove:
		return strings.HasPrefix(key, k.name)
	case cache.RemoveTag:
		return a != nil && a.Tagged(k.name)
	}
	return true
}
