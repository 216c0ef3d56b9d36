// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/store/collection"
)

// A write is what the steps of one write on the general path share: the time, and what the key held
// when its shard was locked. It is valid until that is unlocked.
//
// The command is not a field: it would escape to the heap together with the strings of prev.
type write struct {
	now     int64  // ms since 1970
	logTime int64  // by which the lifetime of a foreign version is judged
	hash    uint64 // of the key
	prev    record // zero unless found
	found   bool   // memory has the key, in any state but evictedMarker
	live    bool   // found, and prev is a value that has not expired

	merged *collection.Delta // what makes the collection of prev into the new one; nil if nothing does
}

// begin looks a key up for a zero write. The caller has locked its shard. It fills w in, because a
// record is too large to be returned cheaply. What it finds has no expired fields.
func (w *write) begin(r *Region, now int64, key string, hash uint64) {
	r.mem.shard(hash).sendUnsent(r, key)
	w.now, w.logTime, w.hash = now, now, hash
	w.found = r.mem.peekInto(&w.prev, key, hash)
	w.live = w.found && w.prev.live(now)
	if c := w.prev.collection(); c != nil && w.live && c.Due(now) {
		r.expireAllFields(now, key, hash)
		*w = write{}
		w.begin(r, now, key, hash)
	}
}

// beginCommand is begin for a put or a removal. A change from the log of an ordered region finds the key
// as its writer did, however late it arrives: expired if the change creates it anew, and otherwise live.
func (w *write) beginCommand(r *Region, now int64, c *cache.Command, hash uint64) {
	if !r.settings.Ordered || !foreign(c) {
		w.begin(r, now, c.Key, hash)
		return
	}
	logTime := r.logTime(now)
	w.begin(r, logTime, c.Key, hash)
	if written := c.Stamp.UnixMilli(); w.live && written > logTime && recreates(c, &w.prev) {
		*w = write{}
		w.begin(r, written, c.Key, hash)
	}
	w.now, w.logTime = now, logTime
}

// recreates reports whether the writer of a peer's put has kept nothing of an element.
func recreates(c *cache.Command, prev *record) bool {
	if c.Op == cache.Remove || !c.Replaced.IsZero() {
		return false
	}
	if h, ok := c.Value.Held.(history); ok {
		return prev.Stamp.Before(h.Born())
	}
	return prev.Stamp.Before(c.Stamp)
}

// foundDead reports whether the key has a tombstone, a placeholder or an expired value.
func (w *write) foundDead() bool { return w.found && !w.live }

// liveShared reports whether the key has a live value that peers hold too.
func (w *write) liveShared() bool { return w.live && w.prev.shared }

// publish is the first half of a put: it sends rec to the auxiliaries, and accounts for it in the
// digest. Of a collection peers get the delta, unless that is nil.
func (r *Region) publish(c *cache.Command, w *write, rec *record, delta *collection.Delta) {
	sent := r.sendPut(c, rec, r.replacedStamp(w), delta)
	if r.mode.Replicated() {
		r.setPeerState(c, rec, &w.prev, sent)
		r.updateDigest(&w.prev, rec)
	}
	r.notifyExpired(w)
}

// commit is the second half: it stores a live record and notifies the watchers.
func (r *Region) commit(c *cache.Command, w *write, rec *record) {
	r.journalWrite(w, rec)
	r.mem.store(*rec, w.hash, w.now)
	r.invalidateDiskCopies(c, rec)
	r.notifyWritten(c, rec, w.hash, w.live)
}

// setPeerState records in a new record what peers hold under its key, given what they were sent.
func (r *Region) setPeerState(c *cache.Command, rec, prev *record, sent Sending) {
	rec.shortensLife = r.shortensLife(rec, prev)
	switch {
	case sent == TheValue, fromPeer(c.Origin):
		rec.shared = true
	case foreign(c) && rec.Attr.Lateral: // a tier's copy of a replicated element
		rec.shared = true
	case sent == TheRemoval:
		rec.hidden = &hiddenVersion{stamp: rec.Stamp, attr: r.attr, state: cache.Tombstone}
	default:
		rec.hidden = prev.asHidden()
	}
}

func fromPeer(o cache.Origin) bool { return o == cache.FromLateral || o == cache.FromSync }

// foreign reports whether a command comes with its stamp: from a peer, a disk or a remote tier.
// Any other gets one from this node's clock.
func foreign(c *cache.Command) bool { return !c.Stamp.IsZero() }

// lastAccessOf returns when the element of a foreign command was last used on any replica. Its
// write counts as a use.
func lastAccessOf(now int64, c *cache.Command) int64 {
	return min(now, max(c.Accessed, c.Stamp.UnixMilli()))
}

// successor returns the least stamp that is newer than s.
func successor(s cache.Stamp) cache.Stamp {
	s.Node++
	if s.Node == 0 {
		s.Time++
	}
	return s
}

// storeMax raises a to at least a value.
func storeMax(a *atomic.Uint64, to uint64) {
	for done := false; !done; {
		old := a.Load()
		if to <= old {
			return
		}
		done = a.CompareAndSwap(old, to)
	}
}
