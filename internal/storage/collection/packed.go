// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A small collection without member versions is stored as a byte string, like a string value,
// without any Go objects. This packed form consists of:
//   - one byte for the kind, and one for the number of members;
//   - a uvarint for Collection.bytes;
//   - for a list, a varint with treeNode.base minus the constant middle;
//   - the data of the only leaf.

// MaxPacked is the maximum length of a packed collection.
const MaxPacked = maxPackedData + 2 + 2*binary.MaxVarintLen64

// maxPackedData is the maximum leaf size of a packed collection. It is kept small, because each
// write copies the data twice.
const maxPackedData = 4 << 10

// Packable reports whether the collection can be stored as a single byte string (see AppendPacked).
func (c *Collection) Packable() bool {
	leaf := c.members.root
	if !c.plain || c.kind == Stream || leaf == nil || c.index.root != nil {
		return false
	}
	return leaf.children == nil && leaf.long == nil && len(leaf.data) <= maxPackedData
}

// PackedLen returns the length of the packed form. The collection must be Packable.
func (c *Collection) PackedLen() int {
	return len(c.appendPackedHead(make([]byte, 0, 32))) + len(c.members.root.data)
}

// AppendPacked appends the packed form to b. The collection must be Packable.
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

// PackedSize returns what Collection.Size would return for a packed collection, without unpacking
// it.
func PackedSize(packed string) int {
	bytes, _ := uvarint(packed, 2)
	return headerSize + int(bytes)
}

// An Unpacker presents one packed collection at a time as a Collection, reusing its own memory.
type Unpacker struct {
	collection Collection
	leaf       treeNode
	buffer     []byte
}

// Read returns a read-only view of a packed collection whose element has the stamp s. The view is
// valid while packed is unchanged, until the Unpacker is used again.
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
	u.leaf.data = unsafe.Slice(unsafe.StringData(r.Rest), len(r.Rest)) // not copied: the leaf has no owner, so it is never written
	u.leaf.weight = nodeWeight + len(r.Rest)
	c.members.root = &u.leaf
	return c
}

// Open returns a copy of a packed collection that may be modified in place. packed is not changed.
// Use Pack or Detach to obtain the result.
func (u *Unpacker) Open(packed string, s cache.Stamp) *Collection {
	c := u.Read(packed, s)
	c.owner = newOwner()
	u.leaf.owner, u.leaf.reused = c.owner, true
	u.leaf.data = append(u.scratch()[:0:MaxPacked], u.leaf.data...)
	return c
}

// Create returns an empty collection without member versions, which may be modified in place.
// Perform or Replay must add a member before the collection is read.
func (u *Unpacker) Create(kind Kind) *Collection {
	c := &u.collection
	*c = empty[kind]
	c.makePlain()
	c.owner = newOwner()
	u.leaf = treeNode{owner: c.owner, reused: true, data: u.scratch()[:0:MaxPacked]}
	c.members.root = &u.leaf
	return c
}

// Pack returns the packed form of c. The result is valid until the next call.
func (u *Unpacker) Pack(c *Collection) string {
	return view(c.AppendPacked(u.scratch()[MaxPacked:MaxPacked]))
}

func (u *Unpacker) scratch() []byte {
	if u.buffer == nil {
		u.buffer = make([]byte, 2*MaxPacked)
	}
	return u.buffer
}

// Detach returns the open collection as an independent Collection that does not use the Unpacker's
// memory.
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

// PackedChecksum returns what Collection.Checksum would return for a packed collection, without
// unpacking it.
func PackedChecksum(packed string) uint64 { return uint64(PackedSize(packed) - headerSize) }
