// SPDX-License-Identifier: Apache-2.0

package link

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"lateral/internal/cluster/jcs"
)

// JCS 1.3 cannot be told to forget a port. After this node has announced an additional port (see
// package javanodes), a Java node may therefore send each change twice, once to each port. Applying
// the later copy could undo a newer change, so the copies are matched and only the first is
// applied. Neither connection can simply be ignored, because JCS drops a connection's changes while
// it reconnects.
//
// A put that arrives too late to be matched is applied again, and overwrites the changes that
// followed it. So a copy is dropped only if its own connection has applied no put since the
// original arrived that could have undone the original.

const (
	// duplicateTime is how far apart the copies of a change may arrive and still be matched.
	duplicateTime = 5 * time.Second
	// maxTrackedChanges bounds a duplicateFilter. Further changes are applied without being tracked.
	maxTrackedChanges = 1 << 16
)

// A changeID identifies a change from a Java node, in order to detect a second copy of it. Repeated
// removals of one key also have the same ID.
type changeID struct {
	requester int64
	op        jcs.Op
	target    uint64 // hash of the region and the key
	hash      int32
	created   int64 // for a put, the creation time in milliseconds
}

// A delivery is a change that has been applied, with the connections that have delivered it.
type delivery struct {
	at  time.Time
	seq uint64 // the value of duplicateFilter.seq for this change
	via []*inboundConn
}

// appliedPuts records when one connection last applied puts, as values of duplicateFilter.seq.
type appliedPuts struct {
	latest uint64
	// byTarget is indexed by the hash of the region and the key. A collision only causes a copy to
	// be applied needlessly.
	byTarget [1024]uint64
}

func (a *appliedPuts) slot(id changeID) *uint64 {
	return &a.byTarget[id.target%uint64(len(a.byTarget))]
}

// mayHaveUndone reports whether a put may have overwritten the change that arrived at seq. Any put
// counts against a removal, because a removal can cover many keys.
func (a *appliedPuts) mayHaveUndone(id changeID, seq uint64) bool {
	if a == nil {
		return false
	}
	if id.op == jcs.Update {
		return *a.slot(id) >= seq
	}
	return a.latest >= seq
}

// A duplicateFilter remembers the changes of the last few seconds. It is safe for concurrent use.
type duplicateFilter struct {
	mu         sync.Mutex
	deliveries map[changeID][]delivery // oldest first
	count      int                     // total number of entries in f.deliveries
	swept      time.Time
	seq        uint64 // counts the changes that have arrived
}

// seen records that a change has arrived on a connection, and reports whether it is a copy of a
// change that has arrived on another port and need not be applied again.
func (f *duplicateFilter) seen(id changeID, in *inboundConn, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.swept) > duplicateTime {
		f.sweepLocked(now)
	}
	f.seq++
	local := in.conn.LocalAddr().String()
	samePort := func(other *inboundConn) bool { return other.conn.LocalAddr().String() == local }
	list := f.deliveries[id]
	// Look for the oldest equal change that has arrived only on other ports, of which this would be
	// the copy. Such changes are at the end of the list. Skip changes from before this connection
	// was opened, since it cannot carry their copies.
	first := len(list)
	for first > 0 {
		d := &list[first-1]
		if slices.ContainsFunc(d.via, samePort) || d.at.Before(in.since) || now.Sub(d.at) > duplicateTime {
			break
		}
		first--
	}
	if first < len(list) {
		list[first].via = append(list[first].via, in)
		return !in.puts.mayHaveUndone(id, list[first].seq)
	}
	if f.count < maxTrackedChanges {
		f.deliveries[id] = append(list, delivery{now, f.seq, []*inboundConn{in}})
		f.count++
	}
	return false
}

// sweepLocked forgets the deliveries that are too old to be matched.
func (f *duplicateFilter) sweepLocked(now time.Time) {
	kept := map[changeID][]delivery{}
	f.count = 0
	for id, list := range f.deliveries {
		list = slices.DeleteFunc(list, func(d delivery) bool { return now.Sub(d.at) > duplicateTime })
		if len(list) > 0 {
			kept[id] = list
			f.count += len(list)
		}
	}
	f.deliveries, f.swept = kept, now
}

// ExpectDuplicates must be called before a second port is announced to JCS 1.3 nodes.
func (l *Links) ExpectDuplicates() { l.duplicates.CompareAndSwap(nil, new(duplicateFilter)) }

var targetSeed = maphash.MakeSeed()

// isDuplicate reports whether m is a change that its sender has already delivered to another port.
func (in *inboundConn) isDuplicate(m *jcs.Message) bool {
	filter, id := in.l.filterFor(m)
	return filter != nil && filter.seen(id, in, time.Now())
}

// noteAppliedPut records that the connection has applied the put m. It must be called afterwards,
// because another connection may apply later changes while the put is still being applied.
func (in *inboundConn) noteAppliedPut(m *jcs.Message) {
	filter, id := in.l.filterFor(m)
	if filter == nil {
		return
	}
	filter.mu.Lock()
	defer filter.mu.Unlock()
	if in.puts == nil {
		in.puts = new(appliedPuts)
	}
	in.puts.latest, *in.puts.slot(id) = filter.seq, filter.seq
}

// filterFor returns the duplicate filter and the ID of m. The filter is nil if m is not tracked.
func (l *Links) filterFor(m *jcs.Message) (*duplicateFilter, changeID) {
	filter := l.duplicates.Load()
	if filter == nil || m.Op.IsRequest() || m.Gen.Family != jcs.JCS13.Family {
		return nil, changeID{}
	}
	key, whole, err := jcs.KeyOf(m.Key)
	if err != nil {
		return nil, changeID{}
	}
	type target struct {
		region, key string
		wholeGroup  bool
	}
	id := changeID{requester: m.Requester, op: m.Op, target: maphash.Comparable(targetSeed, target{m.Region, key, whole}), hash: m.Hash}
	if m.Op == jcs.Update {
		id.created = m.Attr.Created.UnixMilli()
	}
	return filter, id
}
