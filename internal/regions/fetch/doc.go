// SPDX-License-Identifier: Apache-2.0

// Package fetch is what reads send over a mesh: a miss asks the peers for the element, and a hit is
// reported to them, so that it is not idle there.
//
// # Get
//
// A get goes to all linked peers that receive, at once. Each answers from its memory, also
// when it has nothing, so a miss everywhere costs one round trip. In a replicated region the
// answer is the version shared with the other members, which may be a removal, not one that
// exists only on the answering node.
//
// # Touches
//
// A read is not a change: it has no number, is not in the log and is not acknowledged. In a
// replicated region, for an element with a maximum idle time (MaxIdle), the first read in each
// eighth of that time, counted from the write, is reported to the peers that hold the region.
// Reports are collected for 100 ms. They give the age of the read, so clocks need not agree. A
// peer keeps the later of two access times, and ignores a touch of an element that it does not
// have or has only as a tombstone. When there are many touches or the connection is slow, they
// are dropped instead of queued: the next eighth brings another.
//
// While a member reports that half of its memory for data is used, the reads of all elements with
// a lifetime are reported in the same way, once in ten seconds.
package fetch
