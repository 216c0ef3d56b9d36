// SPDX-License-Identifier: Apache-2.0

// Package consensus runs a self-assembling Raft group, in memory or with a disk, on go.etcd.io/raft.
//
// A member (member.go) is deterministic: it is driven by ticks, messages and requests, and has no
// goroutine, socket or clock of its own. Group runs one on real time; the tests run many in a
// simulator.
//
// # A request
//
//  1. Its origin sends it to the leader, with the term and a number that is new for each attempt.
//  2. When its whole log is applied, the leader executes all queued requests of its term on a
//     scratch copy of the state, and proposes their effects as one entry. Requests need not be
//     deterministic: by log matching the entry commits on top of that state or not at all.
//  3. The entry has the replies of the requests that wrote, so origins find them when they apply
//     it, even if the leader has failed. Other replies go with the entry too or, if they are large,
//     after its commit, which proves that they were not read from a stale state.
//  4. An origin that applies an entry of a later term knows that its unanswered requests had no
//     effect, and sends them again. If it skips entries by a snapshot it cannot know that.
//
// The transport may lose, delay and reorder messages, but must not duplicate them.
//
// # Identity
//
// A member that loses its state takes a new id, and Raft sees a crash without a restart. The upper
// 48 bits of an id are the Addr of the process that made it. With a Disk the next process resumes
// the state and claims the id; messages then name the process, and beacons say which id it holds.
//
// A restarted process votes only when the others have accepted it. They accept one process for each
// member, and none with older files than they have seen. Behind a partition a clone looks like a restart,
// so a member with another host name, state directory or IP address waits until the original can have no
// majority. Two clones cannot be recognised: one that has the original's address too and is cut off from
// it, and one of the only voter that starts without reaching it.
//
// Without a Disk, a restarted service finds its former id in SERVICE.ids and confirms that it has ended,
// so the survivor of exactly two voters goes on with its own copy, if Founders is unset or 2. The names
// of the last group are in SERVICE.members; a service without Persist that cannot write to its state
// directory keeps that file in the runtime directory, and warns. A firewall that rejects connections
// hides listed peers from a founder.
//
// At most one witness votes. It keeps the last 4 to 8 MiB of the log, and more for a voter that lags.
// When all other members have restarted without a Disk, the state starts empty.
//
// A member that could not read the leader's log stays outside, and asks for an upgrade. One of a release
// without versions sends and gets its copy in one piece. When one of a release without a Disk joins
// members that have resumed from their files, the leader forms the group again and sends each a new copy.
//
// # Founding
//
// Without Founders, processes found a group when they are on two hosts or number three, are linked with every
// peer that they know except for addresses that refuse connections, and include all members of their previous group.
// A standalone process founds one alone. When two groups meet, one that was never written to gives way; otherwise both
// refuse commands until one is recovered.
//
// # The group's clock
//
// Each entry has a time. A leader continues from the last entry of its predecessor by its own
// monotonic clock, counted from when it applied that entry. So the clock never runs faster than
// real time, and only the first leader reads a wall clock. A member that resumes from a disk adds
// what its wall clock has advanced since its last write, until it applies a new entry.
//
// # Files
//
//	founding.go    the first group
//	recovery.go    its replacement, and a meeting of two groups
//	voters.go      membership
//	leave.go       a clean stop
//	forget.go      members that an operator or their successor declares dead
//	store.go       writes to the disk, and a disk that is full or slow
//	resume.go      a start from the disk
//	seats.go       which process holds an id; copied files
//	readiness.go   lag, and when a member may be given work
//	snapshot_*.go  the copy that a new member gets
//	relay.go       the way around a broken link
//	witness.go     a voter without data
//	version.go     groups of different releases
//
// traffic.go, outbox.go and drive.go spare messages and wake-ups.
//
// # Bounds in operation
//
//   - A member is unready while it is more than about 1.5 s behind, or its disk takes over 2 s for a write. A torn
//     last write is cut off, since it was never acknowledged.
//   - A stop waits while a successor is being sent the data. If that has not advanced for 10 s, a service without a
//     Disk ends with status 1.
//   - A new member's copy starts again after 256 MiB of writes. Beside those, a join costs less than half the data
//     again in memory.
//   - A member that cannot apply an entry turns unready, and gets a new copy after 15 s. If all fail so, a recovery
//     keeps what was written before that entry.
//   - A member that neither sent a command nor is needed for its majority receives it up to 5 ms later.
package consensus
