// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"encoding/binary"
	"fmt"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// BeginPatch starts a patch, the value of a put with the form FormPatch. Applying the patch first
// pads the string with zeros to length bytes.
func BeginPatch(b []byte, length int) []byte { return binary.AppendUvarint(b, uint64(length)) }

// AppendRun appends to the patch b a run, that is, an instruction to write text at offset.
func AppendRun(b []byte, offset int, text string) []byte {
	return valuecodec.AppendText(binary.AppendUvarint(b, uint64(offset)), text)
}

// AppendDifference appends to the patch b the writes that turn the string old into next. old must
// not be longer than next, and is treated as padded with zeros.
func AppendDifference(b []byte, old, next string) []byte {
	// Skip equal data 512 bytes at a time, and compare the rest 8 bytes at a time. Fewer than 8
	// equal bytes are not worth the overhead of a new offset and length.
	const coarse, fine = 512, 8
	equal := func(at, size int) bool {
		part := next[at:min(at+size, len(next))]
		was := old[min(at, len(old)):min(at+size, len(old))]
		return part[:len(was)] == was && strings.Count(part[len(was):], "\x00") == len(part)-len(was)
	}
	for at := 0; at < len(next); at += fine {
		for at%coarse == 0 && at < len(next) && equal(at, coarse) {
			at += coarse
		}
		from := at
		for at < len(next) && !equal(at, fine) {
			at += fine
		}
		if from < at {
			b = AppendRun(b, from, next[from:min(at, len(next))])
		}
	}
	return b
}

// PatchedLength validates a patch for a string of oldLength bytes, and returns the string's new
// length. It returns an error if the patch is malformed, would shorten the string, or would make it
// longer than limit.
func PatchedLength(patch string, oldLength, limit int) (int, error) {
	r := valuecodec.Reader{Rest: patch}
	length := r.Uvarint()
	valid := uint64(oldLength) <= length && length <= uint64(limit)
	for r.Rest != "" && valid {
		valid = r.Uvarint()+uint64(len(r.Text())) <= length
	}
	if !valid || r.Bad != "" {
		return 0, fmt.Errorf("%w: a patch that does not fit its string", ErrRecord)
	}
	return int(length), nil
}

// ApplyPatch applies a validated patch to b, which must already be padded to the length that
// PatchedLength returned.
func ApplyPatch(b []byte, patch string) {
	r := valuecodec.Reader{Rest: patch}
	r.Uvarint()
	for r.Rest != "" {
		offset := r.Uvarint()
		copy(b[offset:], r.Text())
	}
}

// RunsOf returns a patch's pairs of offset and text, without the leading length. It returns "" for
// an empty patch.
func RunsOf(patch string) string {
	_, width := binary.Uvarint(borrow.Bytes(patch))
	return patch[width:]
}

// LengthOf returns the length of the patched string. It does no validation, so the patch must have
// been built by this process.
func LengthOf(patch string) int {
	length, _ := binary.Uvarint(borrow.Bytes(patch))
	return int(length)
}
