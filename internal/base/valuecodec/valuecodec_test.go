// SPDX-License-Identifier: Apache-2.0

package valuecodec

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"

	"lateral/internal/base/cache"
)

// A field selects which method of the reader to call.
type field byte

const (
	fieldByte field = iota
	fieldUint64
	fieldStamp
	fieldUvarint
	fieldUvarint64
	fieldVarint
	fieldText
	fieldShortText
	fieldCount
)

const shortText = 3

// A value is the result of reading a field of any kind.
type value struct {
	number, second uint64
	text           string
}

func read[T string | []byte](r *ReaderOf[T], f field) value {
	switch f {
	case fieldByte:
		return value{number: uint64(r.Byte())}
	case fieldUint64:
		return value{number: r.Uint64()}
	case fieldStamp:
		s := r.Stamp()
		return value{number: s.Time, second: uint64(s.Node)}
	case fieldUvarint:
		return value{number: r.Uvarint()}
	case fieldUvarint64:
		return value{number: r.Uvarint64()}
	case fieldVarint:
		return value{number: uint64(r.Varint())}
	case fieldText:
		return value{text: string(r.Text())}
	}
	return value{text: string(r.TextUpTo(shortText))}
}

// expect reads a field with encoding/binary. The size is 0 if b does not begin with such a field.
func expect(b []byte, f field) (v value, size int) {
	n, width := binary.Uvarint(b)
	isNumber := width > 0
	isShortNumber := isNumber && width < binary.MaxVarintLen64
	isText := isNumber && n <= uint64(len(b)-width)
	switch {
	case f == fieldByte && len(b) >= 1:
		return value{number: uint64(b[0])}, 1
	case f == fieldUint64 && len(b) >= 8:
		return value{number: binary.BigEndian.Uint64(b)}, 8
	case f == fieldStamp && len(b) >= 16:
		return value{number: binary.BigEndian.Uint64(b), second: binary.BigEndian.Uint64(b[8:])}, 16
	case f == fieldUvarint && isShortNumber, f == fieldUvarint64 && isNumber:
		return value{number: n}, width
	case f == fieldVarint && isNumber:
		signed, _ := binary.Varint(b)
		return value{number: uint64(signed)}, width
	case f == fieldText && isText && isShortNumber, f == fieldShortText && isText && n <= shortText:
		return value{text: string(b[width:][:n])}, width + int(n)
	}
	return value{}, 0
}

func compare[T string | []byte](t *testing.T, fields, input []byte) {
	r := ReaderOf[T]{Rest: T(input)}
	failed := false
	for i := range fields {
		f := field(fields[i]) % fieldCount
		want, size := expect(input, f)
		input = input[size:]
		if size == 0 {
			failed, input = true, nil
		}
		before := r.Bad
		got := read(&r, f)
		if got != want || string(r.Rest) != string(input) || (r.Bad != "") != failed {
			t.Fatalf("field %d, of kind %d: got %+v and %+v; want %+v, rest %q, failed %t", i, f, got, r, want, input, failed)
		}
		if before != "" && r.Bad != before {
			t.Fatalf("the failure %q was replaced by %q", before, r.Bad)
		}
	}
}

// FuzzReader reads any sequence of fields from strings and bytes, and compares with encoding/binary.
func FuzzReader(f *testing.F) {
	padding := bytes.Repeat([]byte{0x80}, 9)
	inputs := [][]byte{
		nil, {0}, {0x80}, {0x80, 0}, AppendText(nil, "abc"), AppendText(nil, "abcd"), AppendText(nil, "abc")[:3],
		AppendStamp(nil, cache.Stamp{Time: 1 << 60, Node: 7}), make([]byte, 7), bytes.Repeat([]byte{1}, StampSize-1),
		binary.AppendUvarint(nil, math.MaxInt64), binary.AppendUvarint(nil, math.MaxUint64), binary.AppendVarint(nil, -300),
		padding, append(padding[:9:9], 0), append(padding[:9:9], 2), append(padding[:9:9], 0x80, 0),
	}
	for _, input := range inputs {
		for first := range fieldCount {
			f.Add([]byte{byte(first), byte(fieldByte)}, input)
		}
	}
	f.Fuzz(func(t *testing.T, fields, input []byte) {
		compare[string](t, fields, input)
		compare[[]byte](t, fields, input)
	})
}

func TestReaderDoesNotAllocate(t *testing.T) {
	input := string(bytes.Repeat([]byte{2}, 64))
	allocations := testing.AllocsPerRun(10, func() {
		r := Reader{Rest: input}
		for f := range fieldCount {
			read(&r, f)
		}
		if r.Bad != "" {
			t.Errorf("reading valid input failed: %s", r.Bad)
		}
	})
	if allocations != 0 {
		t.Errorf("the reader made %v allocations, want 0", allocations)
	}
}
