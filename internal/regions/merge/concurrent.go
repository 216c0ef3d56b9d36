// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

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
func (l *Layer) SetMerger(m Merger) {
	if l == nil {
		return
	}
	if m == nil {
		l.merger.Store(nil)
		return
	}
	l.merger.Store(&m)
}

// overwritesConcurrent reports whether a peer made a put without knowing the value that is held.
// A sync does not say what a version replaced, so only changes from the log count.
func overwritesConcurrent(c *cache.Command, w *store.Write) bool {
	return c.Origin == cache.FromLateral && w.LiveShared() && c.Replaced.Before(w.Prev.Stamp)
}

// staleReply is the reply to a foreign put that was refused. If that lost against a concurrent
// write of this node, the reply carries the winner, for MergeConcurrent.
func (l *Layer) staleReply(c *cache.Command, w *store.Write) cache.Reply {
	rep := cache.Reply{Stamp: w.Prev.Stamp}
	ownWriteWon := w.Prev.Stamp.Node == l.clock.Node && c.Stamp.Before(w.Prev.Stamp)
	if ownWriteWon && overwritesConcurrent(c, w) {
		rep.Element = w.Prev.Element
	}
	return rep
}

// MergeConcurrent takes the winner out of the reply to a refused put, counts the overwrite, and returns the
// put of what the Merger makes of both values, or nil. No lock is held, so that put is conditional.
func (l *Layer) MergeConcurrent(c *cache.Command, rep *cache.Reply) *cache.Command {
	ours := rep.Element
	rep.Element = cache.Element{}
	if l == nil || ours.Attr == nil {
		return nil
	}
	l.overwrites.Add(1)
	merge := l.merger.Load()
	if merge == nil {
		return nil
	}
	merged, ok := (*merge)(c.Key, ours, l.elementOf(c))
	if !ok {
		return nil
	}
	seen := ours.Stamp
	return &cache.Command{Op: cache.Put, Key: c.Key, Value: merged, Attr: ours.Attr, Seen: &seen}
}

// CountOverwrite is called for a put that is stored.
func (l *Layer) CountOverwrite(c *cache.Command, w *store.Write) {
	if overwritesConcurrent(c, w) {
		l.overwrites.Add(1)
	}
}
