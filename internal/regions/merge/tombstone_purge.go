// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A removal is remembered as a tombstone or range tombstone until every node that holds the region
// has received it (Peers.Stable), or until the retention has passed. deny.go handles nodes that
// return after the retention. If the limit on tombstones evicts one earlier, Layer.resurrects
// recognizes the removed element when a peer sends it again.

// Stable returns the stamp time up to which every node has received every change, or 0 if it is
// unknown. Tombstones up to that time can be purged.
func (l *Layer) Stable() uint64 {
	if l == nil || l.peers.Stable == nil {
		return 0
	}
	return l.peers.Stable()
}

// Forgot returns the stamp time of the newest removal or overwrite whose record may have been
// purged, by this node or by the node it got its data from. It returns 0 if there is none. Older
// elements on the disk of a returning peer may be obsolete.
func (l *Layer) Forgot() uint64 {
	if l == nil {
		return 0
	}
	f := max(l.forgot.Load(), min(l.memberRemoved.Load(), l.Stable()))
	if _, dead, _ := l.table.Counts(); dead > 0 || l.ranges.count.Load() > 0 {
		f = max(f, l.Stable())
	}
	return f
}

// Forget records that the tombstone of a removal at the given stamp time has been purged, here or
// on a peer.
func (l *Layer) Forget(time uint64) {
	if l == nil {
		return
	}
	l.forgot.Raise(time)
}

// RecordStable saves the state that is derived from the result of Stable. It must be called before
// that result is reset.
func (l *Layer) RecordStable() {
	if l == nil {
		return
	}
	l.Forget(l.Forgot())
	if at := l.evictedRemoval.Load(); at <= l.Stable() {
		l.evictedRemoval.CompareAndSwap(at, 0)
	}
}

// Unseen returns the stamp time of the newest element that was evicted or expired before all nodes
// had received it, or 0. No sync can deliver that element any more, so the disks of other nodes may
// hold an older version.
func (l *Layer) Unseen() uint64 {
	if l == nil {
		return 0
	}
	return l.unseen.Load()
}

// Evicted returns the time of the newest version that has left memory although peers may hold it.
func (l *Layer) Evicted() uint64 {
	if l == nil {
		return 0
	}
	return l.evicted.Load()
}

// NoteMissing records that version s is missing from memory or from the files although it was never
// removed. It raises the time that Evicted reports.
func (l *Layer) NoteMissing(s cache.Stamp) { l.evicted.Raise(s.Time) }

// Rewind drops the range tombstones after the given stamp time and returns them. It also lowers the
// times that Forgot, Evicted and Unseen report to that time.
func (l *Layer) Rewind(time uint64) []cache.Element {
	if l == nil {
		return nil
	}
	taken := l.ranges.takeAfter(time, l.digest)
	for _, mark := range []*store.HighWater{l.forgot, &l.evicted, &l.unseen, &l.evictedRemoval} {
		if was := mark.Load(); was > time {
			mark.CompareAndSwap(was, time)
		}
	}
	return taken
}
