// SPDX-License-Identifier: Apache-2.0

// Package consensus runs a Raft group that forms itself and manages its own membership. It is built
// on go.etcd.io/raft, and keeps its state in memory or, optionally, on disk.
//
// The logic is in the type member, which is deterministic. It is driven by ticks, messages and
// requests, and has no goroutine, socket or clock of its own. Group runs a member in real time, and
// the tests run many members in a simulator. In addition to Raft's messages, members regularly send
// each other announcements, which describe their state (peers.go).
//
// A good reading order is:
//
//   - group.go: the API, and the loop that runs a member.
//   - member.go: a member's state, and how it handles ticks and messages.
//   - requests.go: how a request is forwarded, executed and answered.
//   - founding.go: how the first group is formed.
//   - voters.go: how the leader changes the membership.
//
// # A request
//
// The origin of a request is the member to which it was submitted. The origin sends the request to
// the leader, with the current term and a number that is new for each attempt.
//
// When its whole log is applied, the leader executes the queued requests of its term on a scratch
// copy of the state, and proposes their effects as one entry. Requests need not be deterministic:
// by Raft's log matching property, the entry commits on top of exactly that state or not at all.
//
// The entry contains the replies to the requests that wrote, so origins find their replies when
// they apply it, even if the leader has failed. A small reply to a follower's read also travels in
// the entry. The other replies to reads are sent after the commit, which proves that they were not
// read from a stale state.
//
// When an origin applies an entry of a later term, it knows that its unanswered requests had no
// effect, and sends them again. If it skips entries by loading a snapshot, it cannot know their
// outcome.
//
// The transport may lose, delay and reorder messages, but must not duplicate them.
//
// # Identity
//
// A member that loses its state takes a new Raft ID, so Raft sees a node that crashed and never
// came back. The upper 48 bits of an ID are the Addr of the process that created it. With a Disk,
// the next process resumes the state and claims the ID. Its messages then identify the process, and
// its announcements say which ID it holds.
//
// A restarted process votes only after the other members have accepted it. They accept one process
// per member, and no process whose files are older than they have seen. Behind a network partition
// a clone looks like a restart, so a member with a different host name, state directory or IP
// address waits until the original cannot have a majority. Two kinds of clone cannot be detected: a
// clone that also has the original's address and is partitioned from it, and a clone of the only
// voter that starts without reaching the original.
//
// Without a Disk, a restarted service finds its former ID in the file SERVICE.ids and confirms that
// the old process has exited. The survivor of exactly two voters then continues with its own data,
// if Founders is unset or 2. The names of the last group's members are in SERVICE.members. A
// service without Persist that cannot write to its state directory keeps that file in the runtime
// directory, and logs a warning. A firewall that rejects connections hides configured peers from a
// founder.
//
// At most one witness votes. It keeps the last 4 to 8 MiB of the log, and more for a lagging voter.
// If all other members have restarted without a Disk, the state starts empty.
//
// # Founding
//
// Founding is the creation of a group's first configuration. If Founders is unset, processes found
// a group when they are on at least two hosts or number at least three, are linked with every peer
// that they know (except addresses that refuse connections), and include all members of their
// previous group. A standalone process founds a group alone. When two groups meet, a group that was
// never written to dissolves and joins the other. If both have writes, both reject commands until
// an operator recovers one of them.
//
// # The group's clock
//
// Each entry has a timestamp. A new leader continues from the timestamp of its predecessor's last
// entry, and adds the monotonic time since it applied that entry. So the clock never runs faster
// than real time, and only the first leader reads a wall clock. A member that resumes from disk
// adds the wall time that has passed since its last write, until it applies a new entry.
//
// # Other files
//
//   - recovery.go: replacing a group that has lost its majority, and resolving two groups that
//     meet.
//   - leave.go: graceful shutdown.
//   - forget.go: members that an operator or a restarted process declares dead.
//   - disk_store.go: writing to disk, and handling a full or slow disk.
//   - disk_resume.go: starting from the files on disk.
//   - raft_ids.go: which process holds a Raft ID, and detection of copied files.
//   - readiness.go: lag, and when a member may be given work.
//   - snapshot_send.go and snapshot_receive.go: snapshot transfers.
//   - relay.go: routing around a broken link.
//   - witness.go: voters without data.
//   - raft_traffic.go, outbox.go and event_loop.go: optimizations that save messages and thread wake-ups.
//
// # Operational limits
//
//   - A member is unready while it is more than about 1.5 s behind, or while its disk takes over 2
//     s for a write. A torn last write is discarded, since it was never acknowledged.
//   - A shutdown waits while a successor is being sent the data. If the transfer makes no progress
//     for 10 s, a service without a Disk exits with status 1.
//   - A new member's snapshot transfer starts over after 256 MiB of concurrent writes. Apart from
//     those writes, a join needs less than half the size of the data in additional memory.
//   - A member that cannot apply an entry becomes unready, and receives a new snapshot after 15 s.
//     If all members fail in this way, a recovery keeps what was written before that entry.
//   - A member that neither sent a command nor is needed for its majority receives it up to 5 ms
//     later.
package consensus
