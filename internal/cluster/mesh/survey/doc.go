// SPDX-License-Identifier: Apache-2.0

// Package survey inspects the members of a mesh for diagnostic commands. It checks whether their
// replicas are equal (Verify), what each holds for a key (Explain), and which members can reach
// each other (Survey), and it fetches their history. It changes no data. An Exchange puts an import's
// questions to all members.
//
// # Requests
//
// A request travels in a look frame, and its response in a saw frame. These are the kinds of
// request:
//
//   - sum compares the digest of a range of buckets. If it differs, the response includes a sketch,
//     from which the differing digest entries (words) can be decoded.
//   - find returns the keys for words that were decoded from a sketch.
//   - keys returns what the peer knows about each given key.
//   - settle is answered once all of the peer's linked peers have acknowledged its earlier writes,
//     or with an error after settleTimeout.
//   - survey makes the peer send to its discovery group, listen and dial for a moment. If the
//     request specifies another member, the peer forwards it.
//   - history carries a request and a response of package history.
//
// At most maxPending requests per link are processed at once; further requests are refused.
package survey
