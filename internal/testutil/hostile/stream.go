// SPDX-License-Identifier: Apache-2.0

// Package hostile builds malformed and malicious Java object streams, for testing and benchmarking
// Lateral's readers of that format. The streams are only bytes: neither this package nor the
// readers ever instantiate a Java class.
package hostile

import (
	"bytes"
	"encoding/binary"
)

// These are the constants from java.io.ObjectStreamConstants that the streams use.
const (
	tcNull, tcReference, tcClassDesc, tcObject, tcString, tcArray = 0x70, 0x71, 0x72, 0x73, 0x74, 0x75
	tcBlockData, tcEndBlockData, tcReset, tcBlockDataLong         = 0x77, 0x78, 0x79, 0x7a
	tcLongString, tcProxyClassDesc                                = 0x7c, 0x7d

	header      = "\xac\xed\x00\x05"
	firstHandle = 0x7e0000

	plain  = 2 // SC_SERIALIZABLE
	writes = 3 // SC_SERIALIZABLE | SC_WRITE_METHOD
)

// A Stream builds a Java object stream. Each method appends one part and returns the Stream, so
// that calls can be chained.
type Stream struct{ bytes.Buffer }

// New returns a Stream that contains only the stream header.
func New() *Stream { s := &Stream{}; s.WriteString(header); return s }

// B appends bytes.
func (s *Stream) B(bs ...byte) *Stream { s.Write(bs); return s }

// I32 appends an int.
func (s *Stream) I32(n uint32) *Stream { return s.B(binary.BigEndian.AppendUint32(nil, n)...) }

// I64 appends a long.
func (s *Stream) I64(n uint64) *Stream { return s.B(binary.BigEndian.AppendUint64(nil, n)...) }

// UTF appends a two-byte length followed by text, which must be shorter than 64 KiB.
func (s *Stream) UTF(text string) *Stream {
	s.B(byte(len(text)>>8), byte(len(text)))
	s.WriteString(text)
	return s
}

// Text appends a string object.
func (s *Stream) Text(text string) *Stream { return s.B(tcString).UTF(text) }

// Ref appends a reference to the nth handle.
func (s *Stream) Ref(n uint32) *Stream { return s.B(tcReference).I32(firstHandle + n) }

// Class appends a class descriptor. The caller must append the superclass descriptor next. Each
// field is written as its type code followed by its name, such as "Isize". The type name of each
// object or array field uses up one handle.
func (s *Stream) Class(name string, flags byte, fields ...string) *Stream {
	s.B(tcClassDesc).UTF(name).I64(1).B(flags, byte(len(fields)>>8), byte(len(fields)))
	for _, f := range fields {
		s.B(f[0]).UTF(f[1:])
		if f[0] == 'L' || f[0] == '[' {
			s.Text("Ljava/lang/Object;")
		}
	}
	return s.B(tcEndBlockData)
}

// Object appends the start of an object of a new class with no superclass. The caller appends the
// field values.
func (s *Stream) Object(name string, flags byte, fields ...string) *Stream {
	return s.B(tcObject).Class(name, flags, fields...).B(tcNull)
}

// Array appends the start of an array of a new class, with a declared length of n. The caller
// appends the elements, if any.
func (s *Stream) Array(name string, n uint32) *Stream {
	return s.B(tcArray).Class(name, plain).B(tcNull).I32(n)
}
