// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A leaf holds one record per member, in sort order. This format exists only in memory.
//
//	uvarint  length of the rest of the record
//	uvarint  twice the length of the name, plus 1 if the flags byte is present
//	byte     flags (the constants below), if present
//	bytes    16 for the stamp if hasStamp is set, and 16 for the TTL if hasTTL is set
//	varint   only for numbered names: the first eight bytes minus treeNode.base
//	uvarint  only for numbered names: the next eight bytes
//	bytes    the rest of the name, then the value; a long name or value is
//	         replaced by its two-byte index in treeNode.long
const (
	hasStamp = 1 << iota
	hasTTL
	hasLongName
	hasLongValue
	// sharesFields means that the value is a stream entry without its field names, which are in
	// treeNode.fields.
	sharesFields
)

const (
	// MaxMutable is the length of the longest value that is stored inside a leaf, where a later
	// write may overwrite it. Longer values are separate, immutable strings.
	MaxMutable = 4 << 10
	// maxShortName is the length of the longest name that is stored inside a leaf. It is small
	// because both trees of a sorted set store the name.
	maxShortName = 128

	numbersSize = 16
	slotSize    = 2
)

// A leafRecord is a parsed record. Its strings point into the leaf.
type leafRecord struct {
	name, value string
	version     string // the encoded stamp and TTL
	high, low   uint64 // the two 8-byte numbers that start a list position or stream ID
	nameLen     int
	slots       [2]int // indexes in treeNode.long of a long name and a long value
	flags       byte
}

// uvarint decodes the number at offset at. It does no validation, so s must have been written by
// this package.
func uvarint(s string, at int) (n uint64, next int) {
	if b := s[at]; b < 0x80 {
		return uint64(b), at + 1
	}
	for shift := 0; ; shift += 7 {
		b := s[at]
		at++
		n |= uint64(b&0x7f) << (shift & 63)
		if b < 0x80 {
			return n, at
		}
	}
}

// nextOffset returns the offset of the record after the one at offset at.
func (n *treeNode) nextOffset(at int) int {
	size, body := uvarint(view(n.data), at)
	return body + int(size)
}

// parse decodes the record at offset at into r, and returns the offset of the next record.
func (n *treeNode) parse(o sortOrder, at int, r *leafRecord) (next int) {
	data := view(n.data)
	size, at := uvarint(data, at)
	next = at + int(size)
	head, at := uvarint(data, at)
	r.nameLen, r.flags = int(head>>1), 0
	if head&1 != 0 {
		r.flags = data[at]
		r.version = data[at+1:][:16*bits.OnesCount8(r.flags&(hasStamp|hasTTL))]
		at += 1 + len(r.version)
	}
	stored := r.nameLen
	if o.numbered() {
		r.high, at = uvarint(data, at)
		// Undo the zigzag encoding of the signed difference.
		r.high = n.base + (r.high>>1 ^ -(r.high & 1))
		r.low, at = uvarint(data, at)
		stored = max(stored-numbersSize, 0)
	}
	r.name, r.value = data[at:at+stored], data[at+stored:next]
	// A long name or value is stored in n.long, and the record holds only its index.
	if r.flags&hasLongName != 0 {
		r.slots[0] = slotOf(r.name)
		r.name = n.long[r.slots[0]]
	}
	if r.flags&hasLongValue != 0 {
		r.slots[1] = slotOf(r.value)
		r.value = n.long[r.slots[1]]
	}
	return next
}

// textsAt returns the name and value of the record at offset at, and the offset of the next record.
// It does not work for lists and streams.
func (n *treeNode) textsAt(at int) (name, value string, next int) {
	data := view(n.data)
	// Most records are short and have no flags, so both of their lengths take one byte.
	if size, head := int(data[at]), int(data[at+1]); (size|head)&0x80|head&1 == 0 {
		texts := data[at+2 : at+1+size]
		return texts[:head>>1], texts[head>>1:], at + 1 + size
	}
	var r leafRecord
	next = n.parse(byHash, at, &r)
	return r.name, r.value, next
}

func slotOf(s string) int { return int(s[0])<<8 | int(s[1]) }

func (r *leafRecord) ttl() (l ttl) {
	if r.flags&hasTTL != 0 {
		both := r.version[len(r.version)-16:]
		l = ttl{int64(prefix(both)), prefix(both[8:])}
	}
	return l
}

func (r *leafRecord) key(o sortOrder) uint64 {
	switch {
	case o.numbered():
		return r.high
	case o == byHash:
		return hashKey(r.name)
	case o == byScore:
		return prefix(r.value)
	}
	return o.key(&Member{Name: r.name, Value: r.value, expiry: r.ttl()})
}

// compare returns a negative, zero or positive number as r sorts before, at or after the given sort
// key and name.
func (r *leafRecord) compare(o sortOrder, key uint64, name string) int {
	if own := r.key(o); own != key {
		return cmp.Compare(own, key)
	}
	if !o.numbered() {
		return compareTexts(r.name, name)
	}
	if low := prefix(skip(name, 8)); r.low != low {
		return cmp.Compare(r.low, low)
	}
	return cmp.Or(compareTexts(r.name, skip(name, numbersSize)), r.nameLen-len(name))
}

// compareAt compares the record at offset at with the given sort key and name.
func (n *treeNode) compareAt(o sortOrder, at int, key uint64, name string) int {
	if o == byHash { // the most frequent case needs no full parse
		own, _, _ := n.textsAt(at)
		if ownKey := hashKey(own); ownKey != key {
			return cmp.Compare(ownKey, key)
		}
		return compareTexts(own, name)
	}
	var r leafRecord
	n.parse(o, at, &r)
	return r.compare(o, key, name)
}

// compareTexts compares two strings. It replaces strings.Compare, which would make its arguments
// escape to the heap.
func compareTexts(a, b string) int {
	switch {
	case a == b:
		return 0
	case a < b:
		return -1
	}
	return 1
}

// member converts r to a Member. A name or value that the leaf does not store in one piece is
// assembled in the given arena.
func (n *treeNode) member(o sortOrder, r *leafRecord, room *arena) Member {
	m := Member{Name: r.name, Value: n.valueOf(r, room), expiry: r.ttl()}
	if r.flags&hasStamp != 0 {
		m.stamp = cache.Stamp{Time: prefix(r.version), Node: cache.NodeID(prefix(r.version[8:]))}
	}
	if o.numbered() && r.nameLen > 0 {
		name := ID{r.high, r.low}.appendBinary(room.take(numbersSize + len(r.name)))
		m.Name = view(append(name, r.name...))[:r.nameLen]
	}
	return m
}

func (n *treeNode) valueOf(r *leafRecord, room *arena) string {
	if r.flags&sharesFields == 0 {
		return r.value
	}
	entry := room.take(len(n.fields) + len(r.value))
	for fields, values := n.fields, r.value; fields != ""; {
		var field, value string
		field, fields = cutWord(fields)
		value, values = cutWord(values)
		entry = append(append(entry, field...), value...)
	}
	return view(entry)
}

// cutWord splits the first length-prefixed word, including its prefix, off a stream entry. It
// returns empty strings if the entry is malformed.
func cutWord(entry string) (word, rest string) {
	size, width := binary.Uvarint([]byte(entry[:min(len(entry), binary.MaxVarintLen32)]))
	if width <= 0 || size > uint64(len(entry)-width) {
		return "", ""
	}
	return entry[:width+int(size)], entry[width+int(size):]
}

// appendEverySecond appends the first, third, fifth and so on of the words in entry.
func appendEverySecond(b []byte, entry string) []byte {
	for entry != "" {
		word, rest := cutWord(entry)
		b = append(b, word...)
		_, entry = cutWord(rest)
	}
	return b
}

// shareFields reports whether a stream entry has the same field names as n.fields. If n.fields is
// not set yet, it is first set from this entry.
func (n *treeNode) shareFields(entry string) bool {
	if n.fields == "" {
		n.fields = string(appendEverySecond(make([]byte, 0, nameBufferSize), entry))
	}
	fields := n.fields
	for fields != "" && entry != "" {
		field, rest := cutWord(entry)
		value, rest := cutWord(rest)
		if value == "" || !strings.HasPrefix(fields, field) {
			return false
		}
		fields, entry = fields[len(field):], rest
	}
	return fields == "" && entry == ""
}

func (n *treeNode) flagsOf(o sortOrder, m *Member) (flags byte) {
	if !m.stamp.IsZero() {
		flags |= hasStamp
	}
	if m.timed() {
		flags |= hasTTL
	}
	if len(m.Name) > maxShortName && !o.numbered() {
		flags |= hasLongName
	}
	if len(m.Value) > MaxMutable {
		return flags | hasLongValue
	}
	shared := o == byID && m.Value != "" && m.ID() != (ID{}) && n.shareFields(m.Value)
	if shared {
		flags |= sharesFields
	}
	return flags
}

// write replaces the bytes n.data[from:to] with the record for m. It retains a long name or value
// without copying. m's name and value must not point into this leaf's data.
func (n *treeNode) write(o sortOrder, from, to int, m *Member) {
	flags, name, value := n.flagsOf(o, m), m.Name, m.Value
	var slots [2][slotSize]byte
	if flags&hasLongName != 0 {
		slots[0] = n.storeLong(m.Name)
		name = view(slots[0][:])
	}
	if flags&hasLongValue != 0 {
		slots[1] = n.storeLong(m.Value)
		value = view(slots[1][:])
	}
	// Build the record's head separately, so that the total size is known before the leaf is
	// resized.
	head := appendHead(make([]byte, 0, 64), flags, len(name), m)
	if o.numbered() {
		head = binary.AppendUvarint(binary.AppendVarint(head, int64(prefix(name)-n.base)), prefix(skip(name, 8)))
		name = skip(name, numbersSize)
	}
	size := len(head) + len(name) + len(value)
	if flags&sharesFields != 0 {
		size -= len(n.fields)
	}
	n.resize(from, to, (bits.Len(uint(size))+6)/7+size)
	b := append(append(binary.AppendUvarint(n.data[:from], uint64(size)), head...), name...)
	if flags&sharesFields == 0 {
		copy(n.data[len(b):], value)
		return
	}
	// Store only the entry's values. The field names are in n.fields.
	_, value = cutWord(value)
	appendEverySecond(b, value)
}

// maxRecordSize returns an upper bound on the size of m's record.
func maxRecordSize(o sortOrder, m *Member) int {
	// The two lengths and the flags take at most 8 bytes. Two varints may be 4 bytes longer than the
	// numbers in the name that they replace.
	const framing, version = 12, 32
	size := framing + len(m.Name) + len(m.Value)
	if len(m.Name) > maxShortName && !o.numbered() {
		size += slotSize - len(m.Name)
	}
	if len(m.Value) > MaxMutable {
		size += slotSize - len(m.Value)
	}
	if m.timed() || !m.stamp.IsZero() {
		size += version
	}
	return size
}

// appendRecord adds m as the leaf's last record.
func (n *treeNode) appendRecord(o sortOrder, m *Member) {
	end, size := len(n.data), 1+len(m.Name)+len(m.Value)
	if size >= 0x80 || len(m.Name) >= 0x40 || o.numbered() || m.timed() || !m.stamp.IsZero() {
		n.insert(o, recordPos{end, n.size}, m)
		return
	}
	// The record has no flags, and both of its lengths take one byte.
	n.data = append(append(append(n.data, byte(size), byte(len(m.Name)<<1)), m.Name...), m.Value...)
	n.last = int32(end)
	n.size++
}

func appendHead(b []byte, flags byte, nameLen int, m *Member) []byte {
	if flags == 0 {
		return binary.AppendUvarint(b, uint64(nameLen)<<1)
	}
	b = append(binary.AppendUvarint(b, uint64(nameLen)<<1|1), flags)
	if flags&hasStamp != 0 {
		b = valuecodec.AppendStamp(b, m.stamp)
	}
	if flags&hasTTL != 0 {
		b = appendInts(b, m.expiry.deadline, int64(m.expiry.set))
	}
	return b
}
