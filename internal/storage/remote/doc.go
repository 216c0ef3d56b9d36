// SPDX-License-Identifier: Apache-2.0

// Package remote stores the elements of cache regions on a server that speaks the Redis protocol:
// Valkey or Redis, as a single server, with Sentinel, or as a Cluster. It is an auxiliary behind a
// region (auxiliary.remote in JCS), which the nodes of one or several meshes can share.
//
// A Server holds the connections to one such deployment, and a Tier is one region on it. Tier.Note
// queues a change and returns at once, and Tier.Run writes the queue. Tier.Fetch checks the queue
// and then asks the server. The server reports writes by other nodes as invalidations (CLIENT
// TRACKING in broadcasting mode), which are passed to the Region.
//
// The backing tier of a database uses the same format, but follows different rules: see package
// backing.
//
// To learn the package, read these files in order:
//
//   - tier.go: the Tier, and how a key is read.
//   - queue.go and write.go: how changes are queued and written.
//   - server.go and track.go: the connections, and how missed invalidations are detected.
//   - masters.go: which servers it connects to. Package masters finds them.
//   - invalidation.go: what happens when an invalidation arrives.
//   - merge.go: how concurrent versions of a collection are merged.
//
// # Keys
//
// With the prefix "lateral" and the region "User", the keys are:
//
//	lateral:User:4711   a hash: the element 4711
//	lateral:User        a hash: range tombstones of the region
//	lateral:%           a hash: a random ID of the server's database (tracker.checkMaster), and the owner of a backing tier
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
// The data structure itself thus merges concurrent writes. A write adds a field, a read takes the
// field with the largest stamp, and a writer that sees smaller stamps deletes their fields. The
// largest stamp wins, in whatever order and however late writes arrive. No script, transaction or
// lock is needed, and a write needs no prior read. Every command uses one key, as a Cluster
// requires, and a deletion cannot affect a version that was added after the deletion was decided.
// Storing the stamp as a header of a plain string would need a script, a transaction or a lock, and
// scripts need an additional permission.
//
// Hashes and collections are merged by member (merge.go). Each version contains all members and its
// latest tombstones. A reader merges the versions that it finds; the result is called their join. A
// writer that finds another node's version alongside its own stores their join, and then deletes
// the versions that it has read. An emptied collection is stored as a removal with the tombstones
// as its value.
//
// The hash expires with its newest version: after the element's TTL but at least a second, or after
// 292 years if the element is eternal. After a removal, the hash expires once no older version can
// arrive any more.
//
// A range tombstone, called a floor in the code, removes many keys at once. It is a field "prefix
// STAMP NAME" (or "all", "group", "tag") of the region's hash. Matching versions that are not newer
// than the stamp are not served, and are deleted in the background.
//
// A string key, as made by `redis-cli SET lateral:User:4711 anna`, is an element as well. It gets
// its stamp when it is read, and keeps its TTL. A write through the region replaces it.
//
// # Gaps
//
// A version read from the server is kept in memory only while its invalidation would arrive. Each
// master has a tracking connection, which is checked every second. If a tracking connection is
// lost, or the set of masters changes, invalidations may have been missed. Such a period is called
// a gap, and Server.Since reports it. When all masters are tracked again, every region is told to
// drop or verify its elements before anything new is kept.
//
// # Not protected against
//
// The package trusts every client that can write to the server, and does not limit the size of
// replies before reading them. Restrict the server's user to the prefix with an ACL, and let no
// other users access the server.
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
//   - After a partition of a database, all deletions made by the side whose writes are discarded
//     are undone.
package remote
