// SPDX-License-Identifier: Apache-2.0

// Package repair brings a replicated region what the logs of its peers do not: it fills an empty region
// (fill.go), compares digests and merges the differences (round.go), keeps restored data from undoing
// removals (coverage.go), and decides when a region has all that it can get (load.go).
//
// Each link has one goroutine, its syncer, for both roles of a sync. Elements and coverages are applied in the
// link's read loop. Locks are taken in this order: refills.mu, that of mesh.Supervisor, loads.mu, peer.mu, and then
// that of a mesh.Member or one of the others here.
//
// # Sync
//
// When a peer is lost, or leaves with changes unread, the remaining members compare their
// regions. A member that is linked with two that miss each other compares with both every second.
//
// At the first link of two nodes, after a gap, when a replicated region is created, and about
// once every SyncEvery (by the smaller id), one side, the asker, starts a round: it compares
// all its replicated regions with the other side, one at a time, each by a sync with its own
// number:
//
//	asker     round
//	asker     root
//	answerer  same, and this sync is over; or cells
//	asker     root again with a larger level, until the difference of the two sketches can be decoded; then which
//	answerer  keys of these that it still has, up to 4 frames ahead of on; then next
//	asker     on, for each frame of keys; then want, up to 4 frames ahead; elements that only it has, or has newer
//	answerer  for each want: elements, next
//	asker     the root of the next region; or end
//	answerer  ended
//
// Levels go from 6 (1.5 KiB, 130 elements) by 8, 11 and 14 to 17 (3 MiB, 300,000 elements). A
// region with a larger difference is compared in parts. So the traffic is in proportion to the
// difference: 100 differing elements of a million cost 10 KB in addition to their keys and
// values. The answerer keeps only the region and the keys that it has still to list.
//
// Afterwards both sides hold everything that either held when the round began: what the
// answerer lacked arrived before end. If nothing arrives for 30 s, the asker abandons the
// round and starts another; answers to an abandoned sync are recognised by their number and
// ignored.
//
// A region that is empty at the asker is bootstrapped before it is compared. Its buckets are
// cut into 8 chunks, and up to 4 peers at once are asked for one chunk after another:
//
//	asker     fill
//	answerer  share, elements, next; or later, if it has nothing or is being bootstrapped
//
// If a link ends, its chunk is requested from another peer. A node that is being bootstrapped
// answers a root with later; the asker then repeats the round after one of that node's own.
//
// Elements are merged by version like any change; tombstones and range tombstones are sent as
// removals. The two roles use different frames, but a side starts no round while one of the
// other side is making progress, as that would send the same elements twice. If two rounds
// cross, the larger id abandons its own and starts it again after the other.
//
// A starting node waits 30 s for a peer that is silent. If it loses its only source during the copy, it goes on with
// what it has after at most 30 s, and reports the region as incomplete.
//
// # Restored regions
//
// Frames of version 8. A node that has read a region from its files may hold what others have removed and
// forgotten since. So each side sends its coverage, a version vector, when a link comes up and when a round
// begins. Until their first rounds are complete, an element or member that the receiver has had, and has no trace
// of, is answered with a tombstone in an elements frame (denial.go). reunion.go has the wait for other members.
// A round must therefore not end while a concurrent merge has hidden elements from it (repeat.go).
//
// From version 9 on, nodes without files send their coverage too. Two processes that have had no link for MaxAbsence
// merge in the same way (mesh/member_absence.go), and files of that age give way to a cluster that has gone on (refill.go).
package repair
