// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

const (
	lease   = 2 * time.Second
	process = cache.NodeID(7)
)

// mapStore implements Store with a map.
type mapStore map[string]string

func (s mapStore) Put(_, key, value string) error { s[key] = value; return nil }
func (s mapStore) Drop(_, key string)             { delete(s, key) }
func (s mapStore) Clear()                         { clear(s) }
func (s mapStore) Charge(int64)                   {}
func (s mapStore) MaxAbsent() int                 { return 2 }

// A pipe is one direction of a link.
type pipe struct {
	queue []string
	cut   bool
}

func (p *pipe) Idle() bool { return len(p.queue) == 0 }

func (p *pipe) Send(message []byte) {
	if !p.cut {
		p.queue = append(p.queue, string(message))
	}
}

func (p *pipe) take() (message string, found bool) {
	if len(p.queue) == 0 {
		return "", false
	}
	message, p.queue = p.queue[0], p.queue[1:]
	return message, true
}

type value struct {
	text    string
	expires int64
}

// A world models a primary and one light host, which caches keys under a lease. The log holds the state of all
// keys after each change.
type world struct {
	now       Time
	directory Directory
	holder    *Holder
	store     mapStore
	up, down  *pipe
	entries   int
	log       []map[string]value
	committed int
}

func newWorld(entries int) *world {
	w := &world{now: time.Second, store: mapStore{}, entries: entries, log: []map[string]value{{"a": {text: "0"}}}}
	w.holder = NewHolder(w.store)
	w.directory.Begin(w.clock, lease, nil)
	w.reconcile()
	w.link()
	w.deliverAll()
	return w
}

func (w *world) reconcile() (leased []cache.NodeID) {
	terms := Terms{Lease: lease, Until: w.now + lease, Listed: []cache.NodeID{process}, Entries: w.entries}
	return w.directory.Reconcile(w.now, terms, func(cache.NodeID) bool { return true }, func(cache.NodeID) bool { return false })
}

func (w *world) link() {
	w.up, w.down = new(pipe), new(pipe)
	w.holder.Begin(w.now, w.up.Send)
}

func (w *world) deliverUp() {
	if message, found := w.up.take(); found {
		must(w.directory.Receive(w.now, w.now.Milliseconds(), process, w.down, message))
	}
}

func (w *world) deliverDown() {
	if message, found := w.down.take(); found {
		must(w.holder.Receive(w.now, message))
	}
}

func (w *world) deliverAll() {
	for i := 0; i < 1000 && len(w.up.queue)+len(w.down.queue) > 0; i++ {
		w.deliverUp()
		w.deliverDown()
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (w *world) live(v value) value {
	if v.expires != 0 && w.now.Milliseconds() >= v.expires {
		return value{}
	}
	return v
}

func (w *world) grant(key string) bool {
	last := w.log[len(w.log)-1][key]
	changing := slices.ContainsFunc(w.log[w.committed:], func(state map[string]value) bool { return state[key] != last })
	v := w.live(last)
	return !changing && w.directory.Grant(process, "R", key, v.expires, []byte(v.text))
}

func (w *world) write(key string, expires int64) {
	w.directory.Changing("R", key, uint64(len(w.log)-1))
	next := maps.Clone(w.log[len(w.log)-1])
	next[key] = value{fmt.Sprint(len(w.log)), expires}
	w.log = append(w.log, next)
}

func (w *world) cut() { w.up.queue, w.up.cut, w.down.queue, w.down.cut = nil, true, nil, true }

// read returns the light host's cached value, and whether the host may serve it. The host's wall clock is stuck at 0.
func (w *world) read(key string) (text string, local bool) {
	g := w.holder.Find("R", key)
	text = w.store[key]
	return text, g != nil && w.holder.Allows(g, w.now, 0)
}

var steps = []struct {
	name string
	take func(w *world)
}{
	{"grant a", func(w *world) { w.grant("a") }},
	{"grant b", func(w *world) { w.grant("b") }},
	{"write a", func(w *world) { w.write("a", 0) }},
	{"write b with a TTL", func(w *world) { w.write("b", w.now.Milliseconds()+1000) }},
	{"recall a", func(w *world) { w.directory.Invalidate("R", "a", &Wait{Done: func() {}}) }},
	{"flush", func(w *world) {
		w.directory.ChangingMany(uint64(len(w.log) - 1))
		w.log = append(w.log, map[string]value{})
	}},
	{"evict a", func(w *world) { w.holder.Release("R", "a"); delete(w.store, "a") }},
	{"up", (*world).deliverUp},
	{"down", (*world).deliverDown},
	{"renew", func(w *world) { w.holder.Renew(w.now) }},
	{"wait", func(w *world) { w.now += lease * 3 / 5; w.reconcile() }},
	{"cut", (*world).cut},
	{"link", (*world).link},
	{"next primary", func(w *world) {
		leased := w.reconcile()
		w.cut()
		w.directory.End()
		w.directory.Begin(w.clock, lease, leased)
		w.reconcile()
	}},
}

// step runs steps[i], and commits the writes that no longer wait for an invalidation. It describes a stale
// read, or returns "" if there is none.
func (w *world) step(i int) (stale string) {
	steps[i].take(w)
	w.committed = max(w.committed, int(min(w.directory.Barrier(), uint64(len(w.log)-1))))
	for _, key := range []string{"a", "b"} {
		want := w.live(w.log[w.committed][key]).text
		if got, local := w.read(key); local && got != want {
			return fmt.Sprintf("%s is read as %q, and is %q", key, got, want)
		}
	}
	return ""
}

func (w *world) state() string {
	var b strings.Builder
	d, s, own := &w.directory, w.directory.sessions[process], w.holder.session
	fmt.Fprint(&b, w.now, w.log, w.committed, *w.up, *w.down, w.store, d.Barrier(), w.holder.lease.Load(), own.id, own.asked)
	if s != nil {
		fmt.Fprint(&b, s.id, s.until, s.asked, s.revoked, s.barrier != nil, s.lapsed, s.owesReleases)
	}
	for _, key := range []string{"a", "b"} {
		f := fingerprintOf("R", key)
		r := d.invalidations[f]
		fmt.Fprint(&b, d.table.isHeld(f), r != nil, r != nil && r.barrier != nil, own.find(f) != nil)
	}
	return b.String()
}

// TestSearch checks every short sequence of steps for stale reads and stuck writes. It runs once with a
// primary that can track both cached keys, and once with a limit of one key.
func TestSearch(t *testing.T) {
	lab.Slow(t)
	for _, entries := range []int{100, 1} {
		seen, paths, reads := map[string]bool{}, [][]int{nil}, 0
		for range lab.Count(5, 7) {
			var longer [][]int
			for _, path := range paths {
				for next := range steps {
					taken := append(slices.Clip(path), next)
					w := replay(t, entries, taken)
					if state := w.state(); !seen[state] {
						seen[state], longer = true, append(longer, taken)
						reads += w.holder.Len()
						checkProgress(t, w, taken)
					}
				}
			}
			paths = longer
		}
		if reads == 0 {
			t.Errorf("no key was held in %d states", len(seen))
		}
	}
}

func replay(t *testing.T, entries int, path []int) *world {
	w := newWorld(entries)
	for _, i := range path {
		if stale := w.step(i); stale != "" {
			t.Fatalf("after %s: %s", describe(path), stale)
		}
	}
	if w.directory.table.entries > entries {
		t.Fatalf("after %s the directory has %d entries", describe(path), w.directory.table.entries)
	}
	return w
}

// checkProgress lets the caching host's lease expire, and checks that no write still waits for that host.
func checkProgress(t *testing.T, w *world, path []int) {
	w.now += withClockMargin(lease)
	w.reconcile()
	if w.directory.Barrier() < uint64(len(w.log)) || len(w.directory.invalidations) > 0 {
		t.Fatalf("after %s and a silent lease, writes still wait", describe(path))
	}
}

func describe(path []int) string {
	var names []string
	for _, i := range path {
		names = append(names, steps[i].name)
	}
	return strings.Join(names, ", ")
}

func (w *world) clock() Time { return w.now }
