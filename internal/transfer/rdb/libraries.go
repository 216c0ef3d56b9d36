// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"encoding/binary"
)

// A function library is stored as opFunction and its source. In a file, the libraries precede the
// keys. The payload of FUNCTION DUMP has the same records, and the trailer of any other payload.

// HoldsLibraries reports whether the version can store function libraries.
func (v Version) HoldsLibraries() bool { return v >= Redis7 }

// maxLibraryBytes bounds the memory for the libraries of one file or payload. It is more than a
// cluster accepts.
const maxLibraryBytes = 16 << 20

// Libraries returns the sources of the function libraries that have been read so far.
func (r *Reader) Libraries() []string { return r.libraries }

func (r *Reader) readLibrary() {
	source := r.in.text()
	r.libraries, r.libraryBytes = append(r.libraries, source), r.libraryBytes+len(source)+memberCost
	if r.libraryBytes > maxLibraryBytes {
		r.in.unsupported("more than %d MiB of function libraries", maxLibraryBytes>>20)
	}
}

// WriteLibraries writes function libraries. The version must be able to hold them.
func (w *Writer) WriteLibraries(sources []string) { w.out.libraries(sources) }

func (o *encoder) libraries(sources []string) {
	for _, source := range sources {
		o.b = append(o.b, opFunction)
		o.text(source)
	}
}

// LibraryPayload encodes function libraries in the format of FUNCTION DUMP, in the version that all
// servers with functions accept.
func LibraryPayload(sources []string) []byte {
	var o encoder
	o.libraries(sources)
	o.b = binary.LittleEndian.AppendUint16(o.b, uint16(Redis7))
	o.little(updateSum(0, o.b))
	return o.b
}

// DecodeLibraryPayload returns the sources in a payload of FUNCTION DUMP.
func DecodeLibraryPayload(payload []byte) (sources []string, err error) {
	var r Reader
	r.in, err = openPayload(payload, maxLibraryBytes)
	for in := &r.in; err == nil && in.at < len(in.buf); err = in.err {
		if op := in.byte(); op == opFunction || op == opFunctionOld {
			r.opcode(op)
		} else {
			in.damaged("given type is not a function")
		}
	}
	return r.libraries, err
}
