// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// The limits of a record.
const (
	// MaxRecord is the maximum length of a record: the largest value, key and tags, plus framing.
	MaxRecord = cache.MaxValue + cache.MaxKey + cache.MaxTagsBytes + 128

	maxMillis = 1000 * 365 * 24 * 3600 * 1000 // upper bound on the durations in a record, in ms: 1000 years
)

const (
	flagEternal = 1 << iota
	flagSpool
	flagLateral
	flagRemote
	flagTimes
	flagHash
	flagForeign
	flagForm
)

// Flags in the operation byte. They announce optional fields, since zero stamps are omitted.
const (
	opReplaced = 1 << 7 // the stamp of the replaced version follows the put's own stamp
	// the replaced version has the same writer as the put, so its writer is omitted
	opReplacedOwn = 1 << 6
	opTags        = 1 << 5 // the element has tags, or is a tombstone left by the removal of a tag
	opLife        = 1 << 4 // the record has the TTL's start time, or Attributes.Written
	opMask        = opLife - 1
)

// lifeWritten is set in the time field announced by opLife if Attributes.Written follows. The bit
// is far above any valid time.
const lifeWritten = 1 << 63

// ErrRecord is wrapped by every error of Decode.
var ErrRecord = errors.New("bad record")

// recordOverhead is the maximum length of a record, excluding its key, value and tags.
const recordOverhead = binary.MaxVarintLen32 + 2 + 8 + 8 + 8 + 8 + 8 + 8 + 8 + binary.MaxVarintLen64 + 1 + 8 + 4*binary.MaxVarintLen64 + binary.MaxVarintLen32 + binary.MaxVarintLen16

// Append encodes c as a record and appends it to b. region is the number of c's region. If the
// stamp's writer is owner, the writer is omitted.
func Append(b []byte, c *cache.Change, region uint64, owner cache.NodeID) []byte {
	return append(AppendHead(b, c, region, owner), c.Element.Value.Bytes...)
}

// AppendHead appends the record for c up to, but not including, the value. The encoded length does
// include the value.
func AppendHead(b []byte, c *cache.Change, region uint64, owner cache.NodeID) []byte {
	e := &c.Element
	flags, tags := flagsOf(c, owner), tagsOf(c)
	// The record's length comes first, but is not known yet. Reserve the space that it will
	// probably need, and shift the rest afterwards if the guess was wrong.
	const usual = 20 // bytes of framing
	start := len(b)
	hole := uvarintLen(uint64(len(e.Key) + len(e.Value.Bytes) + len(tags) + usual))
	b = slices.Grow(b, hole)[:start+hole]
	op := byte(c.Op)
	if !c.Replaced.IsZero() {
		if op |= opReplaced; c.Replaced.Node == e.Stamp.Node {
			op |= opReplacedOwn
		}
	}
	if tags != "" {
		op |= opTags
	}
	life := ttlStartOf(c)
	if life != 0 {
		op |= opLife
	}
	// Write the fields in the order given in the package comment.
	b = append(b, op, flags)
	b = binary.BigEndian.AppendUint64(b, e.Stamp.Time)
	if flags&flagForeign != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(e.Stamp.Node))
	}
	if op&opReplaced != 0 {
		b = binary.BigEndian.AppendUint64(b, c.Replaced.Time)
		if op&opReplacedOwn == 0 {
			b = binary.BigEndian.AppendUint64(b, uint64(c.Replaced.Node))
		}
	}
	if op&opLife != 0 {
		b = binary.BigEndian.AppendUint64(b, life)
		if life&lifeWritten != 0 {
			b = binary.BigEndian.AppendUint64(b, e.Attr.Written.Time)
			b = binary.BigEndian.AppendUint64(b, uint64(e.Attr.Written.Node))
		}
	}
	b = binary.AppendUvarint(b, region)
	if flags&flagForm != 0 {
		b = append(b, byte(e.Value.Form))
	}
	if flags&flagHash != 0 {
		b = binary.BigEndian.AppendUint64(b, c.Hash)
	}
	if flags&flagTimes != 0 {
		b = binary.AppendVarint(b, millis(e.Attr.MaxLife))
		b = binary.AppendVarint(b, millis(e.Attr.MaxIdle))
		b = binary.AppendVarint(b, e.Accessed-e.Stamp.UnixMilli())
		b = binary.AppendUvarint(b, uint64(max(e.Attr.Size, 0)))
	}
	if op&opTags != 0 {
		b = binary.AppendUvarint(b, uint64(len(tags)))
		b = append(b, tags...)
	}
	b = binary.AppendUvarint(b, uint64(len(e.Key)))
	b = append(b, e.Key...)
	body := uint64(len(b) - start - hole + len(e.Value.Bytes))
	if n := uvarintLen(body); n != hole {
		b = slices.Replace(b, start, start+hole, make([]byte, n)...)
	}
	binary.PutUvarint(b[start:], body)
	return b
}

func flagsOf(c *cache.Change, owner cache.NodeID) (flags byte) {
	set := func(on bool, f byte) {
		if on {
			flags |= f
		}
	}
	if a := c.Element.Attr; c.Op == cache.Put && a != nil {
		set(a.Eternal, flagEternal)
		set(a.Spool, flagSpool)
		set(a.Lateral, flagLateral)
		set(a.Remote, flagRemote)
		set(!a.Eternal || a.MaxLife > 0 || a.MaxIdle > 0 || a.Size > 0, flagTimes)
	}
	set(c.Hash != 0, flagHash)
	set(c.Element.Stamp.Node != owner, flagForeign)
	set(c.Element.Value.Form != cache.FormBytes, flagForm)
	return flags
}

// tagsOf returns the tags of the element that c puts, or that c removes because of a tag.
func tagsOf(c *cache.Change) string {
	if (c.Op == cache.Put || c.Op == cache.Remove) && c.Element.Attr != nil {
		return c.Element.Attr.Tags
	}
	return ""
}

// ttlStartOf returns the optional time field of c's record: the time at which the element's TTL was
// set, or 0 if it was set together with the value. The lifeWritten bit is added if
// Attributes.Written follows the field.
func ttlStartOf(c *cache.Change) (life uint64) {
	a := c.Element.Attr
	if a == nil {
		return 0
	}
	if c.Op == cache.Put {
		life = a.LifeFrom &^ lifeWritten
	}
	if (c.Op == cache.Put || c.Op == cache.Remove) && !a.Written.IsZero() {
		life |= lifeWritten
	}
	return life
}

func millis(d time.Duration) int64 {
	if d <= 0 {
		return -1
	}
	return max(d.Milliseconds(), 1)
}

func uvarintLen(n uint64) int {
	l := 1
	for ; n >= 0x80; n >>= 7 {
		l++
	}
	return l
}

// OpOf returns the operation of a record without decoding the rest, 0 if it is too short.
func OpOf(record []byte) cache.Op {
	if _, n := binary.Uvarint(record); n > 0 && n < len(record) {
		return cache.Op(record[n] & opMask)
	}
	return 0
}

// Decode decodes the first record in s, and returns the rest of s. The key and value point into s,
// and keep it alive until they are copied. If the record's attributes equal *attr, the result uses
// attr instead of allocating.
func Decode(s string, owner cache.NodeID, attr *cache.Attributes) (c cache.Change, region uint64, rest string, err error) {
	d := decoder{valuecodec.Reader{Rest: s}}
	n := d.Uvarint64()
	switch {
	case d.Bad != "":
		return c, 0, "", fmt.Errorf("%w: its length is cut off", ErrRecord)
	case n > MaxRecord:
		return c, 0, "", fmt.Errorf("%w: declares %d bytes, at most %d are allowed", ErrRecord, n, MaxRecord)
	case n > uint64(len(d.Rest)):
		return c, 0, "", fmt.Errorf("%w: declares %d bytes, %d are there", ErrRecord, n, len(d.Rest))
	}
	c, region, err = decodeBody(d.Rest[:n], owner, attr)
	if err != nil {
		return c, 0, "", err
	}
	return c, region, d.Rest[n:], nil
}

// DecodeHead decodes the result of AppendHead. The returned change has no value, and length is the
// length of the omitted value.
func DecodeHead(head string, owner cache.NodeID, attr *cache.Attributes) (c cache.Change, region uint64, length int, err error) {
	r := valuecodec.Reader{Rest: head}
	n := r.Uvarint64()
	c, region, err = decodeBody(r.Rest, owner, attr)
	if err == nil && (n > MaxRecord || n < uint64(len(r.Rest)) || c.Element.Value.Bytes != "") {
		return cache.Change{}, 0, 0, fmt.Errorf("%w: a head that does not end before its value", ErrRecord)
	}
	return c, region, int(n) - len(r.Rest), err
}

func decodeBody(body string, owner cache.NodeID, attr *cache.Attributes) (c cache.Change, region uint64, err error) {
	d := decoder{valuecodec.Reader{Rest: body}}
	c, region = d.change(owner, attr)
	if d.Bad != "" {
		return cache.Change{}, 0, fmt.Errorf("%w: %d bytes that end in the middle of a field or hold a number out of range", ErrRecord, len(body))
	}
	switch c.Op {
	case cache.Put, cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag:
		return c, region, nil
	}
	return cache.Change{}, 0, fmt.Errorf("%w: operation %d is none of put, remove, remove-all, remove-group, remove-tag", ErrRecord, c.Op)
}

// A decoder reads the fields of a record.
type decoder struct{ valuecodec.Reader }

// require marks the record as invalid unless valid is true.
func (d *decoder) require(valid bool) {
	if !valid {
		d.Fail("an invalid field")
	}
}

// change decodes a record without its length prefix. The fields are described in the package
// comment.
func (d *decoder) change(owner cache.NodeID, attr *cache.Attributes) (c cache.Change, region uint64) {
	op := d.Byte()
	c.Op = cache.Op(op & opMask)
	flags := d.Byte()
	e := &c.Element
	e.Stamp = cache.Stamp{Time: d.Uint64(), Node: owner}
	if flags&flagForeign != 0 {
		e.Stamp.Node = cache.NodeID(d.Uint64())
	}
	if op&opReplaced != 0 {
		c.Replaced = cache.Stamp{Time: d.Uint64(), Node: e.Stamp.Node}
		if op&opReplacedOwn == 0 {
			c.Replaced.Node = cache.NodeID(d.Uint64())
		}
		d.require(!c.Replaced.IsZero() && c.Op == cache.Put)
	}
	d.require(op&(opReplaced|opReplacedOwn) != opReplacedOwn)
	life, written := d.life(op, c.Op)
	region = d.Uvarint64()
	if flags&flagForm != 0 {
		e.Value.Form = cache.Form(d.Byte())
	}
	if flags&flagHash != 0 {
		c.Hash = d.Uint64()
	}
	e.Accessed = e.Stamp.UnixMilli()
	a := cache.Attributes{Eternal: flags&flagEternal != 0, Spool: flags&flagSpool != 0,
		Lateral: flags&flagLateral != 0, Remote: flags&flagRemote != 0, MaxLife: -1, MaxIdle: -1, LifeFrom: life, Written: written}
	if flags&flagTimes != 0 {
		a.MaxLife, a.MaxIdle = d.millis(), d.millis()
		e.Accessed += d.Varint()
		a.Size = int(d.Uvarint64() & (1<<31 - 1))
	}
	if op&opTags != 0 {
		a.Tags = d.tags()
		d.require(c.Op == cache.Put || c.Op == cache.Remove)
	}
	e.Key = d.TextUpTo(cache.MaxKey)
	if d.Bad != "" {
		return c, 0
	}
	// The rest of the record is the value. A removal gets attributes only if it has tags or a
	// Written stamp.
	e.Value.Bytes = d.Rest
	if c.Op != cache.Put {
		if e.State = cache.Tombstone; a.Tags != "" || !written.IsZero() {
			e.Attr = &cache.Attributes{Tags: strings.Clone(a.Tags), Written: written}
		}
		return c, region
	}
	if attr != nil && *attr == a {
		e.Attr = attr
	} else {
		e.Attr = new(a)                     // copy, so that a itself does not escape to the heap for every record
		e.Attr.Tags = strings.Clone(a.Tags) // the attributes outlive the record
	}
	return c, region
}

// life reads the optional fields that the flag opLife announces: the TTL's start time, and
// Attributes.Written.
func (d *decoder) life(op byte, of cache.Op) (life uint64, written cache.Stamp) {
	if op&opLife == 0 {
		return 0, written
	}
	life = d.Uint64()
	if life&lifeWritten != 0 {
		life &^= lifeWritten
		written = d.Stamp()
		d.require(!written.IsZero())
		d.require(of == cache.Put || of == cache.Remove)
	} else {
		d.require(life != 0)
	}
	d.require(life == 0 || of == cache.Put)
	return life, written
}

func (d *decoder) tags() (joined string) {
	joined = d.TextUpTo(cache.MaxTagsBytes)
	d.require(joined != "" && cache.CheckTags(joined) == nil)
	return joined
}

func (d *decoder) millis() time.Duration {
	ms := d.Varint()
	switch {
	case ms < 0:
		return -1
	case ms > maxMillis/4: // clamp to 250 years, since time.Duration overflows at 292
		return maxMillis / 4 * time.Millisecond
	}
	return time.Duration(ms) * time.Millisecond
}

// IsMark reports whether c is a mark, a control record of package replication. A mark is encoded as
// a removal with a zero stamp, and changes no region.
func IsMark(c *cache.Change) bool { return c.Op == cache.Remove && c.Element.Stamp.IsZero() }

// TimeOf returns the stamp time of the last change to e's value or TTL.
func TimeOf(e *cache.Element) uint64 {
	if e.Attr == nil {
		return e.Stamp.Time
	}
	return max(e.Stamp.Time, e.Attr.LifeFrom)
}

// NoOwner is the owner to use for a log whose records all include their writer. Such records are
// portable: they mean the same in any other log or file.
const NoOwner = ^cache.NodeID(0)

// IsPortable reports whether a record includes its writer, as all records encoded with NoOwner do.
func IsPortable(record string) bool {
	_, width := binary.Uvarint(borrow.Bytes(record))
	return record[width+1]&flagForeign != 0
}

// AppendOrCopy appends the record for c to b. If head is not empty, it must be the result of
// AppendHead for c with NoOwner, and is copied instead of encoding c again.
func AppendOrCopy(b []byte, c *cache.Change, head string, region uint64, owner cache.NodeID) []byte {
	if head == "" {
		return Append(b, c, region, owner)
	}
	return append(CopyHead(b, head, region), c.Element.Value.Bytes...)
}

// CopyHead appends head, a record without its value, to b, and replaces its region number with
// region. The record must include its writer (see NoOwner).
func CopyHead(b []byte, head string, region uint64) []byte {
	bytes := borrow.Bytes(head)
	length, width := binary.Uvarint(bytes)
	_, at := scanStamps(bytes[width:])
	_, old := binary.Uvarint(bytes[width+at:])
	b = binary.AppendUvarint(b, length-uint64(old)+uint64(uvarintLen(region)))
	b = binary.AppendUvarint(append(b, head[width:width+at]...), region)
	return append(b, head[width+at+old:]...)
}
