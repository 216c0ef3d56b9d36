// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// A removal is remembered, as a tombstone or a range tombstone, until one of two things
// is known: that every node that holds the region has it (Peers.Stable), or
// that the nodes which lack it no longer count (retention); deny.go covers their return.
// Where a bound of the tombstones pushes one out earlier, what a
// peer still has of it is distinguished by what this node has had (resurrects).

// Stable returns up to where removals need not be remembered.
func (l *Layer) Stable() uint64 {
	if l == nil || l.peers.Stable == nil {
		return 0
	}
	return l.peers.Stable()
}

// Forgot returns the version time of the newest removal or overwrite whose record this node, or the
// node that filled it, may have purged; 0 if none. Older elements on the disk of a returning peer
// may be obsolete.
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

// Forget notes a removal that is not remembered any more, here or at a peer.
func (l *Layer) Forget(time uint64) {
	if l == nil {
		return
	}
	l.forgot.Raise(time)
}

// RecordStable keeps what follows from the stable time, which is about to be withdrawn.
func (l *Layer) RecordStable() {
	if l == nil {
		return
	}
	l.Forget(l.Forgot())
	if at := l.evictedRemoval.Load(); at <= l.Stable() {
		l.evictedRemoval.CompareAndSwap(at, 0)
	}
}

// Unseen returns the version time of the newest element that was evicted or expired before all
// nodes had it; 0 if none. No sync delivers it any more, so their disks may hold an older
// version.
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

// NoteMissing raises Evicted to a version that memory or the files no longer have.
func (l *Layer) NoteMissing(s cache.Stamp) { l.evicted.Raise(s.Time) }

// Rewind forgets all after a version time, and returns the range tombstones that it has dropped.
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
