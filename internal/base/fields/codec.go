// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"encoding/binary"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

const (
	version = 1

	kindValue = 1
	kindStamp = 2
)

// Value encodes the hash. Fields that were written since the hash was decoded take the stamp of the
// element in which the value is stored.
func (h *Hash) Value() cache.Value {
	h.prune()
	return h.value()
}

func (h *Hash) prune() {
	newest := h.floor
	for i := range h.fields {
		if s := h.fields[i].stamp; newest.Before(s) {
			newest = s
		}
	}
	h.compact(newest)
}

func (h *Hash) value() cache.Value {
	size := 64
	for i := range h.fields {
		size += len(h.fields[i].name) + len(h.fields[i].value) + valuecodec.StampSize + 8
	}
	return cache.Value{Bytes: string(h.append(make([]byte, 0, size))), Form: cache.FormHash}
}

func (h *Hash) append(b []byte) []byte {
	b = append(b, version)
	b = binary.AppendUvarint(b, uint64(h.live))
	b = valuecodec.AppendStamp(b, h.floor)
	b = binary.AppendUvarint(b, uint64(len(h.fields)))
	for i := range h.fields {
		f := &h.fields[i]
		b = valuecodec.AppendText(b, f.name)
		kind := byte(0)
		if !f.gone {
			kind |= kindValue
		}
		if !f.stamp.IsZero() {
			kind |= kindStamp
		}
		b = append(b, kind)
		if kind&kindStamp != 0 {
			b = valuecodec.AppendStamp(b, f.stamp)
		}
		if kind&kindValue != 0 {
			b = valuecodec.AppendText(b, f.value)
		}
	}
	return b
}

// Decode parses an encoded hash. stamp is the stamp of the element that holds it. The names and
// values in the result are substrings of value. Errors wrap ErrHash.
func Decode(value string, stamp cache.Stamp) (Hash, error) {
	s := hashReader{valuecodec.Reader{Rest: value}}
	h, n := s.head()
	if s.Bad != "" {
		return Hash{}, s.err()
	}
	// A field takes at least two bytes, so do not allocate for more fields than the input can hold.
	h.fields = slices.Grow(h.fields, min(n, len(s.Rest)/2))
	live := 0
	for range n {
		f := s.field(stamp)
		if s.Bad != "" {
			return Hash{}, s.err()
		}
		if k := len(h.fields); k > 0 && h.fields[k-1].name >= f.name {
			return Hash{}, fmt.Errorf("%w: field %.40q out of order", ErrHash, f.name)
		}
		if !f.gone {
			live++
		}
		h.fields = append(h.fields, f)
	}
	if s.Rest != "" || live != h.live {
		return Hash{}, fmt.Errorf("%w: %d fields with a value, %d declared, %d bytes behind them", ErrHash, live, h.live, len(s.Rest))
	}
	return h, nil
}

// Lookup finds one field in the bytes of a hash, without decoding the rest.
func Lookup(value, name string) (v string, ok bool) {
	s := hashReader{valuecodec.Reader{Rest: value}}
	_, n := s.head()
	for range n {
		f := s.field(cache.Stamp{})
		switch {
		case s.Bad != "" || f.name > name:
			return "", false
		case f.name == name:
			return f.value, !f.gone
		}
	}
	return "", false
}

// Stamps calls yield with the name and stamp of each field that has a value, until yield returns
// false. value is an encoded hash, and stamp is the stamp of its element. Stamps stops at the first
// invalid field.
func Stamps(value string, stamp cache.Stamp, yield func(name string, s cache.Stamp) bool) {
	s := hashReader{valuecodec.Reader{Rest: value}}
	_, n := s.head()
	for range n {
		f := s.field(stamp)
		if s.Bad != "" || (!f.gone && !yield(f.name, f.stamp)) {
			return
		}
	}
}

// Count returns the number of fields with a value in an encoded hash, without decoding the fields.
func Count(value string) int {
	s := hashReader{valuecodec.Reader{Rest: value}}
	h, _ := s.head()
	return h.live
}

// A hashReader reads the parts of an encoded hash.
type hashReader struct{ valuecodec.Reader }

func (s *hashReader) err() error { return fmt.Errorf("%w: %s", ErrHash, s.Bad) }

// head reads everything before the fields. n is the number of fields that follow, including removed
// ones.
func (s *hashReader) head() (h Hash, n int) {
	if s.Byte() != version {
		s.Fail("an unknown version of the form")
	}
	live := s.Uvarint()
	h.floor = s.Stamp()
	count := s.Uvarint()
	if count > MaxFields || live > count {
		s.Fail("more fields than a hash may have")
		return h, 0
	}
	h.live = int(live)
	return h, int(count)
}

func (s *hashReader) field(own cache.Stamp) (f field) {
	f.name = s.Text()
	kind := s.Byte()
	if kind&^(kindValue|kindStamp) != 0 {
		s.Fail("an unknown kind of field")
	}
	f.stamp = own
	if kind&kindStamp != 0 {
		f.stamp = s.Stamp()
	}
	if f.gone = kind&kindValue == 0; !f.gone {
		f.value = s.Text()
	}
	return f
}
