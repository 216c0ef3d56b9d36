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

// replacedStamp returns the version that a put replaces as peers know it, or zero.
func (r *Region) replacedStamp(w *write) cache.Stamp {
	if !r.mode.Replicated() || !w.liveShared() {
		return cache.Stamp{}
	}
	return w.prev.Stamp
}

// overwritesConcurrent reports whether a peer made a put without knowing the value that is held.
// A sync does not say what a version replaced, so only changes from the log count.
func (r *Region) overwritesConcurrent(c *cache.Command, w *write) bool {
	if c.Origin != cache.FromLateral || !r.mode.Replicated() {
		return false
	}
	return w.liveShared() && c.Replaced.Before(w.prev.Stamp)
}

// staleReply is the reply to a foreign put that was refused. If that lost against a concurrent
// write of this node, the reply carries the winner, for mergeConcurrent.
func (r *Region) staleReply(c *cache.Command, w *write) cache.Reply {
	rep := cache.Reply{Stamp: w.prev.Stamp}
	ownWriteWon := w.prev.Stamp.Node == r.clock.Node && c.Stamp.Before(w.prev.Stamp)
	if ownWriteWon && r.overwritesConcurrent(c, w) {
		rep.Element = w.prev.Element
	}
	return rep
}

// mergeConcurrent takes the winner out of a staleReply, counts the overwrite and puts what the
// Merger makes of both values. No lock is held, so the put is conditional.
func (r *Region) mergeConcurrent(now int64, c *cache.Command, rep *cache.Reply) {
	ours := rep.Element
	rep.Element = cache.Element{}
	if ours.Attr == nil {
		return
	}
	r.count.overwrites.Add(1)
	merge := r.merger.Load()
	if merge == nil {
		return
	}
	merged, ok := (*merge)(c.Key, ours, r.elementOf(c))
	if ok {
		r.put(now, &cache.Command{Op: cache.Put, Key: c.Key, Value: merged, Attr: ours.Attr, Seen: &ours.Stamp})
	}
}
