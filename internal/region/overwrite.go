// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// Two writers that do not know of each other's write to a key are concurrent: of the two the
// larger stamp wins, and what the other wrote is lost. Each put therefore says what it
// replaced (cache.Change.Replaced). A node that holds something newer than that sees a
// concurrent overwrite, and counts it.

// A Merger makes one value of two that were written concurrently. ours is what
// this node wrote, and what would win; theirs what it overwrites. ok is false if
// ours may stay as it is. It must not block: a link waits for it.
type Merger func(key string, ours, theirs cache.Element) (v cache.Value, ok bool)

// SetMerger sets the function that merges concurrent overwrites in a replicated region, or nil. It
// must be set on all nodes. The winning writer merges when it receives the other write, and puts
// the result. If it stops before that, its value stays unmerged.
func (r *Region) SetMerger(m Merger) {
	if m == nil {
		r.merger.Store(nil)
		return
	}
	r.merger.Store(&m)
}

// replaced is what a put of ours replaces, as peers may know it.
func (r *Region) replaced(prev *held, live bool) cache.Stamp {
	if !r.mode.Replicated() || !live || !prev.shared {
		return cache.Stamp{}
	}
	return prev.Stamp
}

// countOverwrite counts a peer's put that replaces what its writer did not know.
func (r *Region) countOverwrite(c *cache.Command, prev *held, live bool) {
	if c.Origin == cache.FromLateral && r.mode.Replicated() && live && prev.shared && c.Replaced.Before(prev.Stamp) {
		r.count.overwrites.Add(1)
	}
}

// lost is the reply to a peer's put that is older than what is held. If that is
// ours, it shows it: ours was written without knowing of the peer's.
func (r *Region) lost(c *cache.Command, prev *held, live bool) cache.Reply {
	rep := cache.Reply{Stamp: prev.Stamp}
	if c.Origin == cache.FromLateral && r.mode.Replicated() && live && prev.shared &&
		prev.Stamp.Node == r.clock.Node && c.Stamp.Before(prev.Stamp) && c.Replaced.Before(prev.Stamp) {
		rep.Element = prev.Element
	}
	return rep
}
