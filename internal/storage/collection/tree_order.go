// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// A sortOrder defines the sort key of each member in a tree. Members are sorted by that key, and
// then by name.
type sortOrder uint8

const (
	// byHash sorts by the hash of the name. This gives scans a cursor that is valid on every node,
	// and stays valid as members are added and removed. The hash has 53 bits, because some clients
	// store the cursor in a double.
	byHash     sortOrder = iota
	byPosition           // list items, sorted by name
	byID                 // stream entries, sorted by name
	byScore
	byDeadline
	byConsumer // pending stream entries, grouped by consumer
)

// numbered reports whether member names begin with two 8-byte numbers, which a leaf stores as
// varints.
func (o sortOrder) numbered() bool { return o == byPosition || o == byID }

func (o sortOrder) key(m *Member) uint64 {
	switch o {
	case byHash:
		return hashKey(m.Name)
	case byScore:
		return prefix(m.Value)
	case byDeadline:
		return uint64(m.expiry.deadline)
	case byConsumer:
		return consumerKey(pendingConsumer(m.Value))
	}
	return prefix(m.Name)
}

func hashKey(name string) uint64 { return xxh3.HashString(name) >> 11 }

// orders lists the sort orders of the members, the index and the tombstones for each kind.
var orders = [...]struct{ members, index, removed sortOrder }{
	Hash:      {byHash, byDeadline, byHash},
	Set:       {byHash, byHash, byHash},
	SortedSet: {byScore, byHash, byHash},
	List:      {byPosition, byHash, byPosition},
	Stream:    {byID, byConsumer, byID},
}

// prefix returns the first eight bytes of s as a big-endian number, padded with zeros, so that
// numbers sort like the strings.
func prefix(s string) (n uint64) {
	if len(s) >= 8 {
		return binary.BigEndian.Uint64([]byte(s[:8]))
	}
	for i := range len(s) {
		n |= uint64(s[i]) << (56 - 8*i)
	}
	return n
}
