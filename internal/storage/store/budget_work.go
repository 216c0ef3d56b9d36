// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"math"
	"sync/atomic"
)

// A Budget's limit applies to stored data. The temporary working memory of a command comes on top
// of that, from the headroom between the limit and the maximum size of the process. A command that
// does not fit in the headroom is refused. Keys are never evicted to provide working memory.

// MinWorkMemory is the working memory, in bytes, that a command may always use. Ordinary commands stay
// below it, and are never checked.
const MinWorkMemory = 1 << 20

// workMemory is the part of a Budget's state that limits the working memory of commands.
type workMemory struct {
	// bytes that running commands may use beyond the limit; 0 selects the default
	headroom atomic.Int64
	peers    atomic.Pointer[PeerMemory] // nil if no other replica has a limit
	reserved atomic.Int64               // bytes granted by Reserve and not yet released
}

// PeerMemory describes the memory of the other replicas, because a large write needs memory on each
// of them. Each field is the minimum over those replicas.
type PeerMemory struct {
	Limit    int64 // the result of Budget.ReplicatedCapacity
	Headroom int64
}

// SetHeadroom sets how many bytes running commands may use beyond the limit.
func (b *Budget) SetHeadroom(bytes int64) { b.work.headroom.Store(max(bytes, 1)) }

// Headroom returns the value given to SetHeadroom, or twice the limit if none was given. It is at
// least 2*MinWorkMemory.
func (b *Budget) Headroom() int64 {
	return max(cmp.Or(b.work.headroom.Load(), 2*b.limit.Load()), 2*MinWorkMemory)
}

// SetPeerMemory limits the working memory of commands to what the other hosts can provide. The zero
// PeerMemory removes that limit.
func (b *Budget) SetPeerMemory(room PeerMemory) {
	if room.Headroom == 0 {
		b.work.peers.Store(nil)
		return
	}
	b.work.peers.Store(&room)
}

// Bound returns the effective limit on data, in bytes: the smaller of this host's limit and the
// capacity set by SetReplicaCapacity. Zero means unlimited.
func (b *Budget) Bound() int64 {
	limit, room := b.limit.Load(), b.replicaCapacity.Load()
	if room > 0 && (limit == 0 || room < limit) {
		return room
	}
	return limit
}

// Unused returns how many more bytes of data fit within Bound. The result is meaningful only if
// Bound is not 0.
func (b *Budget) Unused() int64 { return max(b.belowBound(), 0) }

// belowBound returns how far usage is below Bound, in bytes. It is negative if usage exceeds Bound.
func (b *Budget) belowBound() int64 {
	unused := b.limit.Load() - b.used.Load()
	if room := b.replicaCapacity.Load(); room > 0 && (!b.Limited() || room-b.replicatedUsed.Load() < unused) {
		return room - b.replicatedUsed.Load()
	}
	return unused
}

// WorkMemory returns how much working memory one command may use, taking all hosts into account, or
// math.MaxInt64 if no host has a limit. It takes no lock.
//
// A transaction's own writes do not change the result. What the transaction stores counts as part
// of its working memory, and what it removes is kept for rollback.
func (b *Budget) WorkMemory() int64 {
	room := cmp.Or(b.OwnWorkMemory(), math.MaxInt64)
	if peers := b.work.peers.Load(); peers != nil {
		room = min(room, peers.Headroom+max(peers.Limit-b.replicatedUsed.Load()+b.grownInFreeze(), 0))
	}
	return room
}

// OwnWorkMemory returns how much working memory one command may use on this host, or 0 if the host
// has no limit. It takes no lock.
func (b *Budget) OwnWorkMemory() int64 {
	limit := b.limit.Load()
	if limit <= 0 {
		return 0
	}
	return b.Headroom() + max(limit-b.used.Load()+b.grownInFreeze(), 0)
}

// CanReceive reports whether this host has enough memory for bytes that another host is about to
// send. The limits of other hosts are ignored. Refusing is more expensive than waiting, so it first
// gives the garbage collector, and replies that are still being sent, a moment to free memory.
func (b *Budget) CanReceive(bytes int64) bool {
	if !b.Limited() {
		return true
	}
	if b.heap == nil {
		return bytes <= b.OwnWorkMemory()
	}
	b.heap.Throttle(bytes, LockedStep)
	return b.heap.Fits(bytes + b.work.reserved.Load())
}

// Outgrown reports whether the data exceeds the limit by so much that this host must not accept any
// more.
func (b *Budget) Outgrown() bool {
	return b.exceeded(0) && (b.OverCeiling(false) || !b.CanReceive(MinWorkMemory))
}

// Reserve tries to reserve bytes of heap that a command is about to allocate, in addition to the
// reservations of other commands. It may wait for the garbage collector. If it returns true, the
// caller must call Release.
func (b *Budget) Reserve(bytes int64) (granted bool) {
	all := b.work.reserved.Add(bytes)
	granted = b.heap == nil || b.heap.Fits(all)
	if !granted {
		b.Release(bytes)
	}
	return granted
}

// Release cancels a reservation made by Reserve. From then on, whatever the command has allocated
// and kept is counted as part of the measured heap.
func (b *Budget) Release(bytes int64) { b.work.reserved.Add(-bytes) }

// Measured reports whether Reserve checks reservations against the actual size of the heap.
func (b *Budget) Measured() bool { return b.heap != nil && b.Limited() }

// CanStore reports whether the given number of additional bytes fit, possibly after evictions. As
// in Redis, one write may take usage above the limit. The excess is bounded, so that a host can
// still load the data from its files.
func (b *Budget) CanStore(bytes int64) bool {
	bound := b.Bound()
	lacking := bytes - b.belowBound()
	return bound == 0 || lacking <= syncHeadroom(bound) || lacking <= b.evictableLately()
}

// evictableLately estimates how many bytes could be evicted, by this host or by the primary. The
// caller may hold a shard's lock, so locked shards are not waited for, and count with their last
// known value.
func (b *Budget) evictableLately() (bytes int64) {
	for _, t := range *b.tables.Load() {
		for i := 0; i < len(t.shards) && t.mayEvict(); i++ {
			s := &t.shards[i]
			locked := s.mu.TryRLock()
			if locked {
				_, weight := t.evictableIn(s)
				s.evictable.Store(weight)
				s.mu.RUnlock()
			}
			bytes += s.evictable.Load()
		}
	}
	return bytes
}
