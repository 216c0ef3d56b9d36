// SPDX-License-Identifier: Apache-2.0

// Package fetch implements the mesh messages caused by reads. On a miss, a node asks its peers for
// the element. On a hit, it reports the access to them, so that the element does not expire as idle
// there.
//
// # Get
//
// A get is sent in parallel to all linked peers that receive changes. Each peer answers from its
// memory, even if it has nothing, so a miss on all nodes costs one round trip. In a replicated
// region, a peer answers with the version that it shares with the other members, which may be a
// removal, and never with a value that is local to it.
//
// # Touches
//
// A touch reports a read to the peers that replicate the region. It is not a change: it has no
// sequence number, is not logged and is not acknowledged. For an element with an idle timeout
// (MaxIdle), time since the write is divided into intervals of one eighth of that timeout, and the
// first read in each interval is reported.
//
// Touches are batched for 100 ms. They carry the age of the read, so clocks need not agree. A peer
// keeps the later of the two access times, and ignores touches for keys that it lacks or has only
// as tombstones. Under high load or on a slow link, touches are dropped rather than queued; the
// next interval produces another.
//
// While any member reports that half of its data memory is in use, reads of all elements with a TTL
// are reported in the same way, once every ten seconds.
package fetch
