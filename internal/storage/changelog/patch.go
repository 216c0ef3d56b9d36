// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"encoding/binary"
	"fmt"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// BeginPatch begins the bytes of FormPatch for a string that is padded with zeros to a length.
func BeginPatch(b []byte, length int) []byte { return binary.AppendUvarint(b, uint64(length)) }

// AppendRun adds new bytes at an offset to a patch.
func AppendRun(b []byte, offset int, text string) []byte {
	return valuecodec.AppendText(binary.AppendUvarint(b, uint64(offset)), text)
}

// AppendDifference adds the runs in which next differs from old, which is no longer.
func AppendDifference(b []byte, old, next string) []byte {
	const coarse, fine = 512, 8 // a shorter gap would not pay for another run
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

// PatchedLength checks a patch of a string of a length, and returns the new one, which is at most limit.
func PatchedLength(patch string, present, limit int) (int, error) {
	r := valuecodec.Reader{Rest: patch}
	length := r.Uvarint()
	valid := uint64(present) <= length && length <= uint64(limit)
	for r.Rest != "" && valid {
		valid = r.Uvarint()+uint64(len(r.Text())) <= length
	}
	if !valid || r.Bad != "" {
		return 0, fmt.Errorf("%w: a patch that does not fit its string", ErrRecord)
	}
	return int(length), nil
}

// ApplyPatch changes a string that has been padded to its PatchedLength.
func ApplyPatch(b []byte, patch string) {
	r := valuecodec.Reader{Rest: patch}
	r.Uvarint()
	for r.Rest != "" {
		offset := r.Uvarint()
		copy(b[offset:], r.Text())
	}
}

// RunsOf returns a patch without its beginning, or "" of "".
func RunsOf(patch string) string {
	_, width := binary.Uvarint(borrow.Bytes(patch))
	return patch[width:]
}

// LengthOf returns the length that a patch of this process gives its string.
func LengthOf(patch string) int {
	length, _ := binary.Uvarint(borrow.Bytes(patch))
	return int(length)
}
