// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"
	"strings"

	"lateral/internal/base/valuecodec"
)

// isGroupState reports whether a name in a stream belongs to a consumer group.
func isGroupState(name string) bool { return strings.HasPrefix(name, zeroID) }

// extensionFlags returns the encoding flag for a field with a TTL, or for consumer group state. It
// returns 0 for any other member.
func (k Kind) extensionFlags(m Member) byte {
	switch {
	case m.timed():
		return flagTimed
	case k == Stream && isGroupState(m.Name):
		return flagGroupState
	}
	return 0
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
