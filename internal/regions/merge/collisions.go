// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A dependent write is one that is based on what it read (cache.Dependency), such as INCR. It
// collides with an earlier write by a peer that arrives only afterwards, because no serial order of
// the two writes explains both results. Each shard therefore remembers this node's latest dependent
// writes, and the region's general write path checks each put from a peer against them. A put that
// is applied in place directly follows the stored version, so it cannot collide.
//
// Only the node that wrote later detects the collision. It needs only the stamp of the peer's
// write. A later write that is not dependent is no collision,
// because it would have replaced the value on a single server too.

// A dependentWrite summarizes a series of this node's read-modify-write operations (such as INCR)
// on one string, one member or one end of a queue.
type dependentWrite struct {
	id    uint64 // identifies the key, member and kind of write; 0 in a free slot
	known uint64 // peers' writes up to this stamp time have been read or already counted
	last  uint64 // stamp time of the latest write in the series
}

// dependentWrites is a set-associative cache in which a new write displaces the oldest entry of its
// set. A collision is missed only if the shard sees about 128 other dependent writes while the
// peer's change is in flight.
type dependentWrites [16][8]dependentWrite

// kindBits is the width of a cache.Dependency in an id.
const kindBits = 3

// dependentID combines the hash of a key, a collection.MemberID or 0, and the kind. It is never 0.
func dependentID(hash uint64, member uint32, kind cache.Dependency) uint64 {
	return ((hash^uint64(member))+uint64(kind))<<kindBits | uint64(kind) // Adding kind puts each kind in a different set.
}

// slot returns the slot that holds id or, if there is none, the oldest slot of its set.
func (t *dependentWrites) slot(id uint64) *dependentWrite {
	set := &t[id>>kindBits%uint64(len(t))]
	oldest := &set[0]
	for i := range set {
		w := &set[i]
		if w.id == id {
			return w
		}
		if w.last < oldest.last {
			oldest = w
		}
	}
	return oldest
}

// find returns nil if the write is not remembered.
func (t *dependentWrites) find(hash uint64, member uint32, kind cache.Dependency) *dependentWrite {
	id := dependentID(hash, member, kind)
	if w := t.slot(id); w.id == id {
		return w
	}
	return nil
}

// NoteDependent records a write by this node if it depends on the value that it read, as INCR does.
// read is the key's stamp before the write. The shard must be locked.
func (cs *Collisions) NoteDependent(hash uint64, d collection.Dependency, read, written cache.Stamp) {
	if cs == nil || d.Kind == cache.Independent {
		return
	}
	shard := cs.table.ShardOf(hash)
	if cs.dependent[shard] == nil {
		cs.dependent[shard] = new(dependentWrites)
	}
	if d.Member != 0 {
		read = d.Read
	}
	id := dependentID(hash, d.Member, d.Kind)
	w := cs.dependent[shard].slot(id)
	if w.id != id {
		*w = dependentWrite{id: id}
		if d.Kind == cache.Increments || d.Kind == cache.Locks {
			// An increment or a lock reads the whole value, which supersedes all earlier writes. A
			// queue operation does not show that it has seen the earlier changes.
			w.known = read.Time
		}
	}
	// Only a version written by a peer shows how far this node has seen the peers' writes.
	if read.Node != cs.node {
		w.known = max(w.known, read.Time)
	}
	w.last = written.Time
}

// DependencyOf returns how a put by this node depends on the value that it read.
func DependencyOf(c *cache.Command) collection.Dependency {
	if c.Origin != cache.Application {
		return collection.Dependency{}
	}
	if edit, ok := c.Value.Held.(*collection.Edit); ok {
		if edit.Replaces() {
			return collection.Dependency{}
		}
		return edit.Dependency()
	}
	if c.Op == cache.PutIfAbsent {
		return collection.Dependency{Kind: cache.Locks}
	}
	return collection.Dependency{Kind: c.Depends}
}

// find counts a collision if this node has made a read-modify-write (such as INCR) without seeing
// the peer's earlier put c. It must be called before the put is merged.
func (cs *Collisions) find(c *cache.Command, w *store.Write) {
	if cs == nil {
		return
	}
	own := cs.dependent[cs.table.ShardOf(w.Hash)]
	if own == nil {
		return
	}
	var kind cache.Dependency
	if collection.KindOf(&c.Value) == collection.None {
		kind = cs.stringCollision(own, c, w)
	} else {
		kind = cs.memberCollision(own, c, w)
	}
	if kind != cache.Independent {
		cs.add(w.Now, kind, c.Key)
	}
}

// missed reports whether this node's writes in w were made without seeing the given version, which
// a peer wrote earlier. If so, it updates w so that the version is counted only once.
func (cs *Collisions) missed(w *dependentWrite, version cache.Stamp) bool {
	if w == nil || version.Node == cs.node || version.Time <= w.known {
		return false
	}
	if !version.Before(cache.Stamp{Time: w.last, Node: cs.node}) {
		// The peer wrote later, so it is up to the peer to detect a collision.
		return false
	}
	w.known = version.Time
	return true
}

func (cs *Collisions) stringCollision(own *dependentWrites, c *cache.Command, w *store.Write) cache.Dependency {
	for _, kind := range [...]cache.Dependency{cache.Increments, cache.Locks, cache.Appends} {
		series := own.find(w.Hash, 0, kind)
		if !cs.missed(series, c.Stamp) {
			continue
		}
		// If the peer's value had expired by the time of our write, a single server would not have
		// read it either.
		written := cache.Stamp{Time: series.last}.UnixMilli()
		if !cs.table.Attributes().Of(c.Attr).Expired(c.Stamp.UnixMilli(), LastAccessOf(w.Now, c), written) {
			return kind
		}
	}
	return cache.Independent
}

func (cs *Collisions) memberCollision(own *dependentWrites, c *cache.Command, w *store.Write) (found cache.Dependency) {
	kind := collection.KindOf(&c.Value)
	if kind == collection.Hash || kind == collection.SortedSet {
		for name, version := range collection.Written(&c.Value, c.Stamp) {
			if cs.missed(own.find(w.Hash, collection.MemberID(name), cache.Increments), version) {
				found = cache.Increments
			}
		}
	}
	held := w.Prev.Collection()
	delta, ok := c.Value.Held.(*collection.Delta)
	if !ok || held == nil || held.Kind() != kind {
		return found
	}
	if pushes := own.find(w.Hash, 0, cache.Appends); pushes != nil {
		if cs.missed(pushes, held.MissedPush(delta, pushes.known, pushes.last)) {
			found = cache.Appends
		}
	}
	if pops := own.find(w.Hash, 0, cache.Pops); pops != nil {
		if cs.missed(pops, held.MissedPop(delta, pops.known, cs.node)) {
			found = cache.Pops
		}
	}
	return found
}

// Collisions detects and records the collisions of one region. A nil *Collisions detects none.
type Collisions struct {
	table *store.Table
	node  cache.NodeID
	// dependent holds each shard's recent read-modify-write operations. An entry is guarded by the
	// shard's lock, and is nil until its first use.
	dependent [store.MaxShards]*dependentWrites

	mu     sync.Mutex
	total  uint64
	recent []cache.Collision // at most cache.MaxCollisions, in the order in which they last occurred
}

// NewCollisions returns a collision detector for the writes that node makes to t.
func NewCollisions(t *store.Table, node cache.NodeID) *Collisions {
	return &Collisions{table: t, node: node}
}

// add counts a collision, grouped by its kind and key prefix, and makes that group the most recent.
func (cs *Collisions) add(now int64, kind cache.Dependency, key string) {
	head := prefixOf(key)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.total++
	i := slices.IndexFunc(cs.recent, func(c cache.Collision) bool {
		return c.Kind == kind.String() && c.Prefix[:len(c.Prefix)-1] == head
	})
	var c cache.Collision
	if i >= 0 {
		c = cs.recent[i]
		cs.recent = slices.Delete(cs.recent, i, i+1)
	} else {
		c = cache.Collision{Kind: kind.String(), Prefix: head + "*"}
	}
	if len(cs.recent) == cache.MaxCollisions {
		cs.recent = slices.Delete(cs.recent, 0, 1)
	}
	c.Count++
	c.Last = time.UnixMilli(now)
	cs.recent = append(cs.recent, c)
}

// Recent returns the latest collisions, most recent first, and the total number of collisions so
// far.
func (cs *Collisions) Recent() (recent []cache.Collision, total uint64) {
	if cs == nil {
		return nil, 0
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	recent = slices.Clone(cs.recent)
	slices.Reverse(recent)
	return recent, cs.total
}
