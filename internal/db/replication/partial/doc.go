// SPDX-License-Identifier: Apache-2.0

// Package partial keeps the caches of light hosts coherent. A light host holds only the keys that
// its clients read, and may answer reads of a key only while it has a grant for it from the
// primary.
//
// The primary has a [Directory] of the keys that it has granted, and each light host has a [Holder]
// of its grants. Neither reads a clock or uses a socket: the caller supplies the time and delivers
// the messages.
//
//	light host                       primary
//	read ──────────────────────────▶ answers, and grants the key with its committed value
//	answers further reads itself     a write of the key arrives
//	          ◀────────────────────  invalidation
//	drops the key; release ────────▶ the write may be committed
//
// # Grants
//
// Each grant ends with exactly one release message, whatever the reason: an invalidation, an
// eviction, a TTL, or a write by the holder's own client. The directory does not grant the key to
// that host again before the release, so messages need no sequence numbers. This relies on a link
// that keeps messages in order, and loses none while it is open.
//
// No change is committed while a holder may still answer with the old value. Directory.Barrier
// returns the log index up to which this rule allows commits. A barrier also holds up all later
// writes. So a writer that knows its keys in advance invalidates them first, and then only that
// writer waits ([Wait]).
//
// # Sessions and leases
//
// Grants belong to a session, and are valid only while the session has a lease. A holder begins a
// new session, with an empty cache, for each link and each primary, and when its session is
// revoked. The directory ends a session when the next one begins, or when it has neither a lease nor a
// link. If only the lease expires, writes stop waiting for the holder, which keeps its keys and is
// still sent their invalidations.
//
// A new primary learns from the view which light hosts may hold a lease from its predecessor. It
// commits nothing until each of them has begun a new session, has exited, or has been silent for a
// lease period. It skips that wait if its election took longer than those leases.
//
// A lease counts from when its holder sent the request, so the clocks only need to run at about the
// same rate. Each request identifies the last lease that arrived, so no lease is renewed over a
// link that works in only one direction.
//
// # Messages
//
// A message consists of a byte for its kind, the session number, and its fields. Numbers are
// uvarints, a text is a length followed by that many bytes, and a fingerprint has 8 bytes.
//
//	1 renew         the holder's time; the time of its last request that got a lease, or 0; one more byte
//	                if it tracks changes. Session number 0 ends all the holder's sessions
//	2 release       fingerprint
//	3 lease         the time of the request; duration in ns; the primary's clock in ms
//	4 revoke
//	5 invalidation  fingerprint
//	6 part          the next bytes of a grant
//	7 grant         the last bytes of a grant. Joined with its parts, it is: text region; text key;
//	                expiry time, or 0; the value, which is empty if the key does not exist
//	8 changed       text region; text key; the writer's note. Only for a session that tracks changes
package partial
