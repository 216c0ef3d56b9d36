// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// Peers older than collectionVersion cannot merge every kind of element, so elements are downgraded
// for them:
//
//   - A TTL is counted from the element's stamp.
//   - A removal carries its original version (Attributes.Written). The later version would delete
//     everything written in between, first on that peer and then on all members.
//   - A hash is sent whole as a flat value, unless one of its fields has a TTL.
//   - For any other collection, the peer learns only that the key's previous value is gone.

// AppendRecord appends the log record for c to b, in a form that the peer's protocol version
// understands.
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

// removedAt returns the stamp for the removal that an old peer is sent in place of the collection
// e. The peer may send that removal back, so the stamp must not delete anything that the collection
// still holds: it is the time at which the collection was last emptied, or else the oldest possible
// stamp. It is never zero, because peers refuse a zero stamp.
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

// downgradeLog converts log records, one for one, for a peer that is too old to merge collections.
// A change to a collection has no effect after the conversion, so the key's whole current state is
// appended to frames instead.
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

// appendState appends an elements frame with the current state of a collection in a replicated
// region.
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
		// The key no longer holds a collection, and its new value has a log record of its own.
		return frames
	}
	return AppendFrame(frames, FrameElements, l.AppendRecord(valuecodec.AppendText(nil, region), &c))
}

// AgelessVersion is the first protocol version that never drops an element because of its age, and
// always sends its version vector (converge.Coverage). Releases up to c582e3b drop old elements
// unless they are rewritten periodically (package region).
const AgelessVersion = 9

// DropsByAge reports whether any linked peer is older than AgelessVersion.
func (r *MemberList) DropsByAge() bool {
	return slices.ContainsFunc(r.Links(), func(l *Link) bool { return l.peerHello.Version < AgelessVersion })
}

// RewritesFor reports whether this node must periodically rewrite the elements of the given writer,
// so that peers older than AgelessVersion do not drop them.
//
// A writer rewrites its own elements if it is this node, or a linked peer of at least
// AgelessVersion. For any other writer, the node with the smallest ID among this node and those
// peers does it.
func (r *MemberList) RewritesFor(writer cache.NodeID) bool {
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
