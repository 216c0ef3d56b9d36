// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func largeValues() []Value {
	const count = 9000
	all := []Value{{Text: strings.Repeat("0123456", PartSize/3)}, {Kind: List}, {Kind: Set}, {Kind: SortedSet}, {Kind: Hash}}
	s := &StreamValue{LastID: ID{count, 5}, Added: count, Groups: []Group{{Name: "g", Consumers: []Consumer{{Name: "c"}}}}}
	for i := range count {
		name, id := fmt.Sprintf("%040d", i), ID{uint64(i), 1}
		for kind, m := range []Member{{Name: name}, {Name: name}, {Name: name, Score: float64(i)}, {Name: name, Value: "v", Expires: int64(i / (count - 1))}} {
			all[kind+1].Members = append(all[kind+1].Members, m)
		}
		s.Entries = append(s.Entries, StreamEntry{id, []string{"f", name}})
		s.Groups[0].Pending = append(s.Groups[0].Pending, Pending{ID: id, Consumer: "c"})
	}
	return append(all, Value{Kind: Stream, Stream: s})
}

func TestLargeValuesGoInParts(t *testing.T) {
	for _, want := range largeValues() {
		payload, _ := Payload(&want, Redis74)
		opened, err := OpenPayload(payload, MaxWhole)
		if err != nil || opened.Parts == nil {
			t.Fatalf("kind %d is not in parts: %v", want.Kind, err)
		}
		again, _ := Payload(&opened, Redis74)
		got, err := DecodePayload(again, MaxWhole)
		if !reflect.DeepEqual(got, want) || PayloadSize(&opened, Redis74) != len(again) {
			t.Errorf("kind %d has changed: %v", want.Kind, err)
		}

		var file bytes.Buffer
		w := NewWriter(&file, Redis74, 0)
		w.Write(&Entry{Key: "k", Value: opened})
		w.Close()
		size := 0
		count := func(e *Entry) error {
			if e.Size(0) > PartSize || e.Later != (size > 0) || e.Length != len(want.Text) {
				t.Errorf("kind %d: a wrong part after %d bytes", want.Kind, size)
			}
			size += e.Size(0)
			payload, _ := Payload(&e.Value, Redis74)
			_, err := DecodePayload(payload, MaxWhole)
			return err
		}
		last, err := NewReader(&file).NextInParts(nil, count)
		err = errors.Join(err, count(&last))
		if err != nil || last.More || size != want.Size(0) {
			t.Errorf("kind %d: %d of %d bytes: %v", want.Kind, size, want.Size(0), err)
		}
	}
}

func TestLongCompressedStringGoesInParts(t *testing.T) {
	const runs = 30_000
	packed := strings.Repeat("\x06abcdefg\xe0\x05\x06", runs) // seven bytes, and fourteen that repeat them
	for extra := -1; extra <= 1; extra++ {
		o := encoder{b: []byte{typeString, lengthSpecial | specialLZF}}
		o.count(len(packed))
		o.count(21*runs + extra)
		v, err := OpenPayload(sealed(string(o.b)+packed, Redis6), MaxWhole)
		var got strings.Builder
		for part := range v.Each {
			got.WriteString(part.Text)
		}
		right := v.Parts != nil && got.String() == strings.Repeat("abcdefg", 3*runs)
		if right != (extra == 0) || errors.Is(err, ErrDamaged) == right {
			t.Errorf("a length that is off by %d: %d bytes, %v", extra, got.Len(), err)
		}
	}
}
