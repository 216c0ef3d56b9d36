// SPDX-License-Identifier: Apache-2.0

// Package rdb reads and writes the snapshot files of Redis and Valkey, and the payloads of DUMP and
// RESTORE. It knows no region and no connection: a key is an Entry.
//
// # Format
//
//	file      "REDIS" and four digits, or "VALKEY" and three; records; 0xFF; CRC-64 of all before it
//	record    an opcode with its operands, or the type of a value, its key and the value
//	payload   the type of a value, the value, the version (2 bytes), CRC-64
//
// A value has a plain encoding, which is a count and so many strings, and compact ones, which are one
// string each: ziplist, zipmap, listpack and intset (packed.go). A stream is listpacks with their
// first IDs, and then its groups (stream.go). A string may be an integer, or compressed by LZF.
//
// Redis and Valkey share the versions up to 11. From there on they give the same type numbers
// different meanings, so the version decides: Redis goes on with 12, and Valkey with 80.
//
// Every encoding of a core type is read. The plain ones are written, since every server loads them
// and converts them by its own settings.
//
// # Damaged input
//
// No count is trusted: memory grows as members arrive, up to the size of a part (parts.go). A Reader
// learns of a wrong checksum only at the end, so a caller that must change nothing reads twice.
//
// The best-kept library, github.com/hdt3213/rdb, does not serve: at commit 760026e it reads Redis's versions up to 12,
// where Redis 8.8 writes 14, and it does not verify a file's checksum.
package rdb
