// SPDX-License-Identifier: Apache-2.0

// Package converge compares two replicas of a region and finds what each lacks.
//
// A replica maintains a Digest: its keys are distributed over 4096 buckets, each of which has the
// sum of a 128-bit hash of (key, stamp) over its elements, and a Sketch of all of them. Adding or
// removing an element costs a few additions, so the digest is updated on every write. Two
// replicas whose sums are equal hold the same elements with the same stamps, including tombstones
// and range tombstones.
//
// A sync of two replicas has these steps, each a pure function here and a frame of the mesh
// protocol there:
//
//  1. The sums of all buckets are compared. Equal: done.
//  2. One side subtracts the other's sketch from its own and decodes the difference (Decode):
//     hashes of the elements that only one side has. If there are too many a larger sketch is
//     used, if necessary of a part of the region.
//  3. Each side looks up the elements of its own hashes, in one pass (Find). One sends their keys
//     and stamps, and the other decides which of two versions is newer (Settle).
//  4. Elements are sent and merged by their stamps, like any other change.
//
// The amount of data is proportional to the number of elements that differ, not to the region. A
// sketch has only 40 bits of a hash, so two elements may be confused, but not permanently: the
// sums decide what is equal, and a sketch that contradicts them is computed again with a salt. As
// the merge is idempotent and commutative, concurrent writes do no harm.
package converge
