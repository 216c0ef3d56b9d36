// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"strconv"

	"lateral/internal/base/borrow"
)

// An encoder encodes values in one RDB version.
type encoder struct {
	to      io.Writer // nil to accumulate all output in b
	b       []byte
	sum     uint64 // checksum of the bytes already flushed
	flushed int    // number of bytes already flushed
	version Version
	err     error // the first error from to
}

// spill flushes the buffer if it is full.
func (o *encoder) spill() {
	if o.to != nil && len(o.b) >= bufferSize {
		o.flush()
	}
}

func (o *encoder) flush() {
	o.flushed += len(o.b)
	if o.to != io.Discard {
		o.sum = updateSum(o.sum, o.b)
	}
	if o.err == nil {
		_, o.err = o.to.Write(o.b)
	}
	o.b = o.b[:0]
}

func (o *encoder) little(n uint64) { o.b = binary.LittleEndian.AppendUint64(o.b, n) }
func (o *encoder) count(n int)     { o.length(uint64(n)) }

func (o *encoder) length(n uint64) {
	switch {
	case n < 1<<6:
		o.b = append(o.b, byte(n))
	case n < 1<<14:
		o.b = append(o.b, length14|byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		o.b = binary.BigEndian.AppendUint32(append(o.b, length32), uint32(n))
	default:
		o.b = binary.BigEndian.AppendUint64(append(o.b, length64), n)
	}
}

func (o *encoder) text(s string) {
	o.count(len(s))
	o.bytes(s)
}

func (o *encoder) bytes(s string) {
	for o.to != nil && len(s) > bufferSize {
		o.b = append(o.b, s[:bufferSize]...)
		s = s[bufferSize:]
		o.flush()
	}
	o.b = borrow.Append(o.b, s)
	o.spill()
}

// typeOf returns the RDB type number with which v is written in the given version.
func typeOf(v *Value, version Version) (byte, error) {
	switch {
	case v.Kind == Stream && version >= Valkey8:
		return typeStreamActive, nil
	case v.Kind == Stream && version >= Redis7:
		return typeStreamCounted, nil
	case v.Kind != Hash || !v.HasFieldTTLs():
		return plainTypes[v.Kind], nil
	case !version.HoldsFieldTTLs():
		return 0, ErrFieldTTLs
	case version.ofValkey():
		return typeValkeyHashTimes, nil
	}
	return typeHashTimes, nil
}

var plainTypes = [...]byte{String: typeString, List: typeList, Set: typeSet, SortedSet: typeSorted, Hash: typeHash, Stream: typeStream}

func (o *encoder) value(v *Value, encoding byte) {
	if v.Kind == Stream {
		o.stream(v)
		return
	}
	var earliest int64
	if encoding == typeHashTimes {
		earliest = earliestOf(v)
		o.little(uint64(earliest))
	}
	o.count(v.Len())
	for part := range v.Each {
		switch v.Kind {
		case String:
			o.bytes(part.Text)
		case Hash:
			o.fields(part.Members, encoding, earliest)
		default:
			o.members(part)
		}
		if o.err != nil {
			break
		}
	}
}

func (o *encoder) members(v *Value) {
	for i := range v.Members {
		o.text(v.Members[i].Name)
		if v.Kind == SortedSet {
			o.little(math.Float64bits(v.Members[i].Score))
		}
	}
}

func earliestOf(hash *Value) int64 {
	earliest := int64(math.MaxInt64)
	for part := range hash.Each {
		for i := range part.Members {
			if at := part.Members[i].Expires; at != 0 {
				earliest = min(earliest, at)
			}
		}
	}
	return earliest
}

func (o *encoder) fields(fields []Member, encoding byte, earliest int64) {
	for _, f := range fields {
		afterEarliest, at := int64(0), int64(noValkeyTime)
		if f.Expires != 0 {
			afterEarliest, at = f.Expires-earliest+1, f.Expires
		}
		if encoding == typeHashTimes {
			o.length(uint64(afterEarliest))
		}
		o.text(f.Name)
		o.text(f.Value)
		if encoding == typeValkeyHashTimes {
			o.little(uint64(at))
		}
	}
}

// Payload encodes a value in the format of DUMP. The only possible error is ErrFieldTTLs.
func Payload(v *Value, version Version) ([]byte, error) {
	return AppendPayload(make([]byte, 0, 64+len(v.Text)), v, version)
}

// AppendPayload appends the DUMP encoding of a value to b. The only possible error is ErrFieldTTLs.
func AppendPayload(b []byte, v *Value, version Version) ([]byte, error) {
	encoding, err := typeOf(v, version)
	if err != nil {
		return nil, err
	}
	o := encoder{b: append(b, encoding), version: version}
	o.value(v, encoding)
	o.b = binary.LittleEndian.AppendUint16(o.b, uint16(version))
	o.little(updateSum(0, o.b[len(b):]))
	return o.b, nil
}

// PayloadSize returns the length of the value's Payload, without building it in memory. The version
// must be able to hold the value.
func PayloadSize(v *Value, version Version) int {
	encoding, _ := typeOf(v, version)
	o := encoder{to: io.Discard, version: version}
	o.value(v, encoding)
	return 1 + o.flushed + len(o.b) + trailerSize
}

// A Writer writes an RDB file. Its output is deterministic.
type Writer struct {
	out      encoder
	database int // -1 before the first entry
}

// NewWriter starts an RDB file. created is the creation time in Unix milliseconds.
func NewWriter(to io.Writer, version Version, created int64) *Writer {
	w := &Writer{out: encoder{to: to, version: version}, database: -1}
	if version.ofValkey() {
		w.out.b = fmt.Appendf(nil, "VALKEY%03d", version)
	} else {
		w.out.b = fmt.Appendf(nil, "REDIS%04d", version)
	}
	w.Aux("ctime", strconv.FormatInt(created/1000, 10))
	return w
}

// Aux writes an auxiliary field. Servers ignore fields that they do not know.
func (w *Writer) Aux(name, value string) {
	w.out.b = append(w.out.b, opAux)
	w.out.text(name)
	w.out.text(value)
}

// Write writes a key. If it fails with ErrFieldTTLs, nothing has been written and the Writer
// remains usable.
func (w *Writer) Write(e *Entry) error {
	o := &w.out
	encoding, err := typeOf(&e.Value, o.version)
	if err != nil {
		return fmt.Errorf("key %.100q of database %d: %w", e.Key, e.Database, err)
	}
	if e.Database != w.database {
		w.database = e.Database
		o.b = append(o.b, opSelect)
		o.count(e.Database)
	}
	if e.Expires != 0 {
		o.b = append(o.b, opExpiresMs)
		o.little(uint64(e.Expires))
	}
	o.b = append(o.b, encoding)
	o.text(e.Key)
	o.value(&e.Value, encoding)
	return o.err
}

// Close writes the end marker and checksum, and flushes. It does not close the underlying writer.
func (w *Writer) Close() error {
	o := &w.out
	o.b = append(o.b, opEnd)
	o.little(updateSum(o.sum, o.b))
	o.flush()
	return o.err
}
