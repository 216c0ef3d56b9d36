// SPDX-License-Identifier: Apache-2.0

// Package remote keeps elements of regions on a server of the Redis protocol (Valkey, Redis;
// single, with Sentinel, or a Cluster). It is an auxiliary behind a region (JCS:
// auxiliary.remote), which the nodes of one mesh or of several meshes can share.
//
// A Server has the connections to one such server, a Tier is one region on it. Tier.Note
// queues changes and returns at once; Run writes the queue. Fetch looks into the queue and
// then asks the server. Writes by other nodes are reported by invalidations (CLIENT TRACKING
// in broadcasting mode), which are passed to the Region.
//
// The backing tier of a database has the same format, and none of these rules: see package backing.
//
// # Keys
//
// With the prefix lateral, of region User:
//
//	lateral:User:4711   a hash: the element 4711
//	lateral:User        a hash: range tombstones of the region
//	lateral:%           a hash: the name of the database (tracker.sign), and the owner of a backing tier
//
// In the name of a region '%', ':' and all but printable ASCII are written %XX, as in a URL; the
// key is the same as in the region.
//
// Each field of an element's hash is a version of the element: its name is the stamp, and its
// value is the element's value; text is stored as text.
//
//	redis-cli HGETALL lateral:User:4711
//	1) "2026-11-28T23:15:04.123Z+0@00000000000000a7"
//	2) "anna"
//
// Attributes follow the stamp if they differ from JCS's defaults: the letters of "ESLR" that apply
// (eternal, spool, lateral, remote; "-" is none), life=, idle= (durations), size=, tags= (escaped
// as in a URL), form= (cache.Form), used= (ms since 1970, last access). A removal is a version
// "… removed" without a value.
//
// So the data structure itself merges concurrent writes: a write adds a field, a read takes the
// field with the largest stamp, and a writer that sees smaller ones deletes them. In whatever
// order and however late writes arrive, the largest stamp wins. No script, transaction or lock is
// needed, nothing is read before it is written, every command concerns one key (Cluster), and a
// deletion cannot affect a version that was added after the decision. A header before the value
// would need one of these, and scripts need an additional permission.
//
// Hashes and collections are merged by member (merge.go). Each version has all members and its
// latest tombstones. A reader joins the versions that it finds. A writer that finds another node's
// version beside its own adds their join, and then deletes the versions that it has read. A collection
// that was emptied is a removal with the tombstones as its value.
//
// The hash expires with its newest version: after the lifetime of the element but no sooner than a second, or after
// 292 years if it is eternal; after a removal when no older version can arrive any more.
// A range tombstone is a field "prefix STAMP NAME" ("all", "group", "tag") of the region's hash;
// versions that are not newer are not served, and deleted in the background.
//
// A string key, as made by `redis-cli SET lateral:User:4711 anna`, is an element as well: it counts
// as written when it is read, and its expiry is its lifetime. A write through the region replaces
// it.
//
// # Gaps
//
// A version that was found is kept in memory only while its invalidation would arrive: each
// master has a tracking connection, which is checked every second. If one is lost, or the
// set of masters changes, invalidations may have been missed: Since reports it, and when all
// masters are tracked again every Region gets a Gap before anything is kept.
//
// # Not protected against
//
// Clients that can write to the server. The size of replies is not limited before they are read:
// give the server's user no more than the prefix (ACL), and let no other users access the server.
//
// # Faults and bounds
//
//   - While the server is unreachable a miss is an error, and GetOrLoad goes to the source. A full server stores no
//     new values, and their older versions are removed.
//   - A server that became a replica is dialled every 2 s until its address leads to a master. Of several
//     standalone servers the first reachable master is used, and its earlier data is ignored unless it was a
//     replica.
//   - An element costs 50 to 160 bytes more than a string. A collection carries its removals of the last 30
//     minutes, 32 KiB at most; a member that is added while another node removes more can be lost.
//   - After a partition of an ordered region, all deletions of the side that gives way are undone.
package remote
