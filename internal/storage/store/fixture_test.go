// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
)

const base = int64(1_700_000_000_000)

var forAnHour = &cache.Attributes{MaxLife: time.Hour}

// A fixture wraps a Table with a manual clock and minimal hooks. With the ByStamp policy, its elements
// are marked as shared and removals leave tombstones.
type fixture struct {
	*Table
	now   int64
	clock cache.Clock
}

func open(t testing.TB, c Config) *fixture {
	g := &fixture{now: base, clock: cache.Clock{Node: 1}}
	c.Attr = cache.DefaultAttributes
	c.Hooks.Evicted = func(Record) bool { return false }
	c.Hooks.Expire = func(now int64, key string, hash uint64, _ int) {
		if rec, found := g.Peek(key, hash); found && !rec.Live(now) {
			g.Drop(key, hash)
		}
	}
	g.Table = New(c)
	if clobbering() {
		g.hideAllChunks()
	}
	t.Cleanup(g.Check)
	return g
}

func newTable(p Policy, shards, maxObjects int, evicted func(Record) bool) *Table {
	t := New(Config{Policy: p, Shards: shards, MaxObjects: maxObjects, Seed: 7, Hooks: Hooks{Evicted: evicted}})
	if clobbering() {
		t.hideAllChunks()
	}
	return t
}

func (t *Table) storeLocked(rec Record, hash uint64, now int64) {
	t.Lock(hash)
	defer t.Unlock(hash)
	t.Store(rec, hash, now)
}

func (t *Table) audit() error {
	if violation := invariant.Catch(t.Check); violation != "" {
		return violation
	}
	return nil
}

func text(s string) cache.Value { return cache.Value{Bytes: s} }

func (g *fixture) write(e cache.Element) {
	e.Attr = g.attrs.Of(e.Attr)
	e.Stamp, e.Accessed = g.clock.Next(g.now), g.now
	g.storeLocked(Record{Element: e, Shared: g.policy == ByStamp}, g.Hash(e.Key), g.now)
	g.Evict()
}

func (g *fixture) put(key, value string) { g.write(cache.Element{Key: key, Value: text(value)}) }

func (g *fixture) putMany(prefix string, n, size int, attr *cache.Attributes) {
	for i := range n {
		g.write(cache.Element{Key: fmt.Sprint(prefix, i), Value: text(strings.Repeat("v", size)), Attr: attr})
	}
}

func (g *fixture) remove(key string) {
	if g.policy == ByStamp {
		g.write(cache.Element{Key: key, State: cache.Tombstone})
	} else {
		g.Drop(key, g.Hash(key))
	}
}

func (g *fixture) dropLocked(key string) {
	g.Lock(g.Hash(key))
	defer g.Unlock(g.Hash(key))
	g.Drop(key, g.Hash(key))
}

// holds counts the live elements with a prefix.
func (g *fixture) holds(prefix string) (n int) {
	g.Each(func(rec Record) bool {
		if rec.Live(g.now) && strings.HasPrefix(rec.Key, prefix) {
			n++
		}
		return true
	})
	return n
}

func (g *fixture) pass(d time.Duration) { g.now += d.Milliseconds() }
