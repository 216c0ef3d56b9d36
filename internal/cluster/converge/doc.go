// SPDX-License-Identifier: Apache-2.0

// Package converge compares two replicas of a region and finds the elements that each one lacks. It
// also tracks which changes all nodes have received (Frontier, Coverage).
//
// Each replica maintains a Digest. Its keys are distributed over 4096 buckets, and each bucket
// holds the sum of a 128-bit hash of (key, stamp) over its elements. The digest also holds a Sketch
// of all elements. Adding or removing an element costs a few additions, so the digest is updated on
// every write. Two replicas with equal sums hold the same elements with the same stamps, including
// tombstones and range tombstones.
//
// A sync of two replicas takes the following steps. This package provides the computations, and the
// caller exchanges the data over the mesh.
//
//  1. The replicas compare the total of all buckets. If the totals are equal, the sync is done.
//  2. One side subtracts the other's sketch from its own and decodes the difference (Decode), which
//     yields the hashes of the elements that only one side has. If there are too many, it retries
//     with a larger sketch, if necessary for a part of the region at a time.
//  3. Each side looks up the elements for its own hashes in one pass (Find). One side sends their
//     keys and stamps, and the other decides which version is newer (Settle).
//  4. The elements are sent and merged by stamp, like any other change.
//
// The amount of data is proportional to the number of differing elements, not to the size of the
// region. A sketch uses only 40 bits of each hash, so two elements can collide. The sums still
// reveal the difference, and the sketch is then computed again with a salt. Concurrent writes do no
// harm, because the merge is idempotent and commutative.
package converge
