// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// A removal is remembered, as a tombstone or a range tombstone, until one of two things
// is known: that every node that holds the region has it (Settings.Stable), or
// that the members which lack it no longer count (retention); deny.go covers their return.
// Where a bound of the tombstones pushes one out earlier, what a
// peer still has of it is distinguished by what this node has had (resurrects).

// stable returns up to where removals need not be remembered.
func (r *Region) stable() uint64 {
	if r.settings.Stable == nil || !r.mode.Replicated() {
		return 0
	}
	return r.settings.Stable()
}

// Forgot returns the version time of the newest removal or overwrite whose record this node, or the
// node that filled it, may have purged; 0 if none. Older elements on the disk of a returning peer
// may be obsolete.
func (r *Region) Forgot() uint64 {
	if !r.mode.Replicated() {
		return 0
	}
	f := max(r.forgot.Load(), min(r.memberRemoved.Load(), r.stable()))
	if _, dead, _ := r.mem.size(); dead > 0 || r.ranges.count.Load() > 0 {
		f = max(f, r.stable())
	}
	return f
}

// Forget notes a removal that is not remembered any more, here or at a peer.
func (r *Region) Forget(time uint64) { storeMax(&r.forgot, time) }

// RecordStable keeps what follows from the stable time, which is about to be withdrawn.
func (r *Region) RecordStable() {
	r.Forget(r.Forgot())
	if at := r.evictedRemoval.Load(); at <= r.stable() {
		r.evictedRemoval.CompareAndSwap(at, 0)
	}
}

// Unseen returns the version time of the newest element that was evicted or expired before all
// members had it; 0 if none. No sync delivers it any more, so their disks may hold an older
// version.
func (r *Region) Unseen() uint64 { return r.unseen.Load() }

// Doubts reports whether a peer's Unseen says that members had versions which this node has not had.
// Those may have replaced the elements that are in memory now, which are then not spooled when they are
// evicted. What disks have is the caller's to drop.
func (r *Region) Doubts(unseen uint64) bool {
	if !r.mode.Replicated() || unseen <= r.stable() {
		return false
	}
	r.NoteWipedDisks()
	var newest uint64
	r.mem.each(func(rec record) bool {
		if rec.State == cache.Live {
			newest = max(newest, rec.Stamp.Time)
		}
		return true
	})
	storeMax(&r.doubted, newest)
	return true
}

// NoteWipedDisks makes Doubted true, with a time that no element has.
func (r *Region) NoteWipedDisks() { storeMax(&r.doubted, 1) }

// Doubted reports whether disks may lack what memory holds, see Doubts.
func (r *Region) Doubted() bool { return r.doubted.Load() > 0 }
