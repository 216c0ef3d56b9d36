// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"lateral/cache"
	"lateral/internal/resp/wire"
)

// tracking remembers which keys clients have in their own caches, and sends invalidations when
// they change (CLIENT TRACKING).
type tracking struct {
	f *Front

	mu     sync.Mutex         // guards the fields below
	keys   map[place][]uint64 // by id: the keys that a client read must not keep it in memory when it has gone
	limit  int                // of keys, by CONFIG SET; 0: Config.TrackedKeys
	pairs  int                // in keys
	bytes  int                // of the names in keys
	ids    map[uint64]*client // of modes
	modes  map[*client]trackMode
	prefix map[string]map[*client]bool // of BCAST; "" is every key
}

// A trackMode has the options of invalidations for a client.
type trackMode struct {
	bcast, noloop bool
	redirect      uint64 // id of the client that receives them instead, 0: itself
}

// A trackState is a client's own state of tracking.
type trackState struct {
	on bool
	trackMode
	optin, optout bool
	prefixes      []string
	caching       int8 // CLIENT CACHING for the next command: 1 yes, -1 no
	fresh         bool // set by the current command
}

func (t *tracking) init(f *Front) {
	t.f, t.keys, t.ids, t.modes, t.prefix = f, map[place][]uint64{}, map[uint64]*client{}, map[*client]trackMode{}, map[string]map[*client]bool{}
}

// before records the keys that a command is about to read.
func (s *trackState) before(c *client, cmd *command, args [][]byte) {
	switch {
	case s.bcast || cmd.flags&(readonly|tracked) != readonly|tracked,
		s.optin && s.caching <= 0, s.optout && s.caching < 0:
		return
	}
	for i := range cmd.keys(args) {
		p := c.at(args[i])
		c.f.watchers.settle(p.r) // no older change is reported after this read
		c.f.tracking.remember(c, p)
	}
}

// settle resets CLIENT CACHING after the command that it applied to.
func (s *trackState) settle() {
	if s.fresh {
		s.fresh = false
		return
	}
	s.caching = 0
}

func (s *trackState) forget() { s.caching, s.fresh = 0, false }

func (t *tracking) remember(c *client, p place) {
	if len(p.name) > cache.MaxKey {
		return // there is nothing and never will be
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	has := t.keys[p]
	if slices.Contains(has, c.id) {
		return
	}
	for old := range t.keys { // any of them
		if t.room(p.name, len(has) > 0) {
			break
		}
		t.tell(old, 0)
	}
	if has = t.keys[p]; len(has) == 0 {
		p = p.keep()
		t.bytes += len(p.name)
	}
	t.keys[p] = append(has, c.id)
	t.pairs++
}

// resize sets the limit of keys, and invalidates those beyond it.
func (t *tracking) resize(limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = limit
	for p := range t.keys {
		if len(t.keys) <= limit {
			break
		}
		t.tell(p, 0)
	}
}

func (t *tracking) prefixes() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.prefix)
}

// room reports whether one more key may be recorded.
func (t *tracking) room(name string, known bool) bool {
	n := cmp.Or(t.limit, t.f.c.TrackedKeys)
	return t.pairs < trackedPairs*n && (known || len(t.keys) < n && t.bytes+len(name) <= max(trackedBytes*n, cache.MaxKey))
}

// start sends invalidations to a client from now on.
func (t *tracking) start(c *client, m trackMode, prefixes []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.modes[c], t.ids[c.id] = m, c
	for _, p := range prefixes {
		if t.prefix[p] == nil {
			t.prefix[p] = map[*client]bool{}
		}
		t.prefix[p][c] = true
	}
}

// leave ends that. The keys that the client read stay, with its id, until they change, are
// dropped to make room, or no client tracks any more.
func (t *tracking) leave(c *client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.modes[c]; !ok {
		return
	}
	delete(t.modes, c)
	delete(t.ids, c.id)
	if len(t.modes) == 0 {
		t.keys, t.pairs, t.bytes = map[place][]uint64{}, 0, 0
	}
	for _, p := range c.track.prefixes {
		if delete(t.prefix[p], c); len(t.prefix[p]) == 0 {
			delete(t.prefix, p)
		}
	}
}

// heard sends invalidations for some events.
func (t *tracking) heard(r *region, events []cache.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.modes) == 0 {
		return
	}
	for i := range events {
		e := &events[i]
		name := e.Element.Key
		switch {
		case e.Kind == cache.Missed, e.Kind == cache.Removed && (e.Op == cache.RemoveAll || e.Op == cache.RemoveTag):
			t.flush()
		case e.Kind == cache.Removed && e.Op == cache.RemoveGroup: // clients cannot name groups
		case e.Kind == cache.Removed && cache.IsPrefix(name):
			t.tellPrefix(r, name)
		default:
			t.tell(place{r, name}, e.Caller)
			t.broadcast(r, name, e.Caller)
		}
	}
}

// tell sends the clients that have read a key an invalidation, and forgets the key.
func (t *tracking) tell(p place, caller uint64) {
	has, ok := t.keys[p]
	if !ok {
		return
	}
	delete(t.keys, p)
	t.pairs -= len(has)
	t.bytes -= len(p.name)
	if key, ok := keyOf(p.name); ok {
		for _, id := range has {
			if c := t.ids[id]; c != nil && !t.modes[c].bcast { // it may have changed its mode since
				t.invalidate(c, []string{key}, caller)
			}
		}
	}
}

func (t *tracking) tellPrefix(r *region, name string) {
	for p := range t.keys {
		if p.r == r && strings.HasPrefix(p.name, name) {
			t.tell(p, 0)
		}
	}
	for prefix, clients := range t.prefix {
		if strings.HasPrefix(prefix, name) || strings.HasPrefix(name, prefix) {
			for c := range clients { // which keys were removed is not known
				t.invalidate(c, nil, 0)
			}
		}
	}
}

func (t *tracking) broadcast(r *region, name string, caller uint64) {
	if len(t.prefix) == 0 {
		return
	}
	key, ok := keyOf(name)
	if !ok {
		return
	}
	for prefix, clients := range t.prefix {
		if strings.HasPrefix(key, prefix) {
			for c := range clients {
				t.invalidate(c, []string{key}, caller)
			}
		}
	}
}

// flush tells all clients to clear their caches.
func (t *tracking) flush() {
	clear(t.keys)
	t.pairs, t.bytes = 0, 0
	for c := range t.modes {
		t.invalidate(c, nil, 0)
	}
}

// flushRegion tells all clients to clear their caches, if one may hold a key of a region.
func (t *tracking) flushRegion(r *region) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cached := len(t.prefix) > 0
	for p := range t.keys {
		if p.r == r {
			cached = true
			break
		}
	}
	if cached {
		t.flush()
	}
}

// invalidated is the channel on which clients of RESP2 receive invalidations.
const invalidated = "__redis__:invalidate"

// invalidate sends a client, or the one that it redirects to, the invalidation of some keys;
// nil is all.
func (t *tracking) invalidate(c *client, keys []string, caller uint64) {
	m, ok := t.modes[c]
	if !ok || m.noloop && caller&callerMask == c.caller && caller != 0 {
		return
	}
	to := c
	if m.redirect != 0 {
		if to = t.f.client(m.redirect); to == nil {
			if c.pushes.three() {
				c.pushes.add(func(w *wire.Writer) {
					w.Push(2)
					w.Bulk("tracking-redir-broken")
					w.Int(int64(m.redirect))
				})
			}
			return
		}
	}
	three := to.pushes.three()
	if !three && (m.redirect == 0 || !t.f.subs.hears(to, invalidated)) {
		return
	}
	to.pushes.add(func(w *wire.Writer) {
		if three {
			w.Push(2)
			w.Bulk("invalidate")
		} else {
			w.Push(3)
			w.Bulk("message")
			w.Bulk(invalidated)
		}
		if keys == nil {
			w.Null()
			return
		}
		w.Array(len(keys))
		for _, k := range keys {
			w.Bulk(k)
		}
	})
}
