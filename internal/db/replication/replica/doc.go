// SPDX-License-Identifier: Apache-2.0

// Package replica carries the log of the ordered regions from the primary to the other copies.
//
// Every copy keeps the end of the one log (log.go), so any of them can continue it. A follower subscribes
// with its position (subscription.go). If the primary's log has that position, its Feed goes on from there
// (feed.go). Otherwise the follower drops its data, and is refilled; there is no third case.
//
// A refill reads a few hundred keys at a time while no write runs, and sends them at that place in the log.
// They replace what the log has made of them so far. So writes go on meanwhile, and the log piles up only while
// one large key is sent. A host that stops keeps the end of its log for those that are absent (backlog.go).
//
// # Frames
//
// A frame begins with its kind and the number of the subscription. Numbers are uvarints, a text is its
// length and its bytes, and records are those of package changelog.
//
//	1 start    JSON: position; owner (the writer that records leave out); refill
//	2 names    texts: the next regions of the log
//	3 changes  index up to which the other copies have the log; records
//	4 keys     text region; records of a snapshot, each after a byte for its kind
//	5 filled
//	6 awaited  uint64 each: the processes of the other followers that writes wait for
//	7 echoes   as 3, with a text of records; then any number of: text head of a put, id of the follower's request that
//	           has its value, offset there, text of further records. Only for a subscription that asks for it
package replica
