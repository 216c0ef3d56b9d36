// SPDX-License-Identifier: Apache-2.0

// Package replica stores the replication log, and streams it from the primary to the replicas.
//
// Every host keeps the most recent part of the log (log.go), so any of them can continue it as the
// next primary. A replica subscribes with its position (subscription.go). If the primary's log
// still has that position, a [Feed] resumes from there (feed.go). Otherwise the replica discards
// its data, and gets a full sync. If only the last few records of the replica are wrong, that full
// sync brings only their keys (rewind.go).
//
// A full sync reads a few hundred keys at a time while writes are locked out, and inserts them into
// the stream at that log position. On the replica, these keys replace whatever the earlier log
// records have made of them. So writes continue during a full sync, and the log piles up only while
// one large key is being sent.
//
// A host that shuts down saves the end of its log for the hosts that are absent (backlog.go).
//
// # Frames
//
// A frame begins with its kind and the number of the subscription. Numbers are uvarints, a text is
// a length followed by that many bytes, and records have the format of package changelog.
//
//	1 start       JSON: position; owner (the writer that records leave out); "refill" for a full sync
//	2 names       texts: the names of the next regions that the log refers to
//	3 changes     the index up to which the other hosts have the log; records
//	4 keys        text region; records of a snapshot, each preceded by a byte for its kind
//	5 filled      the end of a full sync
//	6 awaited     uint64 each: the processes of the other replicas that writes wait for
//	7 value refs  like 3, but with the records as a text; then any number of: text head of a put, id of the
//	              replica's request that contains its value, offset in that request, text of further
//	              records. Only for a subscription that asks for it
package replica
