// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// An extension is a member that releases before mesh protocol 8 do not understand: a hash field
// with a TTL, or the state of a consumer group. Its encoding has a flag that makes those releases
// reject the whole value, so they cannot misread an extension that they find on disk or in a remote
// tier.
//
// Commands refuse to create extensions while an old release is in the mesh. An old release that
// joins later is sent the result of WithoutExtensions, and is not admitted to an exact region that
// contains extensions.

// isGroupState reports whether a name in a stream belongs to a consumer group.
func isGroupState(name string) bool { return strings.HasPrefix(name, zeroID) }

// extensionFlags returns the encoding flag for a member that releases before mesh protocol 8 cannot
// read: a field with a TTL, or consumer group state. It returns 0 for any other member.
func (k Kind) extensionFlags(m Member) byte {
	switch {
	case m.timed():
		return flagTimed
	case k == Stream && isGroupState(m.Name):
		return flagGroupState
	}
	return 0
}

// Extended reports whether the collection has field TTLs or consumer groups, which releases before
// mesh protocol 8 cannot read. Tombstones do not count.
func (c *Collection) Extended() bool {
	return c.HasTTLs() || c.HasGroups()
}

// HasExtensions reports whether an encoded collection or delta has field TTLs or consumer group
// state, including among its tombstones. Releases before mesh protocol 8 cannot read either.
func HasExtensions(encoded string) bool {
	if encoded == "" || (Kind(encoded[0]) != Hash && Kind(encoded[0]) != Stream) {
		return false
	}
	for m := range encodedMembers(encoded) {
		if m.flags&(flagTimed|flagGroupState) != 0 {
			return true
		}
	}
	return false
}

// encodedMembers yields the members of an encoding, up to the first that is malformed.
func encodedMembers(encoded string) iter.Seq[encodedMember] {
	return func(yield func(encodedMember) bool) {
		r := valuecodec.Reader{Rest: encoded}
		readHeader(&r)
		var m encodedMember
		for r.Rest != "" {
			m.read(&r)
			if r.Bad != "" || !yield(m) {
				return
			}
		}
	}
}

// WithoutExtensions strips field TTLs and consumer groups from an encoded collection or delta, for
// a release before mesh protocol 8. If that release sends the result back, nothing in it overrides
// what was stripped.
//
// A field with a TTL is left out, because it would never expire on the old release. In its place
// goes a tombstone stamped just before the field's version, which removes older versions of the
// field. The field is sent again once its TTL is removed.
func WithoutExtensions(encoded string) (string, error) {
	d, err := Decode(encoded)
	if err != nil {
		return "", err
	}
	basic := &Delta{header: d.header}
	for m, removed := range d.members {
		switch {
		case d.kind.extensionFlags(m) == 0:
			basic.add(m, removed)
		case !m.timed(): // consumer group state is dropped
		case m.Deadline() == 0:
			basic.add(newMember(m.Name, m.Value, m.stamp), removed)
		default:
			basic.add(newMember(m.Name, "", predecessor(m.stamp)), true)
		}
	}
	return basic.Encode(), nil
}

// predecessor returns the largest stamp that is older than s, or zero.
func predecessor(s cache.Stamp) cache.Stamp {
	switch {
	case s.Node > 0:
		s.Node--
	case s.Time > 0:
		s = cache.Stamp{Time: s.Time - 1, Node: 1<<64 - 1}
	}
	return s
}
