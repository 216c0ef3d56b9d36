// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A peer before collectionVersion is sent every element in a form that it can merge:
//
//   - a lifetime counts from the stamp;
//   - a removal has its original version (Attributes.Written): the later one would delete
//     everything written in between, first there and then on all members;
//   - a hash is flat and whole, unless a field has a lifetime;
//   - of any other collection it learns only that what the key held before is gone.

// AppendRecord appends an element for the peer.
func (l *Link) AppendRecord(b []byte, c *cache.Change) []byte {
	sent := *c
	if l.peerHello.Version < collectionVersion {
		if isExtended(&sent.Element.Value) {
			l.warnWithheld()
		}
		downgrade(&sent)
	}
	sent.Element.Value = sent.Element.Value.Encoded()
	if l.peerHello.Version < extensionVersion {
		l.withholdExtensions(&sent.Element.Value)
	}
	return changelog.Append(b, &sent, 0, 0)
}

func downgrade(c *cache.Change) {
	e := &c.Element
	if e.Value.Form == cache.FormCollection {
		if flat, ok := collection.Flatten(*e); ok {
			*e = flat
		} else {
			*c = cache.Change{Op: cache.Remove, Element: cache.Element{Key: e.Key, Stamp: removedAt(e), State: cache.Tombstone}}
		}
	}
	if c.Op == cache.Remove {
		e.Stamp = e.Written()
	}
	e.Attr = e.PlainAttr()
}

// removedAt returns the stamp of a removal that a collection implies, and that therefore does no
// harm when the peer sends it back. It is never zero, which peers refuse.
func removedAt(e *cache.Element) cache.Stamp {
	c, ok := e.Value.Held.(*collection.Collection)
	switch {
	case ok && c.Kind() == collection.Hash && c.Len() == 0:
		return e.Stamp
	case ok && !c.Cleared().IsZero():
		return c.Cleared()
	}
	return cache.Stamp{Time: 1}
}

// downgradeLog converts records of the log one to one. For the change of a collection, which
// becomes a record without effect, a frame with the key's present state is appended to frames.
func (l *Link) downgradeLog(frames, records []byte) (_, converted []byte) {
	type element struct {
		region uint64
		key    string
	}
	sent := map[element]bool{}
	converted = changelog.Convert(records, l.m.c.Log.Owner(), func(c *cache.Change, region uint64) {
		if at := (element{region, c.Element.Key}); c.Element.Value.Form == cache.FormCollection && !sent[at] {
			sent[at] = true
			frames = l.appendState(frames, l.m.c.Log.Names(int(region))[0], at.key)
		}
		downgrade(c)
	})
	return frames, converted
}

func (l *Link) appendState(frames []byte, region, key string) []byte {
	r, ok := l.m.c.Region(region)
	if !ok || !r.Mode().Replicated() {
		return frames
	}
	e, shared := r.Shared(key)
	c := cache.Change{Op: cache.Put, Element: e}
	if e.State == cache.Tombstone {
		c.Op = cache.Remove
	}
	if !shared || collection.KindOf(&e.Value) == collection.None {
		return frames // what replaced the collection has a record of its own
	}
	return AppendFrame(frames, FrameElements, l.AppendRecord(valuecodec.AppendText(nil, region), &c))
}

// AgelessVersion is the first version that drops no element for its age, and always sends its coverage.
// The builds up to c582e3b need old elements rewritten (package region).
const AgelessVersion = 9

// DropsByAge reports whether a peer before AgelessVersion is linked.
func (r *MemberList) DropsByAge() bool {
	return slices.ContainsFunc(r.Links(), func(l *Link) bool { return l.peerHello.Version < AgelessVersion })
}

// Owns reports whether this node rewrites a writer's elements for such peers: it is the writer, or no
// linked peer from AgelessVersion on is the writer or has a smaller id.
func (r *MemberList) Owns(writer cache.NodeID) bool {
	if writer == r.c.Node {
		return true
	}
	for _, l := range r.Links() {
		if l.peerHello.Version < AgelessVersion {
			continue
		}
		if n := cache.NodeID(l.peerHello.Node); n == writer || n < r.c.Node {
			return false
		}
	}
	return true
}

// compatDefaultLimits reports whether two values of MaxObjects differ only because c582e3b bounds a database by
// default. An upgrade waits for a mesh without differences.
func compatDefaultLimits(a, b cache.Setting, version int) bool {
	unbounded := a.Value == "-1" || b.Value == "-1"
	return version < viewVersion && unbounded && a.Where == "default" && b.Where == "default"
}
