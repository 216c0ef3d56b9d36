// SPDX-License-Identifier: Apache-2.0

// Package rdb reads and writes the snapshot (RDB) files of Redis and Valkey, and the payloads of
// DUMP and RESTORE. It is independent of regions and connections, and represents each key as an
// Entry.
//
// To read the package, start with:
//
//   - value.go: Entry and Value, the decoded form of a key
//   - reader.go: the records of a file, and payloads
//   - decode.go: the encodings of each value type
//   - parts.go: how large values are read in bounded memory
//   - writer.go: how files and payloads are written
//
// # Format
//
//	file      "REDIS" and four digits, or "VALKEY" and three; records; 0xFF; CRC-64 of all preceding bytes
//	record    an opcode with its operands, or a value's type, its key and the value
//	payload   a value's type, the value, the version (2 bytes), CRC-64
//
// A collection has a plain encoding, which is a count followed by that many members. It also has
// compact encodings that pack all members into one string: ziplist, zipmap, listpack and intset
// (packed.go). A stream is a sequence of listpacks with their first IDs, followed by its consumer
// groups (stream.go). A string may be stored as an integer, or compressed with LZF.
//
// Redis and Valkey share the format up to version 11. After that, Redis continues with version 12
// and Valkey with 80, and they give different meanings to the same type numbers.
//
// This package reads every encoding of the core types. It writes only the plain encodings, which
// every server loads and converts according to its own settings.
//
// # Damaged input
//
// Counts in the input are not trusted. Memory grows as members arrive, up to the size of a part
// (parts.go). A Reader detects a wrong checksum only at the end of the file, so a caller that must
// not act on damaged data has to read the file twice.
//
// The best-maintained Go library, github.com/hdt3213/rdb, is not sufficient. At commit 760026e it
// reads Redis's versions only up to 12, whereas Redis 8.8 writes 14, and it does not verify
// checksums.
package rdb
