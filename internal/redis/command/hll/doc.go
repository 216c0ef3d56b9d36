// SPDX-License-Identifier: Apache-2.0

// Package hll reads and writes HyperLogLog sketches in Redis's encoding, so that a sketch can be copied
// between the two as a string and gives the same estimate in both.
//
// A sketch has 16,384 registers of 6 bits. The lowest 14 bits of an element's hash (MurmurHash64A) choose
// a register, which keeps the highest rank of its elements: the position of the lowest 1 in the other 50 bits.
//
//	header   "HYLL", the encoding (0 dense, 1 sparse), three zeros, and a cached estimate
//	         of 8 bytes, little-endian, which is stale if its highest bit is set
//	dense    the registers one after the other, from the lowest bit of each byte on
//	sparse   runs of registers with one value, in which each field is 1 less than it means:
//	           00nnnnnn             up to 64 zeros
//	           01nnnnnn nnnnnnnn    up to 16,384 zeros
//	           1vvvvvnn             up to 4 registers with a value of up to 32
//
// A new sketch is sparse, and becomes dense when it exceeds 3,000 bytes or needs a larger value.
//
// The estimator is the improved one of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
// sketches" (arXiv:1702.01284). Its standard error is 0.81 %.
package hll
