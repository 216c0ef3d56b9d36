// SPDX-License-Identifier: Apache-2.0

// Package javaser decodes Java object serialization streams into trees of Go values, and encodes
// such trees. It is independent of JCS. It recognizes a few JDK classes by name, but never
// instantiates, loads or runs a class that a stream mentions.
//
// To read the package, start with:
//
//   - value.go: the node types of a decoded tree
//   - decode.go: the Decoder
//   - encode.go: the Encoder
//   - plain.go and jdk.go: conversion between JDK types and ordinary Go values
//   - handles.go: how back references are resolved in bounded memory
//
// # The stream
//
// The format is defined in chapter 6 of the Java Object Serialization Specification. This package
// supports stream version 5 with protocol version 2, which every Java since 1.2 writes. Numbers are
// big-endian.
//
//	stream    = AC ED 00 05 { content }
//	content   = object | block
//	object    = 70                                                            null
//	          | 71 int32 handle                                               reference
//	          | 72 …, 7D …                                                    a class description (see desc)
//	          | 73 desc [H] { part }                                          object
//	          | 74 [H] uint16 n, n bytes | 7C [H] int64 n, n bytes            string, modified UTF-8
//	          | 75 desc [H] int32 n, n × element                              array
//	          | 76 desc [H]                                                   class object
//	          | 7E desc [H] string                                            enum constant
//	          | 7B object                                                     exception: the writer failed; aborts the enclosing value
//	          | 79                                                            reset; only between top-level contents
//	block     = 77 uint8 n, n bytes | 7A int32 n, n bytes
//	desc      = 70 | 71 int32 handle of a desc
//	          | 72 utf name, int64 UID [H] uint8 flags, uint16 n, n × field, { content } 78, desc of the superclass
//	          | 7D [H] int32 n, n × utf name, { content } 78, desc of the superclass      dynamic proxy
//	field     = one of B C D F I J S Z, utf name | one of [ L, utf name, string type
//	part      = values of the fields { content } 78 if flag 01 (writeObject)   for flag 02 (Serializable), topmost class first
//	          | { content } 78                                                for flags 04 and 08 (Externalizable), once
//	utf       = uint16 n, n bytes of modified UTF-8
//
// At each [H] the item being read is assigned the next handle, starting at 7E0000. A reference uses
// this handle to refer back to the item. Numbering restarts at a reset, and both before and after
// an exception. "string" means tag 74 or 7C, or a reference to a string. A class description must
// be complete before it can be used as a desc.
//
// Where the format allows a choice, the Encoder chooses as Java does, so decoding and encoding a
// stream gives the same bytes. This holds for all captures of real nodes in
// internal/cluster/jcs/testdata. Input that Java never writes is normalized: a short string or
// block in the long form, a non-standard encoding of a character, or a boolean other than 0 and 1.
// A value that was aborted by an exception is dropped.
//
// # An example
//
// new ArrayList(Arrays.asList("cat", 7, "cat")):
//
//	ac ed 00 05                                header
//	73                                         object
//	72 00 13 6a 61 76 61 2e 75 74 69 6c 2e     class "java.util.ArrayList"
//	41 72 72 61 79 4c 69 73 74
//	78 81 d2 1d 99 c7 61 9d                    its UID; handle 7e0000
//	03 00 01                                   Serializable with writeObject; 1 field
//	49 00 04 73 69 7a 65                       int "size"
//	78 70                                      no annotation, no superclass
//	00 00 00 03                                handle 7e0001: the list; size = 3
//	77 04 00 00 00 03                          written by writeObject: a block of 4 bytes, the capacity
//	74 00 03 63 61 74                          "cat", handle 7e0002
//	73                                         object
//	72 00 11 6a 61 76 61 2e 6c 61 6e 67 2e     class "java.lang.Integer"
//	49 6e 74 65 67 65 72
//	12 e2 a0 a4 f7 81 87 38                    its UID; handle 7e0003
//	02 00 01                                   Serializable; 1 field
//	49 00 05 76 61 6c 75 65                    int "value"
//	78                                         no annotation
//	72 00 10 6a 61 76 61 2e 6c 61 6e 67 2e     superclass "java.lang.Number", handle 7e0004
//	4e 75 6d 62 65 72
//	86 ac 95 1d 0b 94 e0 8b 02 00 00           its UID; Serializable; no fields
//	78 70                                      no annotation, no superclass
//	00 00 00 07                                handle 7e0005: the Integer; value = 7
//	71 00 7e 00 02                             the same "cat"
//	78                                         end of writeObject's data
//
// # Limits
//
// The Decoder checks its limits before it allocates. Limits sets the nesting depth, the memory per
// value, and the memory kept for later references. In addition, a class may have at most 64
// superclasses and 4,096 fields. Memory for a declared length is allocated as the data arrives.
//
// An Externalizable class that is written without block data (protocol version 1) is rejected,
// because only the class itself can find the end of its data. Input that Java never writes is also
// rejected, such as a primitive field after a reference field, or a class that is its own
// superclass. Limits.Deny rejects classes by name.
//
// If a stream is never reset, the Decoder forgets its oldest values, and their short strings last.
// A later value that refers to a forgotten one is skipped with ErrForgotten, and decoding can
// continue.
//
// Shared objects stay shared, so walking a decoded value as a tree can take exponential time. Code
// that walks untrusted values must limit its steps, as Plain, Hash and Tree do.
package javaser
