// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// An in-place write has the same result as reading the value and applying a modified copy.
func TestInPlaceWriteMatchesApply(t *testing.T) {
	forSeeds(t, lab.Count[uint64](10, 2000), func(seed uint64) {
		inPlace, byApply := newPlayer(t, seed, setup{}), newPlayer(t, seed, setup{})
		inPlace.noSeries, byApply.noSeries, byApply.byApply = true, true, true
		// Test idle timeouts and rollbacks separately, because the two write paths differ in whether a rolled-back
		// write counts as an access.
		idles := seed%2 == 0
		inPlace.noIdling, byApply.noIdling = !idles, !idles
		inPlace.noRollback, byApply.noRollback = idles, idles
		for range 20 {
			inPlace.play(8)
			byApply.play(8)
			inPlace.mustEqual("a write in place", inPlace.contents(), byApply.contents())
		}
		inPlace.audit()
	})
}

func TestTTLIgnoresFasterClocks(t *testing.T) {
	h := newHost(t, setup{})
	d := h.dbs[0]
	h.clock.Observe(h.now, cache.StampAt(h.now+30, 2))
	for _, op := range []cache.Op{cache.Put, cache.Put, cache.Expire} {
		d.apply(&db.Writer{Now: h.now, Began: h.now}, cache.Command{Op: op, Key: "k", Value: text("v"), Attr: lasting(time.Second)})
		if e, _ := d.table.Get(h.now, "k"); store.LifeEnd(&e) != h.now+1000 {
			t.Errorf("after %s the key lives for %d ms, want 1000", op, store.LifeEnd(&e)-h.now)
		}
	}
}

func TestConditions(t *testing.T) {
	d := newHost(t, setup{}).dbs[0]
	seen := d.put("k", "first").Stamp
	for name, c := range map[string]cache.Command{
		"a put of an absent key":     {Op: cache.Put, Seen: new(cache.Stamp)},
		"a put of another version":   {Op: cache.Put, Seen: new(cache.StampAt(5, 5))},
		"a removal":                  {Op: cache.Remove, Seen: new(cache.StampAt(5, 5))},
		"a change of another TTL":    {Op: cache.Expire, Seen: &seen, SeenAttr: lasting(time.Second)},
		"a put of a key that is new": {Op: cache.PutIfAbsent},
	} {
		c.Key = "k"
		rep := d.do(c)
		if rep.Conflict == (c.Op == cache.PutIfAbsent) || !rep.Found || rep.Element.Value.Bytes != "first" || len(d.host.log) != 1 {
			t.Errorf("%s: reply = %+v, want the write rejected and the old value returned", name, rep)
		}
	}
	removal := cache.Command{Op: cache.Remove, Key: "k", Seen: &seen}
	if first, second := d.do(removal), d.do(removal); first.Conflict || !first.Found || !second.Conflict || second.Found {
		t.Errorf("the first removal: %+v, the second: %+v; want a success and then a conflict", first, second)
	}
}

// If a key is evicted between a read and a conditional write, the write conflicts only if the key was also changed.
func TestWriteOfAnEvictedKeyChecksGeneration(t *testing.T) {
	for _, meanwhile := range []cache.Command{{Op: cache.Get}, {Op: cache.Put, Key: "k"}, {Op: cache.Remove, Key: "k"},
		{Op: cache.RemoveAll}, {Op: cache.Expire, Key: "k", Attr: lasting(time.Second)}} {
		d := newHost(t, setup{tiered: true, maxKeys: 1}).dbs[0]
		seen, generation := d.put("k", "1").Stamp, d.Generation("k")
		changed := meanwhile.Op != cache.Get
		if changed {
			d.do(meanwhile)
		}
		d.host.now++
		d.put("other", "v")
		rep := d.do(cache.Command{Op: cache.Put, Key: "k", Value: text("3"), Seen: &seen, SeenGeneration: generation})
		if rep.Conflict != changed {
			t.Errorf("after %s: conflict is %t, want %t", meanwhile.Op, rep.Conflict, changed)
		}
	}
}

func TestApplyRefusesWhatExceedsALimit(t *testing.T) {
	h := newHost(t, setup{})
	for key, want := range map[string]error{"": cache.ErrKey, "prefix:": cache.ErrKey, strings.Repeat("k", cache.MaxKey+1): cache.ErrTooLarge} {
		_, err := h.dbs[0].Apply(&db.Writer{Now: h.now}, &cache.Command{Op: cache.Put, Key: key})
		admitted := true
		h.dbs[0].write(false, key, func(w *db.Write) { admitted = w.Admits(1, nil) })
		if !errors.Is(err, want) || admitted || len(h.log) > 0 {
			t.Errorf("Apply(%.9q) = %v, admitted = %v; want %v, false", key, err, admitted, want)
		}
	}
}

func TestKeptValueOfAnEditIsOverwritten(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	for _, fields := range []int{8, 1000} { // cover both hash encodings: packed and tree
		d := newHost(t, setup{}).dbs[0]
		d.putHash("hash", fields)
		var kept, seen string
		for range 2 { // the second round checks that the first did not overwrite the stored value
			d.write(false, "hash", func(w *db.Write) {
				w.Edit(collection.Hash, func(e *collection.Edit) bool {
					kept, _ = e.Get("7")
					seen = strings.Clone(kept)
					return true
				})
			})
			if seen != "old" || kept != poisoned(3) {
				t.Fatalf("%d fields: the callback saw %q and kept %q, want old and poisoned bytes", fields, seen, kept)
			}
		}
	}
}

func TestWriteKeepsNoArgument(t *testing.T) {
	h := newHost(t, setup{})
	d := h.dbs[0]
	var q request
	for _, size := range []int{0, 1, 100, store.MaxPrivate - 1, store.MaxPrivate + 1} {
		value, attr := strings.Repeat("v", size), lasting(time.Hour)
		d.write(true, q.arg("k"), func(w *db.Write) { w.SetText(q.arg("1"), "", attr) })
		d.write(true, q.arg("k"), func(w *db.Write) { w.Rewrite(q.arg(value)) })
		q.end()
		*attr = cache.Attributes{}
		h.tx.Commit()
		if e, _ := d.table.Get(h.now, "k"); e.Key != "k" || e.Value.Bytes != value || e.Attr.MaxLife != time.Hour {
			t.Errorf("%d bytes: %q is %.9q with %+v, want the key, value and TTL as written", size, e.Key, e.Value.Bytes, e.Attr)
		}
	}
	for _, fields := range []int{8, 1000} {
		key := fmt.Sprint("hash", fields)
		d.putHash(key, fields)
		// Cover values that fit the arena and values that do not, with and without overwriting in place.
		for _, value := range []string{"one", "two", "", strings.Repeat("v", 2000)} {
			d.write(false, q.arg(key), func(w *db.Write) {
				w.Edit(collection.Hash, func(e *collection.Edit) bool {
					e.Set(q.arg("field"), q.arg(value))
					e.Remove(q.arg("7"))
					return true
				})
			})
			q.end()
			e, _ := d.table.Get(h.now, key)
			hash := e.Value.Held.(*collection.Collection)
			if got, ok := hash.Get("field"); !ok || got != value || hash.Has("7") || e.Key != key {
				t.Errorf("%d fields: the field of %q is %.9q, want %.9q", fields, e.Key, got, value)
			}
		}
	}
	replica := h.newCopy()
	h.mustMatch("a follower", replica, replica.follow(h.log), false)
}

// A view is a database's content as reconstructed from its change events.
type view map[string]cache.Element

// learn applies an event to the view. It returns an error if the event contradicts earlier events.
func (v view) learn(event *cache.Event) error {
	e := event.Element
	old, found := v[e.Key]
	switch {
	case event.Kind == cache.Removed && (event.Op != cache.Remove || cache.IsPrefix(e.Key)):
		maps.DeleteFunc(v, func(key string, held cache.Element) bool { return store.InRange(event.Op, e.Key, key, held.Attr) })
		return nil
	case event.Kind == cache.Written && e.Attr == nil: // fields have expired
		v[e.Key] = old
	case event.Kind == cache.Written:
		v[e.Key] = e
	default:
		delete(v, e.Key)
	}
	if lost := event.Kind != cache.Written && event.Kind != cache.Removed; found != (event.Found || lost) {
		return fmt.Errorf("%s of %s, which was there: %v", event.Kind, e.Key, found)
	}
	return nil
}

// Replaying the change events reproduces the database's keys, on the primary and on a replica.
func TestEventsDescribeTheKeys(t *testing.T) {
	forSeeds(t, lab.Count[uint64](15, 3000), func(seed uint64) {
		p := newPlayer(t, seed, sometimesBounded(seed))
		replica := p.newCopy()
		interest := []store.Interest{store.Keys, store.Values}[seed%2]
		watchers := map[*database]*store.Watcher{}
		for _, d := range append(p.dbs[:], replica.dbs[:]...) {
			watchers[d] = d.table.Watchers().Watch(store.MaxWatch)
			watchers[d].SetInterest(interest)
		}
		p.play(150)
		replica.now = p.now
		p.must(replica.follow(p.log))
		for d, w := range watchers {
			known := view{}
			for _, event := range w.Take() {
				p.must(known.learn(&event))
			}
			p.mustEqual("counting the events", fmt.Sprint(len(known)), fmt.Sprint(d.table.Len()))
			for key, e := range known {
				rec, _ := d.table.Lookup(key)
				p.mustEqual("the last event", fmt.Sprint(e.Stamp, collection.KindOf(&e.Value)), fmt.Sprint(rec.Stamp, collection.KindOf(&rec.Value)))
				if interest == store.Values {
					p.mustEqual("its value", describe(e.Value), describe(rec.Value))
				}
			}
		}
	})
}

func TestWatcherGetsOnlyItsInterest(t *testing.T) {
	h := newHost(t, setup{maxKeys: 1})
	d := h.dbs[0]
	const all = "written written evicted expired removed "
	wants := map[store.Interest]string{store.None: "", store.Losses: "evicted expired ", store.Keys: all, store.Values: all}
	watchers := map[store.Interest]*store.Watcher{}
	for interest := range wants {
		watchers[interest] = d.table.Watchers().Watch(100)
		watchers[interest].SetInterest(interest)
	}
	for _, key := range []string{"a", "b"} {
		d.do(cache.Command{Op: cache.Put, Key: key, Attr: lasting(time.Second)})
	}
	h.now += 2000
	d.do(cache.Command{Op: cache.Remove, Key: "b"})
	for interest, w := range watchers {
		got := ""
		for _, e := range w.Take() {
			got += e.Kind.String() + " "
		}
		if got != wants[interest] {
			t.Errorf("interest %d gets %q, want %q", interest, got, wants[interest])
		}
	}
}

// A change records its value only if a watcher wants values at that time. A watcher added later gets a Missed event.
func TestWatcherThatOpensInATransactionGetsNoEmptyValue(t *testing.T) {
	h := newHost(t, setup{})
	d := h.dbs[0]
	ofKeys := d.table.Watchers().Watch(10)
	ofKeys.SetInterest(store.Keys)
	d.write(true, "k", func(w *db.Write) { w.SetText("value", "", nil) })
	ofValues := d.table.Watchers().Watch(10)
	h.tx.Commit()
	if events := ofValues.Take(); len(events) != 1 || events[0].Kind != cache.Missed {
		t.Errorf("the new watcher gets %v, want one Missed event", events)
	}
	if events := ofKeys.Take(); len(events) != 1 || events[0].Kind != cache.Written {
		t.Errorf("the earlier watcher gets %v, want one Written event", events)
	}
}
