// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/btree"
	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A state is the elements of a region. Its trees are copied on write, so a clone costs O(1).
type state struct {
	byHash        *btree.BTreeG[indexEntry]
	byExpiry      *btree.BTreeG[indexEntry] // of the elements that expire
	byFieldExpiry *btree.BTreeG[indexEntry] // of the hashes with a field that expires, by the first
	bytes         int64
	weight        int64                      // an estimate of the heap that the elements take
	weigh         func(*cache.Element) int64 // nil in a clone, which is not weighed
	lastStamp     uint64                     // the largest Stamp.Time given out
	previous      *state                     // the state that this one is about to replace, or nil

	extended        int  // elements with an extension
	extendedTouched bool // one of them was written or removed by the last call of apply
	expiredFields   uint64
}

type indexEntry struct {
	order uint64
	key   string
	*cache.Element
}

func newState() *state {
	tree := func() *btree.BTreeG[indexEntry] {
		return btree.NewBTreeGOptions(func(a, b indexEntry) bool { return a.order < b.order || a.order == b.order && a.key < b.key },
			btree.Options{Degree: 16, NoLocks: true})
	}
	return &state{byHash: tree(), byExpiry: tree(), byFieldExpiry: tree()}
}

// clone counts as a write to s.
func (s *state) clone() *state {
	return &state{byHash: s.byHash.Copy(), byExpiry: s.byExpiry.Copy(), byFieldExpiry: s.byFieldExpiry.Copy(), extended: s.extended, bytes: s.bytes, lastStamp: s.lastStamp}
}

// hashOf is also the cursor of a scan, whose lower 19 bits belong to the caller. It is the same on
// all members, so a scan survives a change of the leader.
func hashOf(key string) uint64 { return xxh3.HashString(key) >> 19 << 19 }

// get returns an element, expired or not, or nil.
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

// ElementWeight is the heap of an element apart from its key and value, with its places in the trees.
const ElementWeight = 200

func (s *state) weightOf(e *cache.Element) int64 {
	if e == nil || s.weigh == nil {
		return 0
	}
	return ElementWeight + s.weigh(e)
}

// set stores an element, or with nil removes it, and reports whether there was one.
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
	s.indexExtensions(old.Element, e)
	return found
}

func expiryEntry(e *cache.Element) (indexEntry, bool) {
	if e == nil {
		return indexEntry{}, false
	}
	at, ok := e.Ends()
	return indexEntry{uint64(at), e.Key, e}, ok
}

// remove carries out any kind of removal, and counts the elements.
func (s *state) remove(op cache.Op, name string) (n int) {
	switch {
	case op == cache.RemoveAll:
		n, s.bytes = s.byHash.Len(), 0
		s.weight = 0
		s.byHash.Clear()
		s.byExpiry.Clear()
		s.byFieldExpiry.Clear()
		s.extended = 0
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

// An effect is a record of package changelog, with a tag in place of the region's number: its
// version above kindBits, and one of these. A member stops at a tag that it does not know. A
// release that writes a new one raises needsVersion of package consensus, which keeps older members out.
const (
	effectPlain         = iota // a put of a whole value, or a removal
	effectDelta                // a put whose value is merged into the collection
	effectTTL                  // a put that keeps the value
	effectTouch                // the same, without an event
	effectExpired              // a removal
	effectFieldsExpired        // a removal of the fields that are due at the time in its value; see extensions.go
)

const (
	effectVersion = 0
	kindBits      = 4
)

// kindOf returns the kind in the tag of an effect.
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

// writerID is the Stamp.Node of all elements.
const writerID = 1

func appendEffect(b []byte, kind uint64, op cache.Op, e cache.Element) []byte {
	e.Value = e.Value.Encoded()
	return changelog.Append(b, &cache.Change{Op: op, Element: e}, effectVersion<<kindBits|kind, writerID)
}

var errEncoding = errors.New("malformed data of an exact region")

// apply replays effects. attr is shared by the elements that have equal attributes.
func (s *state) apply(effects string, attr *cache.Attributes, notify func(cache.Event)) error {
	s.extendedTouched = false
	for effects != "" {
		c, tag, rest, err := changelog.Decode(effects, writerID, attr)
		if err != nil {
			return err
		}
		kind, err := kindOf(tag, c.Op)
		if err != nil {
			return err
		}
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
		if notify != nil && kind != effectTouch {
			notify(event)
		}
	}
	return nil
}

func (s *state) valueAfter(kind uint64, e *cache.Element) (cache.Value, error) {
	var old cache.Value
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

// shareOrClone returns the bytes of a value for storing. A member that fell behind has most of them
// already, and would otherwise hold them twice while it loads a snapshot.
func (s *state) shareOrClone(key, value string) string {
	if s.previous != nil {
		if e := s.previous.get(key); e != nil && e.Value.Bytes == value {
			return e.Value.Bytes
		}
	}
	return strings.Clone(value)
}
