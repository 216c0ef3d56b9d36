// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"math"
	"sync/atomic"
)

// The limit of a Budget bounds what is stored. A command works beside that, in the headroom between the limit and the
// most that the process may take. A command that does not fit there is refused: no key is evicted for work.

// LeastWork is what a command may always take, so ordinary commands are never checked.
const LeastWork = 1 << 20

// workMemory is the state of a Budget that concerns the work of commands.
type workMemory struct {
	headroom atomic.Int64             // see SetHeadroom
	peers    atomic.Pointer[PeerRoom] // nil if no other copy has a limit
	reserved atomic.Int64             // the sum of the claims that have not been released
}

// PeerRoom is the memory of the other copies of the tables with an Order. A large write takes memory on each of them.
// Both fields are the least value of any copy.
type PeerRoom struct {
	Limit    int64 // the result of Budget.Room
	Headroom int64
}

// SetHeadroom says by how much commands may take the heap past the limit while they run.
func (b *Budget) SetHeadroom(bytes int64) { b.work.headroom.Store(max(bytes, 1)) }

// Headroom returns the value of SetHeadroom. Until that is called, it is twice the limit.
func (b *Budget) Headroom() int64 {
	return max(cmp.Or(b.work.headroom.Load(), 2*b.limit.Load()), 2*LeastWork)
}

// SetPeerRoom bounds the work of commands by the memory of other hosts. The zero PeerRoom is no bound.
func (b *Budget) SetPeerRoom(room PeerRoom) {
	if room.Headroom == 0 {
		b.work.peers.Store(nil)
		return
	}
	b.work.peers.Store(&room)
}

// Bound returns the data's limit on the smallest host that this one evicts for; 0 is none.
func (b *Budget) Bound() int64 {
	limit, room := b.limit.Load(), b.replicaCapacity.Load()
	if room > 0 && (limit == 0 || room < limit) {
		return room
	}
	return limit
}

// Unused returns the bytes that the data may still take, if there is a Bound.
func (b *Budget) Unused() int64 { return max(b.belowBound(), 0) }

// belowBound is negative if the data exceeds the Bound.
func (b *Budget) belowBound() int64 {
	unused := b.limit.Load() - b.used.Load()
	if room := b.replicaCapacity.Load(); room > 0 && (!b.Limited() || room-b.replicatedUsed.Load() < unused) {
		return room - b.replicatedUsed.Load()
	}
	return unused
}

// WorkRoom returns what one command may take on every host, or math.MaxInt64 if none has a limit. It takes no lock.
//
// The writes of a transaction do not change the result: what it stores is a part of its work, and what it removes is
// kept for its undo.
func (b *Budget) WorkRoom() int64 {
	room := cmp.Or(b.OwnWorkRoom(), math.MaxInt64)
	if peers := b.work.peers.Load(); peers != nil {
		room = min(room, peers.Headroom+max(peers.Limit-b.replicatedUsed.Load()+b.grownInFreeze(), 0))
	}
	return room
}

// OwnWorkRoom returns what one command may take on this host, or 0 if the host has no limit. It takes no lock.
func (b *Budget) OwnWorkRoom() int64 {
	limit := b.limit.Load()
	if limit <= 0 {
		return 0
	}
	return b.Headroom() + max(limit-b.used.Load()+b.grownInFreeze(), 0)
}

// CanReceive reports whether this host has the memory for bytes that another host is about to send. The limits of other
// hosts do not matter here. Refusing costs more than waiting, so it first gives the collector, and replies that are
// still being sent, a moment to free memory.
func (b *Budget) CanReceive(bytes int64) bool {
	if !b.Limited() {
		return true
	}
	if b.heap == nil {
		return bytes <= b.OwnWorkRoom()
	}
	b.heap.Throttle(bytes, LockedStep)
	return b.heap.Fits(bytes + b.work.reserved.Load())
}

// Outgrown reports whether the data has grown so far beyond the limit that this host must not take any more of it.
func (b *Budget) Outgrown() bool {
	return b.exceeded(0) && (b.OverCeiling(false) || !b.CanReceive(LeastWork))
}

// Reserve reports whether the heap has room for bytes that a command is about to allocate, beside the claims of other
// commands. It may wait for the collector. Release must follow if it reports true.
func (b *Budget) Reserve(bytes int64) (granted bool) {
	all := b.work.reserved.Add(bytes)
	granted = b.heap == nil || b.heap.Fits(all)
	if !granted {
		b.Release(bytes)
	}
	return granted
}

// Release ends a Claim. Whatever the command has allocated and kept shows in the heap itself from then on.
func (b *Budget) Release(bytes int64) { b.work.reserved.Add(-bytes) }

// Measured reports whether Claim goes by the size of the heap.
func (b *Budget) Measured() bool { return b.heap != nil && b.Limited() }

// CanStore reports whether evictions can make room for more data. As in Redis, one write may leave the data above the
// limit, but only as far as a host can still read it from its files.
func (b *Budget) CanStore(bytes int64) bool {
	bound := b.Bound()
	lacking := bytes - b.belowBound()
	return bound == 0 || lacking <= syncHeadroom(bound) || lacking <= b.evictableLately()
}

// evictableLately returns the bytes that may be evicted, here or by a Primary. The caller may have locked a shard, so
// a shard that is locked counts with its last known share.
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
