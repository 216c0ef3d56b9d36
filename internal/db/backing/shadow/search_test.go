// SPDX-License-Identifier: Apache-2.0

package shadow

import (
	"fmt"
	"slices"
	"testing"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/testutil/lab"
)

const key = "k"

// A world has one key, a tier, a primary that is lost at some point, and the host that follows it until then. That host
// has the real Unconfirmed and Pins, and uses them as package backing does.
type world struct {
	log     []write
	applied int           // by the follower, which commits them
	held    bool          // by its memory
	tier    cache.Element // the version with the largest stamp that it has been sent

	unconfirmed *Unconfirmed
	confirmed   func() // while a request is under way
	awaited     int    // the writes that the primary has had when that arrived; -1 before

	leads  bool
	queue  *cache.Element
	taking *Changes       // of a takeover of the key that is under way
	stored *cache.Element // what that has read

	pins Pins
	pin  *Pin
	read *cache.Element // what the holder of the pin has read
}

type write struct {
	result cache.Element
	effect *journal.Put // nil if the log has the result
}

func newWorld() *world {
	w := &world{unconfirmed: NewUnconfirmed(), held: true, applied: 1}
	w.log = []write{{result: w.version("0")}}
	w.tier = w.latest()
	return w
}

func (w *world) latest() cache.Element { return w.log[len(w.log)-1].result }

// version returns the next one; "" is a removal.
func (w *world) version(text string) cache.Element {
	e := cache.Element{Key: key, Stamp: cache.StampAt(int64(1+len(w.log)), 1), State: cache.Tombstone}
	if text != "" {
		e.State, e.Attr, e.Value.Bytes = cache.Live, &cache.DefaultAttributes, text
	}
	return e
}

func (w *world) write(next write) {
	w.log = append(w.log, next)
	if w.leads {
		w.applied, w.held, w.queue = len(w.log), true, &next.result
		w.pins.Note(cache.Put, &next.result)
		w.unconfirmed.End(key, func() {})
	}
}

func (w *world) append() {
	old := w.latest()
	next := w.version(old.Value.Bytes + "+")
	effect := &journal.Put{Change: cache.Change{Op: cache.Put, Element: next, Replaced: old.Stamp}}
	patch := changelog.AppendDifference(changelog.BeginPatch(nil, len(next.Value.Bytes)), old.Value.Bytes, next.Value.Bytes)
	effect.Element.Value = cache.Value{Bytes: string(patch), Form: changelog.FormPatch}
	w.write(write{next, effect})
}

func (w *world) apply() {
	next := w.log[w.applied]
	w.applied++
	if next.effect != nil && !w.held {
		w.unconfirmed.KeepEffect(next.effect)
		return
	}
	w.held = true
	w.unconfirmed.KeepResult(next.result)
}

func (w *world) store(e cache.Element) {
	if w.tier.Stamp.Before(e.Stamp) {
		w.tier = e
	}
}

// fetch is remote.Tier.Fetch.
func (w *world) fetch() cache.Element {
	if w.queue != nil {
		return *w.queue
	}
	return w.tier
}

func (w *world) isTakenOver() bool {
	_, found := w.unconfirmed.ChangesOf(key)
	return w.leads && !found
}

func (w *world) endTakeover() {
	e, changed := w.taking.Result(*w.stored)
	w.unconfirmed.End(key, func() {
		if changed {
			w.queue = &e
		}
	})
	w.taking, w.stored = nil, nil
}

var maxWrites = lab.Count(2, 4)

func (w *world) mayWrite() bool { return len(w.log) <= maxWrites }

var steps = []struct {
	name     string
	possible func(*world) bool
	take     func(*world)
}{
	{"set", (*world).mayWrite, func(w *world) { w.write(write{result: w.version(fmt.Sprint(len(w.log)))}) }},
	{"remove", (*world).mayWrite, func(w *world) { w.write(write{result: w.version("")}) }},
	{"append", func(w *world) bool { return w.mayWrite() && !w.leads && w.latest().State == cache.Live }, (*world).append},
	{"apply", func(w *world) bool { return w.applied < len(w.log) }, (*world).apply},
	{"evict", func(w *world) bool { return w.held }, func(w *world) { w.held = false }},
	{"store", func(w *world) bool { return !w.leads }, func(w *world) { w.store(w.log[w.applied-1].result) }},

	{"ask", func(w *world) bool { return !w.leads && w.confirmed == nil }, func(w *world) { w.confirmed, w.awaited = w.unconfirmed.Age(), -1 }},
	{"request arrives", func(w *world) bool { return !w.leads && w.confirmed != nil && w.awaited < 0 }, func(w *world) { w.awaited = len(w.log) }},
	{"request fails", func(w *world) bool { return w.confirmed != nil }, func(w *world) { w.confirmed = nil }},
	{"confirm", func(w *world) bool {
		return w.confirmed != nil && w.awaited > 0 && w.tier.Stamp.UnixMilli() >= int64(w.awaited)
	}, func(w *world) {
		w.confirmed()
		w.confirmed = nil
	}},

	{"take over", func(w *world) bool { return !w.leads }, func(w *world) { w.leads, w.log = true, w.log[:w.applied] }},
	{"find changes", func(w *world) bool { return w.leads && !w.isTakenOver() && w.taking == nil }, func(w *world) {
		kept, _ := w.unconfirmed.ChangesOf(key)
		w.taking = &kept
	}},
	{"read their base", func(w *world) bool { return w.taking != nil && w.stored == nil }, func(w *world) { w.stored = new(w.fetch()) }},
	{"queue them", func(w *world) bool { return w.stored != nil }, (*world).endTakeover},
	{"flush", func(w *world) bool { return w.queue != nil }, func(w *world) {
		w.store(*w.queue)
		w.queue = nil
	}},

	{"pin", func(w *world) bool { return w.leads && w.pin == nil }, func(w *world) { w.pin = w.pins.Pin(key) }},
	{"read", func(w *world) bool { return w.pin != nil && w.read == nil && w.isTakenOver() }, func(w *world) { w.read = new(w.fetch()) }},
	{"fill", func(w *world) bool { return w.read != nil }, func(w *world) { w.pin.Fill(*w.read, w.read.State == cache.Live) }},
	{"release", func(w *world) bool { return w.pin != nil }, func(w *world) {
		w.pin.Release()
		w.pin, w.read = nil, nil
	}},
}

// stale returns what a client would be given in place of the last write, or "".
func (w *world) stale() string {
	want := w.latest().Value.Bytes
	if e, _, known := w.pins.Pinned(key); known && e.Value.Bytes != want {
		return fmt.Sprintf("the pin has %q, want %q", e.Value.Bytes, want)
	}
	if e := w.fetch(); w.isTakenOver() && e.Value.Bytes != want {
		return fmt.Sprintf("the tier has %q, want %q", e.Value.Bytes, want)
	}
	return ""
}

// state is equal for worlds that have the same future.
func (w *world) state() string {
	text := func(e *cache.Element) string {
		if e == nil {
			return "-"
		}
		return fmt.Sprint(e.Stamp.UnixMilli(), e.Value.Bytes)
	}
	changes := func(c *Changes) string {
		if c == nil {
			return "-"
		}
		return fmt.Sprint(text(c.result), len(c.effects))
	}
	var log []string
	for _, x := range w.log[w.applied-1:] {
		log = append(log, text(&x.result))
	}
	u := w.unconfirmed
	older, newer := u.older.keys[key], u.newer.keys[key]
	pinned, _, known := w.pins.Pinned(key)
	return fmt.Sprintln(log, w.held, text(&w.tier), changes(&older), changes(&newer), u.older.keys == nil, w.confirmed != nil, w.awaited,
		w.leads, text(w.queue), changes(w.taking), text(w.stored), w.pin != nil, text(w.read), text(&pinned), known)
}

func replay(path []int) *world {
	w := newWorld()
	for _, step := range path {
		steps[step].take(w)
	}
	return w
}

// TestSearch visits every state that a few writes can lead to.
func TestSearch(t *testing.T) {
	lab.Slow(t)
	seen, taken := map[string]bool{}, map[int]bool{}
	for paths := [][]int{nil}; len(paths) > 0; paths = paths[1:] {
		before := replay(paths[0])
		for i, step := range steps {
			if !step.possible(before) {
				continue
			}
			path := append(slices.Clone(paths[0]), i)
			w := replay(path)
			if why := w.stale(); why != "" {
				t.Fatalf("%s after %q", why, names(path))
			}
			taken[i] = true
			if state := w.state(); !seen[state] {
				seen[state], paths = true, append(paths, path)
			}
		}
	}
	if len(taken) < len(steps) {
		t.Errorf("%d of %d steps were taken", len(taken), len(steps))
	}
	t.Logf("%d states", len(seen))
}

func names(path []int) (all []string) {
	for _, step := range path {
		all = append(all, steps[step].name)
	}
	return all
}
