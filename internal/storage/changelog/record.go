// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// The limits of a record.
const (
	// MaxRecord is the maximum length: the largest value and key, all tags, and their framing.
	MaxRecord = cache.MaxValue + cache.MaxKey + cache.MaxTagsBytes + 128

	maxMillis = 1000 * 365 * 24 * 3600 * 1000 // the longest duration in a record: 1000 years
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

// Bits of the operation byte. Zero stamps are not written.
const (
	opReplaced    = 1 << 7 // the stamp of the version that a put replaced follows the put's own stamp
	opReplacedOwn = 1 << 6 // the same without the writer, which is that of the put
	opTags        = 1 << 5 // it has tags, or is the tombstone that the removal of a tag left
	opLife        = 1 << 4 // the lifetime was set after the value was put, or the element has Attributes.Written
	opMask        = opLife - 1
)

// lifeWritten is set in the time that follows opLife, far above any valid time, if
// Attributes.Written comes next.
const lifeWritten = 1 << 63

// ErrRecord is wrapped by every error of Decode.
var ErrRecord = errors.New("bad record")

// recordOverhead is the maximum length of a record without key, value and tags.
const recordOverhead = binary.MaxVarintLen32 + 2 + 8 + 8 + 8 + 8 + 8 + 8 + 8 + binary.MaxVarintLen64 + 1 + 8 + 4*binary.MaxVarintLen64 + binary.MaxVarintLen32 + binary.MaxVarintLen16

// Append appends a change to b as a record. The region is given by its number; owner is the
// writer whose id is omitted from stamps.
func Append(b []byte, c *cache.Change, region uint64, owner cache.NodeID) []byte {
	return append(AppendHead(b, c, region, owner), c.Element.Value.Bytes...)
}

// AppendHead appends a record without its value, which is its end.
func AppendHead(b []byte, c *cache.Change, region uint64, owner cache.NodeID) []byte {
	e := &c.Element
	flags, tags := flagsOf(c, owner), tagsOf(c)
	// The length comes first and is not known yet: leave the room that it likely needs, and move
	// the rest afterwards if that was wrong.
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

// tagsOf returns the tags of an element that is put, or of one that was removed by a tag.
func tagsOf(c *cache.Change) string {
	if (c.Op == cache.Put || c.Op == cache.Remove) && c.Element.Attr != nil {
		return c.Element.Attr.Tags
	}
	return ""
}

// ttlStartOf returns the time at which the element's lifetime was set, 0 if it was set with the
// value; with the bit lifeWritten if Attributes.Written follows.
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

// Decode decodes the first record of s. Key and value are parts of s, and keep it in memory
// until they are copied. attr is reused for records with equal attributes.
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

// DecodeHead is Decode for a result of AppendHead. It returns the length of the value that the change lacks.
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

// Convert returns records as convert changes them, for readers of earlier versions. If none has
// a separate lifetime, Attributes.Written or a form, they are returned unchanged.
func Convert(records []byte, owner cache.NodeID, convert func(c *cache.Change, region uint64)) []byte {
	if allPlain(records) {
		return records
	}
	out := make([]byte, 0, len(records))
	for rest := string(records); rest != ""; {
		c, region, more, err := Decode(rest, owner, nil)
		if err != nil { // not written by this log
			return records
		}
		rest = more
		convert(&c, region)
		out = Append(out, &c, region, owner)
	}
	return out
}

func allPlain(records []byte) bool {
	for len(records) > 0 {
		n, w := binary.Uvarint(records)
		if records[w]&opLife != 0 || records[w+1]&flagForm != 0 {
			return false
		}
		records = records[w+int(n):]
	}
	return true
}

// A decoder reads the fields of a record.
type decoder struct{ valuecodec.Reader }

// require fails the record unless its fields agree with each other.
func (d *decoder) require(valid bool) {
	if !valid {
		d.Fail("an invalid field")
	}
}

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
		e.Attr = new(a)                     // a copy, so that a is not allocated for every record
		e.Attr.Tags = strings.Clone(a.Tags) // attributes are kept longer than the record
	}
	return c, region
}

// life reads the fields that opLife announces.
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
	case ms > maxMillis/4: // the limit of time.Duration
		return maxMillis / 4 * time.Millisecond
	}
	return time.Duration(ms) * time.Millisecond
}

// IsMark reports whether a change is a mark of package replication: a removal without a version, which
// changes no region.
func IsMark(c *cache.Change) bool { return c.Op == cache.Remove && c.Element.Stamp.IsZero() }

// TimeOf returns when an element was last written, or got its lifetime.
func TimeOf(e *cache.Element) uint64 {
	if e.Attr == nil {
		return e.Stamp.Time
	}
	return max(e.Stamp.Time, e.Attr.LifeFrom)
}

// NoOwner is the owner of a log that leaves no writer out. Its records mean the same in any other log or file.
const NoOwner = ^cache.NodeID(0)

// IsPortable reports whether a record names its writer, as all those with NoOwner do.
func IsPortable(record string) bool {
	_, width := binary.Uvarint(borrow.Bytes(record))
	return record[width+1]&flagForeign != 0
}

// AppendOrCopy is Append for a change whose head may have been encoded, in portable form.
func AppendOrCopy(b []byte, c *cache.Change, head string, region uint64, owner cache.NodeID) []byte {
	if head == "" {
		return Append(b, c, region, owner)
	}
	return append(CopyHead(b, head, region), c.Element.Value.Bytes...)
}

// CopyHead appends a portable head, of which only the number of the region changes.
func CopyHead(b []byte, head string, region uint64) []byte {
	bytes := borrow.Bytes(head)
	length, width := binary.Uvarint(bytes)
	_, at := scanStamps(bytes[width:])
	_, old := binary.Uvarint(bytes[width+at:])
	b = binary.AppendUvarint(b, length-uint64(old)+uint64(uvarintLen(region)))
	b = binary.AppendUvarint(append(b, head[width:width+at]...), region)
	return append(b, head[width+at+old:]...)
}
