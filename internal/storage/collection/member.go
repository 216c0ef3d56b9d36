// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
)

// A Kind is the type of a collection.
type Kind uint8

// The kinds of collection. The values are sent over the network, so new ones must be appended.
const (
	None Kind = iota // the value is not a collection
	Hash
	Set
	SortedSet
	List
	Stream
)

// String returns the name that Redis's TYPE command uses for the kind.
func (k Kind) String() string {
	return [...]string{"string", "hash", "set", "zset", "list", "stream"}[k]
}

// A Member is a field of a hash, a member of a set, an item of a list or an entry of a stream.
type Member struct {
	Name, Value string
	stamp       cache.Stamp // the version of the value
	expiry      ttl         // zero if the member has no TTL
}

func newMember(name, value string, s cache.Stamp) Member {
	return Member{Name: name, Value: value, stamp: s}
}

// stableCopy returns a copy of m whose name and value are not affected by later writes to the
// collection.
func (m Member) stableCopy() Member {
	if len(m.Value) > MaxMutable {
		m.Name = strings.Clone(m.Name)
		return m
	}
	own := new(arena).member(m.Name, m.Value)
	m.Name, m.Value = own.Name, own.Value
	return m
}

// setStamp sets the member's stamp, and records its TTL, if any, as set at the same time.
func (m *Member) setStamp(s cache.Stamp) {
	m.stamp = s
	if m.timed() {
		m.expiry.set = s.Time
	}
}

// memberOverhead is the maximum number of bytes that the encoding adds to a member's name and
// value, not counting a TTL.
const memberOverhead = 1 + 16 + 4 + 4

// size returns an upper bound on the length of m's encoding.
func (k Kind) size(m *Member) int {
	size := len(m.Name) + len(m.Value) + memberOverhead
	if k == SortedSet && m.Value != "" {
		size += scoreSize - len(m.Value)
	}
	if m.timed() {
		size += ttlOverhead
	}
	return size
}

// checksum returns a hash of the member's name and version.
func (m *Member) checksum() uint64 {
	const odd, timedBit = 0x9e3779b97f4a7c15, 1 << 63
	version := m.stamp.Time
	if m.timed() {
		version += timedBit + (m.expiry.set*odd+uint64(m.expiry.deadline))*odd
	}
	hi, lo := bits.Mul64(xxh3.HashString(m.Name)^version*odd, (uint64(m.stamp.Node)<<1|1)*odd)
	return hi ^ lo
}

// Score encodes f as the value of a sorted set member. The encoding is eight bytes that sort in the
// same order as the numbers, with trailing zero bytes removed.
func Score(f float64) string {
	var b [8]byte
	return string(b[:putScore(&b, f)])
}

// putScore is a separate function so that Score can be inlined, which lets its result stay on the
// stack.
//
//go:noinline
func putScore(b *[scoreSize]byte, f float64) (length int) {
	key := scoreKey(f)
	binary.BigEndian.PutUint64(b[:], key)
	return scoreSize - bits.TrailingZeros64(key)/8
}

const scoreSize = 8

func trimScore(value string) string {
	return strings.TrimRight(value, "\x00")
}

func scoreKey(f float64) uint64 {
	if f < 0 {
		return ^math.Float64bits(f)
	}
	return math.Float64bits(f) | 1<<63 // the same for -0 and 0
}

// ParseScore decodes the result of Score. A member of an unsorted set has an empty value, and
// counts as 1, as in Redis.
func ParseScore(value string) float64 {
	key := prefix(value)
	switch {
	case value == "":
		return 1
	case key>>63 == 0:
		return math.Float64frombits(^key)
	}
	return math.Float64frombits(key &^ (1 << 63))
}
