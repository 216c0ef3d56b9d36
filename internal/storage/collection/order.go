// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// An sortOrder gives each member of a tree a key. Members are sorted by that, and then by name.
type sortOrder uint8

const (
	// byHash gives scans a cursor that stays valid while members come and go, and on every node. It has
	// 53 bits for clients that keep it in a double.
	byHash     sortOrder = iota
	byPosition           // of a list: the order of names
	byID                 // of a stream: likewise
	byScore
	byDeadline
	byConsumer // of pending entries
)

// numbered reports whether names begin with two numbers, which a leaf stores as such.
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

// orders has, for each kind, that of the members, of the index, and of the tombstones.
var orders = [...]struct{ members, index, removed sortOrder }{
	Hash:      {byHash, byDeadline, byHash},
	Set:       {byHash, byHash, byHash},
	SortedSet: {byScore, byHash, byHash},
	List:      {byPosition, byHash, byPosition},
	Stream:    {byID, byConsumer, byID},
}

// prefix returns the first eight bytes as a number that sorts as they do.
func prefix(s string) (n uint64) {
	if len(s) >= 8 {
		return binary.BigEndian.Uint64([]byte(s[:8]))
	}
	for i := range len(s) {
		n |= uint64(s[i]) << (56 - 8*i)
	}
	return n
}
