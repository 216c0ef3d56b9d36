// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A small plain collection needs no objects: its holder keeps it as bytes, like a string. They are its kind, its
// length, two uvarints (Collection.bytes, and for a list its node.base from the middle), and the data of its leaf.

// MaxPacked is the most bytes that AppendPacked appends.
const MaxPacked = maxPackedData + 2 + 2*binary.MaxVarintLen64

// maxPackedData is moderate, because each write copies all of it twice.
const maxPackedData = 4 << 10

// Packable reports whether the collection has a packed form.
func (c *Collection) Packable() bool {
	leaf := c.members.root
	if !c.plain || c.kind == Stream || leaf == nil || c.index.root != nil {
		return false
	}
	return leaf.children == nil && leaf.long == nil && len(leaf.data) <= maxPackedData
}

// PackedLen returns the length of that form.
func (c *Collection) PackedLen() int {
	return len(c.appendPackedHead(make([]byte, 0, 32))) + len(c.members.root.data)
}

// AppendPacked appends that form.
func (c *Collection) AppendPacked(b []byte) []byte {
	return append(c.appendPackedHead(b), c.members.root.data...)
}

func (c *Collection) appendPackedHead(b []byte) []byte {
	b = binary.AppendUvarint(append(b, byte(c.kind), byte(c.Len())), uint64(c.bytes))
	if c.kind == List {
		b = binary.AppendVarint(b, int64(c.members.root.base-middle))
	}
	return b
}

// PackedSize is Collection.Size of a packed collection.
func PackedSize(packed string) int {
	bytes, _ := uvarint(packed, 2)
	return headerSize + int(bytes)
}

// An Unpacker has the objects of one packed collection at a time.
type Unpacker struct {
	collection Collection
	leaf       treeNode
	buffer     []byte
}

// Read returns the collection of an element with a stamp. It is valid as long as the bytes are.
func (u *Unpacker) Read(packed string, s cache.Stamp) *Collection {
	c := &u.collection
	*c = empty[packed[0]]
	c.makePlain()
	c.Restamp(s)
	r := valuecodec.Reader{Rest: packed[2:]}
	c.bytes = int(r.Uvarint())
	u.leaf = treeNode{size: int(packed[1]), last: unknownOffset}
	if c.kind == List {
		u.leaf.base = middle + uint64(r.Varint())
	}
	u.leaf.data = unsafe.Slice(unsafe.StringData(r.Rest), len(r.Rest)) // no writer owns the leaf
	u.leaf.weight = nodeWeight + len(r.Rest)
	c.members.root = &u.leaf
	return c
}

// Open is Read for changes in place, which leave the bytes as they are. Pack or Detach follows.
func (u *Unpacker) Open(packed string, s cache.Stamp) *Collection {
	c := u.Read(packed, s)
	c.owner = newOwner()
	u.leaf.owner, u.leaf.reused = c.owner, true
	u.leaf.data = append(u.scratch()[:0:MaxPacked], u.leaf.data...)
	return c
}

// Create is Open for a collection without members. Perform or Replay must give it one before it is read.
func (u *Unpacker) Create(kind Kind) *Collection {
	c := &u.collection
	*c = empty[kind]
	c.makePlain()
	c.owner = newOwner()
	u.leaf = treeNode{owner: c.owner, reused: true, data: u.scratch()[:0:MaxPacked]}
	c.members.root = &u.leaf
	return c
}

// Pack returns the packed form of a collection, which is valid until the next call.
func (u *Unpacker) Pack(c *Collection) string {
	return view(c.AppendPacked(u.scratch()[MaxPacked:MaxPacked]))
}

func (u *Unpacker) scratch() []byte {
	if u.buffer == nil {
		u.buffer = make([]byte, 2*MaxPacked)
	}
	return u.buffer
}

// Detach returns the open collection with objects of its own.
func (u *Unpacker) Detach() *Collection {
	c := new(u.collection)
	if c.members.root != nil {
		c.members.root = c.members.detach(c.members.root)
	}
	*u = Unpacker{buffer: u.buffer}
	return c
}

func (t *tree) detach(n *treeNode) *treeNode {
	own := new(*n)
	if n.reused {
		own.data, own.reused = slices.Clone(n.data), false
	}
	for i := range own.children {
		own.children[i].node = t.detach(own.children[i].node)
	}
	t.measure(own)
	return own
}

// PackedChecksum is Collection.Checksum of a packed collection.
func PackedChecksum(packed string) uint64 { return uint64(PackedSize(packed) - headerSize) }
