// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Two writes to a key are concurrent if neither writer knew of the other write. The larger stamp
// wins, and the other value is lost. To detect this, each put carries the stamp of the version it
// replaced (cache.Change.Replaced). A node that holds a newer version than that counts a concurrent
// overwrite.

// A Merger combines two values that were written concurrently. ours is the value that this node
// wrote, which would otherwise win, and theirs is the peer's losing value. It returns ok=false to
// keep ours unchanged. It must not block, because the link to the peer waits for it.
type Merger func(key string, ours, theirs cache.Element) (v cache.Value, ok bool)

// SetMerger sets the function that merges concurrent overwrites in a replicated region; nil removes
// it. It must be set on all nodes. The node whose write won calls the Merger when it receives the
// losing write, and puts the result. If that node stops first, its value stays unmerged.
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

// overwritesConcurrent reports whether a peer made the put c without knowing the value that this
// node holds. Only changes from the peer's log count, because a sync does not say what a version
// replaced.
func overwritesConcurrent(c *cache.Command, w *store.Write) bool {
	return c.Origin == cache.FromLateral && w.LiveShared() && c.Replaced.Before(w.Prev.Stamp)
}

// staleReply builds the reply to a peer's put that was refused. If the put lost against a
// concurrent write by this node, the reply carries the winning element for MergeConcurrent.
func (l *Layer) staleReply(c *cache.Command, w *store.Write) cache.Reply {
	rep := cache.Reply{Stamp: w.Prev.Stamp}
	ownWriteWon := w.Prev.Stamp.Node == l.clock.Node && c.Stamp.Before(w.Prev.Stamp)
	if ownWriteWon && overwritesConcurrent(c, w) {
		rep.Element = w.Prev.Element
	}
	return rep
}

// MergeConcurrent handles a peer's put that lost against a concurrent write by this node. It
// removes the winning element from rep, counts the overwrite, and calls the Merger. It returns a
// put of the merged value, or nil if there is nothing to store. No lock is held, so that put
// succeeds only if the key has not changed again.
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

// CountOverwrite counts a concurrent overwrite if c, a put that is being stored, replaces a value
// that its writer had not seen.
func (l *Layer) CountOverwrite(c *cache.Command, w *store.Write) {
	if overwritesConcurrent(c, w) {
		l.overwrites.Add(1)
	}
}
