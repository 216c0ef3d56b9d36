// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"math"
	"math/bits"
	"unsafe"

	"github.com/zeebo/xxh3"

	"lateral/cache"
)

// A Kind is the type of a collection.
type Kind uint8

// The kinds. Wire numbers: only append to this list.
const (
	None Kind = iota // a value that is no collection
	Hash
	Set
	SortedSet
	List
	Stream
)

// String returns the name that Redis's TYPE has for the kind.
func (k Kind) String() string {
	return [...]string{"string", "hash", "set", "zset", "list", "stream"}[k]
}

// key places a name in a tree. Hash order gives scans a cursor that stays valid while members
// come and go, and on every node. It has 53 bits for clients that keep it in a double.
func (k Kind) key(name string) uint64 {
	if k == List || k == Stream {
		return prefix(name)
	}
	return xxh3.HashString(name) >> 11
}

// prefix returns the first eight bytes as a number that sorts as they do.
func prefix(s string) uint64 {
	if len(s) >= 8 {
		return binary.BigEndian.Uint64([]byte(s[:8]))
	}
	var b [8]byte
	copy(b[:], s)
	return binary.BigEndian.Uint64(b[:])
}

// A Member is a field of a hash, a member of a set or an item of a list. Callers must not change it.
type Member struct {
	Name, Value string
	time        uint64 // of its stamp, and timedBit
	writer      cache.NodeID
}

// stamp returns the version of the value.
func (m *Member) stamp() cache.Stamp { return cache.Stamp{Time: m.time &^ timedBit, Node: m.writer} }

// setStamp keeps timedBit. A time that needs this bit is thousands of years ahead, and no clock follows it.
func (m *Member) setStamp(s cache.Stamp) {
	m.time, m.writer = m.time&timedBit|min(s.Time, timedBit-1), s.Node
}

// newMember copies name and value, which are parts of a request or a frame. Short ones share
// the member's allocation, which also saves a cache miss when they are compared.
func newMember(name, value string, s cache.Stamp) (m *Member) {
	var b []byte
	switch size := len(name) + len(value); {
	case size <= 16:
		m, b = withBytes[[16]byte]()
	case size <= 32:
		m, b = withBytes[[32]byte]()
	case size <= 64:
		m, b = withBytes[[64]byte]()
	case size <= 128:
		m, b = withBytes[[128]byte]()
	case size <= 160:
		m, b = withBytes[[160]byte]()
	default:
		m, b = new(Member), make([]byte, size)
	}
	m.fill(b, name, value)
	m.setStamp(s)
	return m
}

func (m *Member) fill(b []byte, name, value string) {
	both := unsafe.String(&b[0], copy(b, name)+copy(b[len(name):], value))
	m.Name, m.Value = both[:len(name)], both[len(name):]
}

func withBytes[Array any]() (*Member, []byte) {
	p := new(struct {
		Member
		bytes Array
	})
	return &p.Member, unsafe.Slice((*byte)(unsafe.Pointer(&p.bytes)), unsafe.Sizeof(p.bytes))
}

// memberOverhead is the most that the encoding adds to a name and a value.
const memberOverhead = 1 + 16 + 4 + 4

func (m *Member) size() int {
	if m.timed() {
		return len(m.Name) + len(m.Value) + memberOverhead + lifetimeOverhead
	}
	return len(m.Name) + len(m.Value) + memberOverhead
}

// checksum identifies a version of a member.
func (m *Member) checksum() uint64 {
	const odd = 0x9e3779b97f4a7c15
	version := m.time
	if m.timed() {
		version += (m.lifetime().set*odd + uint64(m.lifetime().deadline)) * odd
	}
	hi, lo := bits.Mul64(xxh3.HashString(m.Name)^version*odd, (uint64(m.writer)<<1|1)*odd)
	return hi ^ lo
}

// Score returns the value of a member of a sorted set: eight bytes that sort as the numbers do.
func Score(f float64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], scoreKey(f))
	return string(b[:])
}

func scoreKey(f float64) uint64 {
	if f < 0 {
		return ^math.Float64bits(f)
	}
	return math.Float64bits(f) | 1<<63 // the same for -0 and 0
}

// ParseScore is the inverse of Score. A member of a plain set counts as 1, as in Redis.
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
