// SPDX-License-Identifier: Apache-2.0

package link

import (
	"container/list"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// This file lets an observer (Config.ListenOnly) find keys on which Java nodes may disagree. The
// observer sees what each node sends, not what it holds. A Java node holds whichever change it
// wrote or received last. When two nodes write different values to one key, there are two cases:
//
//   - "In turn": the second write comes well after the first. Both nodes hold the second value,
//     provided that the link between them works, which the observer cannot check.
//   - "Crossed": the writes overlap in transit. Each node receives the other's write after its own,
//     so the nodes end up with swapped values until the key is written again. With real nodes this
//     happened for 92 to 100% of such keys.
const (
	// crossWindow is the longest interval between two writes for which they are assumed to have
	// overlapped in transit ("crossed"). It is five times the longest observed delay of a put
	// between two JCS 3.2.1 nodes (40 ms).
	crossWindow = 200 * time.Millisecond
	// settleTime is how long a key with overlapping writes must stay unchanged before it is
	// reported, because a write that resolves the conflict may still be queued.
	settleTime = 2 * time.Second
)

// Limits that keep a keyTable to about 40 MB.
const (
	// maxUncrossed is the number of keys kept that have no overlapping writes. It covers 6 s at
	// 10,000 changes a second.
	maxUncrossed     = 1 << 16
	maxCrossed       = 1 << 14 // maxCrossed is the number of keys kept that have overlapping writes.
	maxKeyBytes      = 16 << 20
	maxNodesPerKey   = 8    // most recent writers remembered per key
	maxRangeRemovals = 8    // most recent range removals remembered per region
	maxRangeRegions  = 4096 // regions with range removals
	// maxRechecked is the number of recent keys that are examined for conflicts with one range
	// removal.
	maxRechecked = 4096
)

// A changeScope is the part of a region that a change affects.
type changeScope uint8

const (
	scopeNone changeScope = iota // not a change: a request or an invalid message
	scopeKey
	scopePrefix
	scopeGroup
	scopeAll
)

// A nodeChange summarizes one change that a node made to a key or a range of keys.
type nodeChange struct {
	scope changeScope
	// source is the requester ID of the node.
	source int64
	hash   uint64 // hash of the value, or 0 for a removal
	size   uint64 // size of the value in bytes
	ttl    time.Duration
	at     time.Time
}

// parseChange summarizes a message. key is the affected key, group name or prefix. The scope is
// scopeNone if the message is not a valid change.
func parseChange(m *jcs.Message) (w nodeChange, key string) {
	if len(m.Region) > cache.MaxRegion {
		return w, ""
	}
	if m.Op == jcs.RemoveAll {
		return nodeChange{scope: scopeAll}, ""
	}
	if m.Op != jcs.Update && m.Op != jcs.Remove {
		return w, ""
	}
	key, whole, err := jcs.KeyOf(m.Key)
	if err != nil || len(key) > cache.MaxKey {
		return w, ""
	}
	switch {
	case m.Op == jcs.Update && !whole:
		v, err := jcs.ValueOf(m.Value)
		if err != nil {
			return w, ""
		}
		w = nodeChange{scope: scopeKey, hash: valueHash(v), size: uint64(len(v.Bytes))}
		if m.Attr != nil && !m.Attr.Eternal && m.Attr.MaxLife > 0 {
			w.ttl = m.Attr.MaxLife
		}
	case m.Op == jcs.Update:
	case whole:
		w.scope = scopeGroup
	case cache.IsPrefix(key):
		w.scope = scopePrefix
	default:
		w.scope = scopeKey
	}
	return w, key
}

// A rangeRemoval is the removal of a prefix, a group or a whole region.
type rangeRemoval struct {
	nodeChange
	name string
}

func (m *rangeRemoval) covers(key string) bool {
	switch m.scope {
	case scopeGroup:
		g, _, ok := cache.SplitGroup(key)
		return ok && g == m.name
	case scopePrefix:
		return strings.HasPrefix(key, m.name)
	}
	return m.scope == scopeAll
}

type keyID struct{ region, key string }

// A keyHistory holds each node's last change of one key.
type keyHistory struct {
	id      keyID
	changes []nodeChange // one per node, oldest first
	crossed bool
	gap     time.Duration // time between the last change and the nearest conflicting change
	latest  time.Time
}

// A keyTable tracks the most recently written keys. It separates "crossed" keys, whose conflicting
// writes overlapped in transit, from the rest. It is guarded by observer.mu.
type keyTable struct {
	byKey         map[keyID]*list.Element
	uncrossed     list.List // *keyHistory values, most recently changed first
	crossed       list.List // *keyHistory values, most recently changed first
	bytes         int       // total size of the region names and keys
	rangeRemovals map[string][]rangeRemoval
	// forgotten counts the keys that were dropped to stay within the limits.
	forgotten int64
	// crossings counts how often a key has moved to the crossed list because conflicting writes
	// overlapped.
	crossings int64
}

// note records a change of a key or a range.
func (t *keyTable) note(region, key string, w nodeChange) {
	if w.scope != scopeKey {
		t.noteRangeRemoval(region, rangeRemoval{w, key})
		return
	}
	id := keyID{region, key}
	el := t.byKey[id]
	if el == nil {
		if t.byKey == nil {
			t.byKey = map[keyID]*list.Element{}
		}
		el = t.uncrossed.PushFront(&keyHistory{id: id})
		t.byKey[id] = el
		t.bytes += len(region) + len(key)
	}
	// Replace this node's previous change of the key.
	e := el.Value.(*keyHistory)
	e.changes = slices.DeleteFunc(e.changes, func(o nodeChange) bool { return o.source == w.source })
	if len(e.changes) >= maxNodesPerKey {
		e.changes = e.changes[1:]
	}
	e.changes = append(e.changes, w) // keeps the changes in time order
	e.latest = w.at
	t.reclassify(el)
	t.trim()
}

// noteRangeRemoval records the removal of a prefix, group or region. It then rechecks the recently
// written keys in that range, because another node's put may have overlapped with the removal in
// transit.
func (t *keyTable) noteRangeRemoval(region string, m rangeRemoval) {
	if t.rangeRemovals[region] == nil && len(t.rangeRemovals) >= maxRangeRegions || t.rangeRemovals == nil {
		t.rangeRemovals = map[string][]rangeRemoval{}
	}
	list := t.rangeRemovals[region]
	if len(list) >= maxRangeRemovals {
		list = list[1:]
	}
	t.rangeRemovals[region] = append(list, m)
	n := 0
	for el := t.uncrossed.Front(); el != nil && n < maxRechecked; n++ {
		e, next := el.Value.(*keyHistory), el.Next()
		if m.at.Sub(e.latest) > crossWindow {
			break
		}
		if e.id.region == region && m.covers(e.id.key) {
			t.reclassify(el)
		}
		el = next
	}
}

// latestChanges returns each node's last change of a key, including range removals that cover the
// key, newest first.
func (t *keyTable) latestChanges(e *keyHistory) []nodeChange {
	out := slices.Clone(e.changes)
	for _, m := range t.rangeRemovals[e.id.region] {
		if !m.covers(e.id.key) {
			continue
		}
		i := slices.IndexFunc(out, func(w nodeChange) bool { return w.source == m.source })
		switch {
		case i < 0:
			out = append(out, m.nodeChange)
		case m.at.After(out[i].at):
			out[i] = m.nodeChange
		}
	}
	slices.SortStableFunc(out, func(a, b nodeChange) int { return b.at.Compare(a.at) })
	return out
}

// conflictGap returns the time between a key's newest change and the nearest earlier change with a
// different value. The changes must be sorted newest first. ok is false if there is no such earlier
// change. Changes by two Lateral nodes never conflict, because the newer version wins on every
// node.
func conflictGap(said []nodeChange) (gap time.Duration, ok bool) {
	for _, w := range said[1:] {
		if w.hash != said[0].hash && !(jcs.IsLateral(w.source) && jcs.IsLateral(said[0].source)) {
			return said[0].at.Sub(w.at), true
		}
	}
	return 0, false
}

// reclassify decides whether the latest writes of a key overlapped in transit ("crossed"). They did
// if the newest change conflicts with another node's change made within crossWindow. It moves the
// key to the front of t.crossed or t.uncrossed accordingly.
func (t *keyTable) reclassify(el *list.Element) {
	e := el.Value.(*keyHistory)
	from := t.listOf(e)
	gap, differ := conflictGap(t.latestChanges(e))
	e.gap, e.crossed = gap, differ && gap <= crossWindow
	if to := t.listOf(e); to != from && e.crossed {
		t.crossings++
	}
	if to := t.listOf(e); to != from {
		from.Remove(el)
		t.byKey[e.id] = to.PushFront(e)
	} else {
		to.MoveToFront(el)
	}
}

func (t *keyTable) listOf(e *keyHistory) *list.List {
	if e.crossed {
		return &t.crossed
	}
	return &t.uncrossed
}

// trim drops the least recently written keys until the table is within its limits.
func (t *keyTable) trim() {
	for t.uncrossed.Len() > maxUncrossed || t.bytes > maxKeyBytes && t.uncrossed.Len() > 0 {
		t.drop(&t.uncrossed)
	}
	for t.crossed.Len() > maxCrossed || t.bytes > maxKeyBytes {
		t.drop(&t.crossed)
	}
}

func (t *keyTable) drop(l *list.List) {
	e := l.Remove(l.Back()).(*keyHistory)
	delete(t.byKey, e.id)
	t.bytes -= len(e.id.region) + len(e.id.key)
	t.forgotten++
}

// isObsolete reports whether a conflict on the key no longer matters. That is the case if all the
// key's values have expired or been removed, or if a later removal of a prefix, group or region
// included the key.
func (t *keyTable) isObsolete(e *keyHistory, now time.Time) bool {
	for _, m := range t.rangeRemovals[e.id.region] {
		if m.at.Sub(e.latest) > crossWindow && m.covers(e.id.key) {
			return true
		}
	}
	return !slices.ContainsFunc(e.changes, func(w nodeChange) bool { return w.hash != 0 && (w.ttl == 0 || now.Before(w.at.Add(w.ttl))) })
}

// inTurn reports whether nodes wrote different values to a key one after the other. A key
// whose last change is a removal does not count.
func inTurn(e *keyHistory) bool {
	last := e.changes[len(e.changes)-1]
	return !e.crossed && last.hash != 0 && slices.ContainsFunc(e.changes, func(w nodeChange) bool {
		return w.hash != 0 && w.hash != last.hash && !(jcs.IsLateral(w.source) && jcs.IsLateral(last.source))
	})
}

// count fills in the key totals of out, and lists in out.Latest the most recent keys whose
// conflicting writes overlapped in transit.
func (t *keyTable) count(now time.Time, out *cache.Observed, name func(id int64) string) {
	out.Keys, out.Forgotten = len(t.byKey), t.forgotten
	for el := t.crossed.Front(); el != nil; el = el.Next() {
		switch e := el.Value.(*keyHistory); {
		case t.isObsolete(e, now):
		case now.Sub(e.latest) < settleTime:
			out.Unsettled++
		default:
			if out.Crossed++; out.Crossed <= cache.MaxLatest {
				out.Latest = append(out.Latest, t.dispute(e, cache.Crossed, name))
			}
		}
	}
	for el := t.uncrossed.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*keyHistory); inTurn(e) && !t.isObsolete(e, now) {
			out.InTurn++
		}
	}
}

// list returns the keys of a region to which nodes wrote different values. An empty region selects
// all regions. The two counts are the keys whose writes overlapped in transit, and the keys that
// were written one after the other.
func (t *keyTable) list(now time.Time, region string, name func(id int64) string) (out []cache.Dispute, crossed, turns int) {
	mine := func(e *keyHistory) bool { return (region == "" || e.id.region == region) && !t.isObsolete(e, now) }
	add := func(e *keyHistory, kind string) {
		if len(out) < cache.MaxDifferences {
			out = append(out, t.dispute(e, kind, name))
		}
	}
	for el := t.crossed.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*keyHistory); mine(e) && now.Sub(e.latest) >= settleTime {
			crossed++
			add(e, cache.Crossed)
		}
	}
	for el := t.uncrossed.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*keyHistory); inTurn(e) && mine(e) {
			turns++
			add(e, cache.InTurn)
		}
	}
	return out, crossed, turns
}

func (t *keyTable) dispute(e *keyHistory, kind string, name func(id int64) string) cache.Dispute {
	d := cache.Dispute{Region: e.id.region, KeyName: cache.NameKey(e.id.key), Kind: kind, Gap: e.gap}
	for _, w := range t.latestChanges(e) {
		s := cache.Said{Node: name(w.source), ID: requesterText(w.source), At: w.at}
		if w.hash != 0 {
			s.Value = hashText(w.hash)
		}
		d.Said = append(d.Said, s)
	}
	return d
}
