// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A state holds the elements of a region. Its B-trees are copy-on-write, so cloning it takes
// constant time.
type state struct {
	// byHash holds all elements, ordered by hashOf their key.
	byHash   elementIndex
	byExpiry elementIndex // the elements that expire, ordered by expiry time
	// the hashes that have fields with a TTL, ordered by their earliest field expiry
	byFieldExpiry elementIndex
	// bytes is the total size of keys and values.
	bytes     int64
	weight    int64                      // estimated heap memory of the elements, in bytes
	weigh     func(*cache.Element) int64 // nil in a clone, which does not track weight
	lastStamp uint64                     // the largest Stamp.Time issued so far
	// while a snapshot is being loaded, the state that it will replace; otherwise nil
	previous *state

	expiredFields uint64
}

func newState() *state {
	return &state{byHash: newElementIndex(), byExpiry: newElementIndex(), byFieldExpiry: newElementIndex()}
}

// clone returns a copy-on-write copy of s. Copying a B-tree modifies the original, so the caller
// needs exclusive access to s.
func (s *state) clone() *state {
	return &state{byHash: s.byHash.Copy(), byExpiry: s.byExpiry.Copy(), byFieldExpiry: s.byFieldExpiry.Copy(), bytes: s.bytes, lastStamp: s.lastStamp}
}

// hashOf returns the position of key in state.byHash, which also serves as the cursor of a scan.
// The low 19 bits are zero, and are reserved for the caller of the scan. The hash is the same on
// all members, so a scan survives a change of leader.
func hashOf(key string) uint64 { return xxh3.HashString(key) >> 19 << 19 }

// get returns the element stored under key, even if it has expired, or nil.
func (s *state) get(key string) *cache.Element {
	e, _ := s.byHash.Get(indexEntry{order: hashOf(key), key: key})
	return e.Element
}

func sizeOf(e *cache.Element) int64 {
	if e == nil {
		return 0
	}
	return int64(len(e.Key) + e.Value.Size())
}

// ElementWeight is the heap memory, in bytes, that an element needs in addition to its key and
// value. It includes the element's entries in the B-trees.
const ElementWeight = 200

func (s *state) weightOf(e *cache.Element) int64 {
	if e == nil || s.weigh == nil {
		return 0
	}
	return ElementWeight + s.weigh(e)
}

// set stores e under key, or removes the key if e is nil. It reports whether the key existed.
func (s *state) set(key string, e *cache.Element) (found bool) {
	old := indexEntry{hashOf(key), key, e}
	if e == nil {
		old, found = s.byHash.Delete(old)
	} else {
		old, found = s.byHash.Set(old)
		s.lastStamp = max(s.lastStamp, e.Stamp.Time, e.Attr.LifeFrom)
	}
	s.bytes += sizeOf(e) - sizeOf(old.Element)
	s.weight += s.weightOf(e) - s.weightOf(old.Element)
	if at, ok := expiryEntry(old.Element); ok {
		s.byExpiry.Delete(at)
	}
	if at, ok := expiryEntry(e); ok {
		s.byExpiry.Set(at)
	}
	s.indexFieldExpiry(old.Element, e)
	return found
}

func expiryEntry(e *cache.Element) (indexEntry, bool) {
	if e == nil {
		return indexEntry{}, false
	}
	at, ok := e.Ends()
	return indexEntry{uint64(at), e.Key, e}, ok
}

// remove removes a single key, a prefix, a group, a tag or all keys, depending on op and name. It
// returns the number of elements removed.
func (s *state) remove(op cache.Op, name string) (n int) {
	switch {
	case op == cache.RemoveAll:
		n, s.bytes = s.byHash.Len(), 0
		s.weight = 0
		s.byHash.Clear()
		s.byExpiry.Clear()
		s.byFieldExpiry.Clear()
	case op != cache.Remove || cache.IsPrefix(name):
		for e := range s.byHash.Copy().Scan {
			if removalCovers(op, name, e.Element) {
				s.set(e.key, nil)
				n++
			}
		}
	case s.set(name, nil):
		n = 1
	}
	return n
}

func removalCovers(op cache.Op, name string, e *cache.Element) bool {
	group, _, grouped := cache.SplitGroup(e.Key)
	switch op {
	case cache.RemoveTag:
		return slices.Contains(cache.SplitTags(e.Attr.Tags), name)
	case cache.RemoveGroup:
		return grouped && group == name
	}
	return !grouped && strings.HasPrefix(e.Key, name)
}

// An effect is the result of a write, as stored in the Raft log. It is encoded as a changelog
// record in which a tag takes the place of the region number. The low kindBits of the tag hold one
// of the kinds below, and the remaining bits hold effectVersion.
//
// A member stops applying the log at a tag that it does not know.
const (
	effectPlain = iota // a put of a whole value, or a removal
	effectDelta        // a put whose value is merged into the existing collection
	effectTTL          // a put that keeps the existing value and changes its TTL
	// a put that keeps the existing value and records an access; it causes no event
	effectTouch
	effectExpired // the removal of an expired key
	// the removal of the hash fields that are due at the time in the effect's value; see
	// field_expiry.go
	effectFieldsExpired
)

const (
	effectVersion = 0
	kindBits      = 4
)

// kindOf extracts the kind from an effect's tag. It fails if the version is unknown, or if the kind
// is not valid for op.
func kindOf(tag uint64, op cache.Op) (uint64, error) {
	version, kind := tag>>kindBits, tag&(1<<kindBits-1)
	if version != effectVersion {
		return 0, fmt.Errorf("an effect has version %d, and this program reads version %d; upgrade it", version, effectVersion)
	}
	switch {
	case kind == effectPlain:
	case (kind == effectExpired || kind == effectFieldsExpired) && op == cache.Remove:
	case kind < effectExpired && op == cache.Put:
	default:
		return 0, fmt.Errorf("%w: a %s has the unknown kind %d", errEncoding, op, kind)
	}
	return kind, nil
}

// writerID is the Stamp.Node of every element, regardless of which member was the leader.
const writerID = 1

func appendEffect(b []byte, kind uint64, op cache.Op, e cache.Element) []byte {
	e.Value = e.Value.Encoded()
	return changelog.Append(b, &cache.Change{Op: op, Element: e}, effectVersion<<kindBits|kind, writerID)
}

var errEncoding = errors.New("malformed data of an exact region")

// apply applies encoded effects to s, and passes the resulting events to notify unless it is nil.
// Elements whose attributes equal attr share that pointer.
func (s *state) apply(effects string, attr *cache.Attributes, notify func(cache.Event)) error {
	for effects != "" {
		c, tag, rest, err := changelog.Decode(effects, writerID, attr)
		if err != nil {
			return err
		}
		kind, err := kindOf(tag, c.Op)
		if err != nil {
			return err
		}
		// Clone the key, so that the state does not keep a reference to the input buffer.
		effects, c.Element.Key = rest, strings.Clone(c.Element.Key)
		event := cache.Event{Kind: cache.Removed, Op: c.Op, Element: c.Element, Origin: cache.FromLateral}
		if kind == effectFieldsExpired {
			event, err = s.applyFieldsExpired(&c.Element)
			if err != nil {
				return fmt.Errorf("key %q: %w", c.Element.Key, err)
			}
		} else if c.Op == cache.Put {
			e := c.Element
			if e.Value, err = s.valueAfter(kind, &e); err != nil {
				return fmt.Errorf("key %q: %w", e.Key, err)
			}
			event.Kind, event.Op, event.Element, event.Found = cache.Written, 0, e, s.set(e.Key, &e)
		} else {
			s.lastStamp = max(s.lastStamp, c.Element.Stamp.Time)
			event.Element.State, event.Element.Value, event.Found = cache.Tombstone, cache.Value{}, s.remove(c.Op, c.Element.Key) > 0
		}
		if kind == effectExpired {
			event.Kind = cache.Expired
		}
		// A touch only records an access, so listeners are not notified.
		if notify != nil && kind != effectTouch {
			notify(event)
		}
	}
	return nil
}

// valueAfter returns the value that e.Key has after a put effect of the given kind.
func (s *state) valueAfter(kind uint64, e *cache.Element) (cache.Value, error) {
	var old cache.Value
	// All kinds except effectPlain build on the existing value.
	if kind != effectPlain {
		held := s.get(e.Key)
		if held == nil {
			return old, errEncoding
		}
		if old = held.Value; kind != effectDelta {
			return old, nil
		}
	}
	if e.Value.Form != cache.FormCollection {
		return cache.Value{Bytes: s.shareOrClone(e.Key, e.Value.Bytes), Form: e.Value.Form}, nil
	}
	// A collection is encoded as a delta. Merge it into the existing collection, or into an empty
	// one for effectPlain.
	delta, err := collection.Decode(e.Value.Bytes)
	if err != nil {
		return old, err
	}
	onto, ok := old.Held.(*collection.Collection)
	if !ok || onto.Kind() != delta.Kind() {
		onto = collection.Empty(delta.Kind())
	}
	return onto.Merge(delta, 0).Value(), nil
}

// shareOrClone returns a copy of value that is safe to store. While a snapshot is being loaded, it
// reuses the bytes of the previous state if they are equal. A member that fell behind already has
// most values, and would otherwise hold them twice.
func (s *state) shareOrClone(key, value string) string {
	if s.previous != nil {
		if e := s.previous.get(key); e != nil && e.Value.Bytes == value {
			return e.Value.Bytes
		}
	}
	return strings.Clone(value)
}
