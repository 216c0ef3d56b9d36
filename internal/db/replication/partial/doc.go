// SPDX-License-Identifier: Apache-2.0

// Package partial keeps the partial copies of light hosts coherent. The primary has a Directory of the keys that it has
// granted, and each light host a Holder of its grants. Both are given their time, and have no socket.
//
//	light host                       primary
//	read ──────────────────────────▶ answers, and grants the key with its committed value
//	answers further reads itself     a write of the key arrives
//	          ◀────────────────────  recall
//	drops the key; release ────────▶ the write may be committed
//
// # Rules
//
// Each grant ends with exactly one release, whatever its reason: a recall, an eviction, a TTL, or a write by the holder's
// own client. The directory grants no key again before that, so no message needs a number. It relies on a link that keeps
// the order of messages, and loses none while it lasts.
//
// No change is committed while a holder may still answer with the value before it. Barrier is the index of the log up
// to which that allows commits. A barrier also holds up all later writes, so a writer that knows its keys recalls
// them first, and waits alone (Wait).
//
// Grants belong to a session, which needs a lease. A holder begins a new session, without any key, for each link and each
// primary, and when its session is revoked. The directory ends a session when the next begins, or when its lease has run
// out. A new primary knows from the view which processes may have a lease of its predecessor, and commits nothing
// until each of them has begun a new session, has ended, or has been silent for a lease. It skips that wait if its
// election has outlasted those leases.
//
// A lease counts from when its holder asked, so the clocks need only run at about the same rate. A request names the last
// lease that has arrived, so none is renewed over a link that works one way.
//
// # Messages
//
// A message is a byte for its kind, the number of the session, and its fields. Numbers are uvarints, a text is its length
// and its bytes, and a fingerprint has 8 bytes.
//
//	1 renew    the holder's time; the time of its last request that was granted a lease, or 0; a byte if it tracks.
//	           Session 0 ends all its sessions
//	2 release  fingerprint
//	3 lease    the time of the request; duration in ns; the primary's clock in ms
//	4 revoke
//	5 recall   fingerprint
//	6 part     the next bytes of a grant
//	7 grant    its last bytes. All are: text region; text key; when it expires, or 0; the value, which is empty if it is absent
//	8 changed  text region; text key; the note of its writer. Only for a session that tracks
package partial
