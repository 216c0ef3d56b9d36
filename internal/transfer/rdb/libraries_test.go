// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"encoding/binary"
	"slices"
	"testing"
)

// FuzzLibraryPayload checks that accepted FUNCTION DUMP payloads survive a round trip. It appends a valid
// version and checksum, which the fuzzer would not find by itself.
func FuzzLibraryPayload(f *testing.F) {
	valid := LibraryPayload([]string{"#!lua name=a\n", ""})
	f.Add(valid[:len(valid)-trailerSize])
	f.Add([]byte{opFunction, 0xc3, 2, 1, 0, 'x'})
	f.Fuzz(func(t *testing.T, records []byte) {
		payload := binary.LittleEndian.AppendUint16(slices.Clone(records), uint16(Redis74))
		sources, err := DecodeLibraryPayload(binary.LittleEndian.AppendUint64(payload, updateSum(0, payload)))
		if err != nil {
			return
		}
		if again, err := DecodeLibraryPayload(LibraryPayload(sources)); err != nil || !slices.Equal(again, sources) {
			t.Errorf("after encoding again: %q, %v; want %q", again, err, sources)
		}
	})
}
