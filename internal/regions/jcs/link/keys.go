// SPDX-License-Identifier: Apache-2.0

package link

import (
	"container/list"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/jcs"
)

// What an observer can tell about the values of Java nodes. It receives what each node sends,
// not what it holds. A node holds the later, by its own order, of what it wrote itself and
// what it received last. If two nodes write different values to one key, and the second write
// comes well after the first, both hold the second one, provided that its writer reaches the
// other: that is "in turn", and the observer cannot tell whether the link between the two
// works. If the writes cross, each node receives the other's after its own, and they end up
// with swapped values; with real nodes this happened for 92 to 100 % of such keys. That is
// "crossed", and it remains so until the key is written again.
const (
	// crossWindow is the largest distance of two writes that count as crossed: five times the
	// longest time that a put was seen to take between two JCS 3.2.1 nodes (40 ms).
	crossWindow = 200 * time.Millisecond
	// settleTime is how long a key must be unchanged before it counts: a write that settles it
	// may still be queued.
	settleTime = 2 * time.Second
)

// Limits of the memory used for that, about 40 MB.
const (
	maxCalm     = 1 << 16 // latest keys that are not crossed: 6 s of 10,000 changes a second
	maxCrossed  = 1 << 14 // crossed keys
	maxKeyBytes = 16 << 20
	maxSaid     = 8    // latest nodes per key
	maxMany     = 8    // latest range removals per region
	maxManyOf   = 4096 // regions with range removals
	maxRejudged = 4096 // keys checked again because of one range removal
)

// A scope is the part of a region that a change affects.
type scope uint8

const (
	scopeNone scope = iota // nothing: a request
	scopeKey
	scopePrefix
	scopeGroup
	scopeAll
)

// A word is a node's last change of a key or a range.
type word struct {
	scope  scope
	source int64
	hash   uint64 // of the value; 0: a removal
	size   uint64 // of the value
	life   time.Duration
	at     time.Time
}

// wordOf reads a message. For a group or a prefix, the key is its name.
func wordOf(m *jcs.Message) (w word, key string) {
	if len(m.Region) > cache.MaxRegion {
		return w, ""
	}
	if m.Op == jcs.RemoveAll {
		return word{scope: scopeAll}, ""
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
		w = word{scope: scopeKey, hash: valueHash(v), size: uint64(len(v.Bytes))}
		if m.Attr != nil && !m.Attr.Eternal && m.Attr.MaxLife > 0 {
			w.life = m.Attr.MaxLife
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

// A many is a range removal.
type many struct {
	word
	name string
}

func (m *many) means(key string) bool {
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

// An entry is one key with the last change by each node.
type entry struct {
	id      keyID
	said    []word // one per node
	crossed bool
	gap     time.Duration // between the last write and the nearest one that differs from it
	latest  time.Time
}

// A keyTable holds the most recently written keys.
type keyTable struct {
	of        map[keyID]*list.Element
	calm      list.List // of *entry, latest first
	disputed  list.List // likewise, crossed ones
	bytes     int       // size of regions and keys
	many      map[string][]many
	forgotten int64
	crossings int64
}

// note records a change of a key or a range.
func (t *keyTable) note(region, key string, w word) {
	if w.scope != scopeKey {
		t.noteMany(region, many{w, key})
		return
	}
	id := keyID{region, key}
	el := t.of[id]
	if el == nil {
		if t.of == nil {
			t.of = map[keyID]*list.Element{}
		}
		el = t.calm.PushFront(&entry{id: id})
		t.of[id] = el
		t.bytes += len(region) + len(key)
	}
	e := el.Value.(*entry)
	e.said = slices.DeleteFunc(e.said, func(o word) bool { return o.source == w.source })
	if len(e.said) >= maxSaid {
		e.said = e.said[1:]
	}
	e.said = append(e.said, w) // in order of time
	e.latest = w.at
	t.place(el)
	t.trim()
}

// noteMany records a range removal, which may cross recent puts.
func (t *keyTable) noteMany(region string, m many) {
	if t.many[region] == nil && len(t.many) >= maxManyOf || t.many == nil {
		t.many = map[string][]many{}
	}
	list := t.many[region]
	if len(list) >= maxMany {
		list = list[1:]
	}
	t.many[region] = append(list, m)
	n := 0
	for el := t.calm.Front(); el != nil && n < maxRejudged; n++ {
		e, next := el.Value.(*entry), el.Next()
		if m.at.Sub(e.latest) > crossWindow {
			break
		}
		if e.id.region == region && m.means(e.id.key) {
			t.place(el)
		}
		el = next
	}
}

// words returns the last change of a key by each node, range removals included, latest first.
func (t *keyTable) words(e *entry) []word {
	out := slices.Clone(e.said)
	for _, m := range t.many[e.id.region] {
		if !m.means(e.id.key) {
			continue
		}
		i := slices.IndexFunc(out, func(w word) bool { return w.source == m.source })
		switch {
		case i < 0:
			out = append(out, m.word)
		case m.at.After(out[i].at):
			out[i] = m.word
		}
	}
	slices.SortStableFunc(out, func(a, b word) int { return b.at.Compare(a.at) })
	return out
}

// nearest returns the time between the last change and the nearest earlier one that differs
// from it. Changes by two Lateral nodes do not conflict: the newer version wins everywhere.
func nearest(said []word) (gap time.Duration, ok bool) {
	for _, w := range said[1:] {
		if w.hash != said[0].hash && !(jcs.IsLateral(w.source) && jcs.IsLateral(said[0].source)) {
			return said[0].at.Sub(w.at), true
		}
	}
	return 0, false
}

// place judges an entry, and moves it to the front of its list.
func (t *keyTable) place(el *list.Element) {
	e := el.Value.(*entry)
	from := t.listOf(e)
	gap, differ := nearest(t.words(e))
	e.gap, e.crossed = gap, differ && gap <= crossWindow
	if to := t.listOf(e); to != from && e.crossed {
		t.crossings++
	}
	if to := t.listOf(e); to != from {
		from.Remove(el)
		t.of[e.id] = to.PushFront(e)
	} else {
		to.MoveToFront(el)
	}
}

func (t *keyTable) listOf(e *entry) *list.List {
	if e.crossed {
		return &t.disputed
	}
	return &t.calm
}

// trim drops the keys that were written longest ago.
func (t *keyTable) trim() {
	for t.calm.Len() > maxCalm || t.bytes > maxKeyBytes && t.calm.Len() > 0 {
		t.drop(&t.calm)
	}
	for t.disputed.Len() > maxCrossed || t.bytes > maxKeyBytes {
		t.drop(&t.disputed)
	}
}

func (t *keyTable) drop(l *list.List) {
	e := l.Remove(l.Back()).(*entry)
	delete(t.of, e.id)
	t.bytes -= len(e.id.region) + len(e.id.key)
	t.forgotten++
}

// over reports whether the changes of a key no longer matter: the values have expired, or were
// removed by a later range removal.
func (t *keyTable) over(e *entry, now time.Time) bool {
	for _, m := range t.many[e.id.region] {
		if m.at.Sub(e.latest) > crossWindow && m.means(e.id.key) {
			return true
		}
	}
	return !slices.ContainsFunc(e.said, func(w word) bool { return w.hash != 0 && (w.life == 0 || now.Before(w.at.Add(w.life))) })
}

// inTurn reports whether nodes wrote different values to a key one after the other. A key
// whose last change is a removal does not count.
func inTurn(e *entry) bool {
	last := e.said[len(e.said)-1]
	return !e.crossed && last.hash != 0 && slices.ContainsFunc(e.said, func(w word) bool {
		return w.hash != 0 && w.hash != last.hash && !(jcs.IsLateral(w.source) && jcs.IsLateral(last.source))
	})
}

// count fills in the totals and the latest disputes.
func (t *keyTable) count(now time.Time, out *cache.Observed, name func(id int64) string) {
	out.Keys, out.Forgotten = len(t.of), t.forgotten
	for el := t.disputed.Front(); el != nil; el = el.Next() {
		switch e := el.Value.(*entry); {
		case t.over(e, now):
		case now.Sub(e.latest) < settleTime:
			out.Unsettled++
		default:
			if out.Crossed++; out.Crossed <= cache.MaxLatest {
				out.Latest = append(out.Latest, t.dispute(e, cache.Crossed, name))
			}
		}
	}
	for el := t.calm.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*entry); inTurn(e) && !t.over(e, now) {
			out.InTurn++
		}
	}
}

// list returns the disputes of a region, or of all with "", and the number of each kind.
func (t *keyTable) list(now time.Time, region string, name func(id int64) string) (out []cache.Dispute, crossed, turns int) {
	mine := func(e *entry) bool { return (region == "" || e.id.region == region) && !t.over(e, now) }
	add := func(e *entry, kind string) {
		if len(out) < cache.MaxDifferences {
			out = append(out, t.dispute(e, kind, name))
		}
	}
	for el := t.disputed.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*entry); mine(e) && now.Sub(e.latest) >= settleTime {
			crossed++
			add(e, cache.Crossed)
		}
	}
	for el := t.calm.Front(); el != nil; el = el.Next() {
		if e := el.Value.(*entry); inTurn(e) && mine(e) {
			turns++
			add(e, cache.InTurn)
		}
	}
	return out, crossed, turns
}

func (t *keyTable) dispute(e *entry, kind string, name func(id int64) string) cache.Dispute {
	d := cache.Dispute{Region: e.id.region, KeyName: cache.NameKey(e.id.key), Kind: kind, Gap: e.gap}
	for _, w := range t.words(e) {
		s := cache.Said{Node: name(w.source), ID: requesterText(w.source), At: w.at}
		if w.hash != 0 {
			s.Value = hashText(w.hash)
		}
		d.Said = append(d.Said, s)
	}
	return d
}
