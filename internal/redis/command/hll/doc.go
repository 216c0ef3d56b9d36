// SPDX-License-Identifier: Apache-2.0

// Package hll reads and writes HyperLogLog sketches in Redis's encoding, so that a sketch can be
// copied between Redis and Lateral as a string, and gives the same estimate in both.
//
// A sketch has 16,384 registers of 6 bits. The lowest 14 bits of an element's hash (MurmurHash64A)
// select a register. The element's rank is the position of the lowest 1 in the other 50 bits, and
// each register stores the highest rank of its elements. The encoding is:
//
//	header   "HYLL", the encoding (0 dense, 1 sparse), three zeros, and a cached estimate
//	         of 8 bytes, little-endian, which is stale if its highest bit is set
//	dense    the registers in sequence, starting at the lowest bit of each byte
//	sparse   runs of registers with equal values; lengths and values are stored minus 1:
//	           00nnnnnn             up to 64 zeros
//	           01nnnnnn nnnnnnnn    up to 16,384 zeros
//	           1vvvvvnn             up to 4 registers with a value of up to 32
//
// A new sketch is sparse. It becomes dense when it exceeds 3,000 bytes, or when a register exceeds 32.
//
// The estimator is the improved one of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
// sketches" (arXiv:1702.01284). Its standard error is 0.81 %.
package hll
