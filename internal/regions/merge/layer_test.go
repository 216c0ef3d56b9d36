// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

const now = int64(1_700_000_000_000)

// at returns a stamp of node at the given offset from now.
func at(seconds int64, node cache.NodeID) cache.Stamp { return cache.StampAt(now+1000*seconds, node) }

type mapDigest map[string]cache.Stamp

func (d mapDigest) Add(key string, s cache.Stamp)        { d[key] = s }
func (d mapDigest) Remove(key string, _ cache.Stamp)     { delete(d, key) }
func (d mapDigest) Reset()                               { clear(d) }
func (d mapDigest) Replace(key string, _, s cache.Stamp) { d[key] = s }

// newLayer returns an empty Layer for node 1. Its table has a capacity of one element, so storing a
// second key causes an eviction.
func newLayer() (l *Layer) {
	evicted := func(rec store.Record) bool {
		l.RemoveFromDigest(&rec)
		return l.NoteEvicted(&rec)
	}
	table := store.New(store.Config{MaxObjects: 1, Attr: cache.DefaultAttributes, Hooks: store.Hooks{Evicted: evicted}})
	return New(Config{Table: table, Clock: &cache.Clock{Node: 1}, Digest: mapDigest{}, Refusals: new(Refusals),
		Collisions: NewCollisions(table, 1), Retention: time.Hour})
}

func (l *Layer) hold(key string, state cache.State, s cache.Stamp) {
	rec := store.Record{Element: cache.Element{Key: key, Attr: l.attrs.Default, Stamp: s, State: state}, Shared: true}
	w := l.begin(key)
	l.table.Lock(w.Hash)
	l.UpdateDigest(&w.Prev, &rec)
	l.table.Store(rec, w.Hash, now)
	l.table.Unlock(w.Hash)
	l.table.Evict()
}

func (l *Layer) begin(key string) *store.Write {
	w := &store.Write{Now: now, Hash: l.table.Hash(key)}
	w.Prev, w.Found = l.table.Lookup(key)
	w.Live = w.Found && w.Prev.Live(now)
	return w
}

func (l *Layer) decide(op cache.Op, s cache.Stamp, attr *cache.Attributes) Action {
	var d Decision
	c := cache.Command{Op: op, Origin: cache.FromLateral, Key: "p:k", Stamp: s, Attr: attr}
	if op == cache.Put {
		l.DecidePut(&c, l.begin(c.Key), &d)
	} else {
		l.DecideRemoval(&c, l.begin(c.Key), &d)
	}
	return d.Action
}

// A TTL extension must not restore a key whose tombstone has been purged, unless its sender is
// known to have seen the removal. Here the key was removed at -20 s, and a peer extends a value
// from -30 s.
func TestTTLUndoesNoPurgedRemoval(t *testing.T) {
	for reported, want := range map[int64]Action{-25: Ignore, -15: StoreValue} {
		l := newLayer()
		l.peers.Stable = func() uint64 { return at(-15, 0).Time }
		l.peers.Direct = func() uint64 { return at(reported, 0).Time }
		l.hold("p:k", cache.Tombstone, at(-20, 2))
		l.Settle()
		prolonged := cache.DefaultAttributes
		prolonged.LifeFrom = at(-10, 3).Time
		got := l.decide(cache.Put, at(-30, 3), &prolonged)
		if compares := l.ResyncDue(); got != want || compares != (want == Ignore) {
			t.Errorf("the peer has reported %d s: action %d, want %d; a comparison is due: %v", reported, got, want, compares)
		}
	}
}

func TestDecisions(t *testing.T) {
	held := at(-20, 2)
	older, newer := at(-30, 3), at(-10, 3)
	nothing := func(*Layer) {}
	value := func(l *Layer) { l.hold("p:k", cache.Live, held) }
	removed := func(l *Layer) { l.hold("p:k", cache.Tombstone, held) }
	evicted := func(l *Layer) {
		value(l)
		l.hold("other", cache.Live, at(0, 2))
	}
	prefix := func(l *Layer) { l.AddRange(cache.Remove, "p:", held) }
	flushed := func(l *Layer) { l.AddRange(cache.RemoveAll, "", held) }
	stable := func(l *Layer) { l.peers.Stable = func() uint64 { return held.Time } }
	brief := &cache.Attributes{MaxLife: time.Second}
	for name, c := range map[string]struct {
		prepare func(*Layer)
		op      cache.Op
		stamp   cache.Stamp
		attr    *cache.Attributes
		want    Action
	}{
		"new key":                   {nothing, cache.Put, older, nil, StoreValue},
		"newer value":               {value, cache.Put, newer, nil, StoreValue},
		"older value":               {value, cache.Put, older, nil, Ignore},
		"duplicate":                 {value, cache.Put, held, nil, Ignore},
		"clock far ahead":           {value, cache.Put, at(3600, 3), nil, Ignore},
		"later lifetime":            {value, cache.Put, held, &cache.Attributes{MaxLife: time.Hour, LifeFrom: newer.Time}, StoreTTL},
		"expired over a value":      {value, cache.Put, newer, brief, RemoveHere},
		"expired new key":           {nothing, cache.Put, newer, brief, DropFromDisks},
		"before a removal":          {removed, cache.Put, older, nil, Ignore},
		"before an evicted value":   {evicted, cache.Put, older, nil, Ignore},
		"after an evicted value":    {evicted, cache.Put, newer, nil, StoreValue},
		"before a removed prefix":   {prefix, cache.Put, older, nil, StoreCovered},
		"before a flush":            {flushed, cache.Put, older, nil, Ignore},
		"after a flush":             {flushed, cache.Put, newer, nil, StoreValue},
		"newer removal":             {value, cache.Remove, newer, nil, StoreRemoval},
		"older removal":             {value, cache.Remove, older, nil, Ignore},
		"removal that all have had": {stable, cache.Remove, older, nil, RemoveFromDisks},
	} {
		l := newLayer()
		c.prepare(l)
		if got := l.decide(c.op, c.stamp, c.attr); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}

func TestTombstoneStaysUntilItIsStable(t *testing.T) {
	l := newLayer()
	l.hold("k", cache.Tombstone, at(-20, 2))
	for dropped, stable := range []cache.Stamp{at(-21, 0), at(-20, 0)} {
		l.peers.Stable = func() uint64 { return stable.Time }
		l.Settle()
		if l.table.Size() != 1-dropped || len(l.digest.(mapDigest)) != 1-dropped {
			t.Errorf("stable up to %v: %d entries and digest %v, want %d in each", stable, l.table.Size(), l.digest, 1-dropped)
		}
	}
}

func TestIncrementCollidesWithAnEarlierWrite(t *testing.T) {
	l := newLayer()
	l.hold("p:k", cache.Live, at(-10, 1))
	l.collisions.NoteDependent(l.table.Hash("p:k"), collection.Dependency{Kind: cache.Increments}, at(-30, 2), at(-10, 1))
	for _, s := range []cache.Stamp{at(-30, 2), at(-20, 2), at(-20, 2), at(-5, 2)} {
		l.decide(cache.Put, s, nil)
	}
	if recent, total := l.collisions.Recent(); total != 1 || recent[0].Prefix != "p:*" {
		t.Errorf("%d collisions: %+v, want 1 with the prefix p:*", total, recent)
	}
}

func TestNilLayerKeepsNothing(t *testing.T) {
	var l *Layer
	l.Forget(1)
	l.RecordStable()
	l.SetMerger(nil)
	l.Each(func(cache.Element) bool { panic("an element") })
	_, leaves := l.Tombstone(new(store.Write), "k", cache.Application, at(0, 1), nil)
	_, shared := l.Shared("k")
	_, common := l.Common(now, "k")
	if answers := []bool{leaves, shared, common, l.HasSpaceAfterEviction(), l.ResyncDue(), l.Covers("k", "", at(0, 1))}; slices.Contains(answers, true) {
		t.Errorf("predicates of a nil Layer = %v, want all false", answers)
	}
	if max(l.Forgot(), l.Unseen(), l.Evicted(), l.Stable()) != 0 || l.Settle() != 0 || l.Rewind(0) != nil {
		t.Error("a nil Layer reports non-zero state")
	}
}

func TestInvariantsFindFaults(t *testing.T) {
	l := newLayer()
	l.hold("evicted", cache.Live, at(-2, 2))
	l.hold("held", cache.Live, at(-1, 2))
	l.trackDigest("absent", cache.Stamp{}, at(0, 2))
	storeOlder := func(key string) func() {
		return func() { l.checkNewer(&cache.Command{Key: key, Stamp: at(-3, 2)}, l.begin(key)) }
	}
	for want, fault := range map[string]func(){"falls": storeOlder("held"), "returns": storeOlder("evicted"), "digest": l.checkDigest} {
		if got := invariant.Catch(fault); !strings.Contains(string(got), want) {
			t.Errorf("got %q, want a violation with %q", got, want)
		}
	}
}
