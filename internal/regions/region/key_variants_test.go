// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/storage/store"
)

// equalObjects returns the cache keys of two equal Java lists that serialize differently, because
// the first refers to the same String object twice.
func equalObjects() (shared, canonical string) {
	id := &javaser.String{S: "7"}
	key := func(second javaser.Value) string {
		stream, _ := javaser.Encode(javaser.List([]javaser.Value{id, second}))
		return cache.JavaKey('O', string(stream))
	}
	return key(id), key(&javaser.String{S: "7"})
}

func (a *recorder) hasRemoval(key string) bool {
	return slices.ContainsFunc(a.changes, func(c cache.Change) bool { return c.Op == cache.Remove && c.Element.Key == key })
}

func TestVariantsAreOneKey(t *testing.T) {
	shared, canonical := equalObjects()
	g := open(t, Replicate, Settings{MaxObjects: -1})
	g.do(cache.Command{Op: cache.Remove, Key: shared})
	g.put(canonical, "41")
	for _, op := range []cache.Op{cache.Get, cache.Expire, cache.PutIfAbsent} {
		if !g.do(cache.Command{Op: op, Key: shared, Value: text("x")}).Found {
			t.Errorf("%s misses the other variant", op)
		}
	}
}

func TestVariantsAreRemovedAtPeers(t *testing.T) {
	shared, canonical := equalObjects()
	for _, op := range []cache.Op{cache.Remove, cache.Put, cache.Update} {
		g := open(t, Invalidate, Settings{MaxObjects: -1})
		g.do(cache.Command{Op: op, Key: canonical})
		if !g.peers.hasRemoval(shared) || !g.peers.hasRemoval(canonical) {
			t.Errorf("%s sends only %s, want removals of both variants", op, g.peers.take())
		}
	}
}

// oldFile is a disk with one element.
type oldFile struct {
	recorder
	held cache.Element
}

func (f *oldFile) Look(key string) (cache.Element, cache.KnownState) {
	if key != f.held.Key || f.hasRemoval(key) {
		return cache.Element{}, cache.KnownAbsent
	}
	return f.held, cache.KnownLive
}

func TestVariantsOnDiskAreOverwritten(t *testing.T) {
	shared, canonical := equalObjects()
	for _, mode := range []Mode{Replicate, Invalidate} {
		file := &oldFile{held: cache.Element{Key: shared, Value: text("old"), Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(base-9, 2)}}
		g := open(t, mode, Settings{MaxObjects: -1, Auxiliaries: []Binding{{Kind: cache.Disk, Aux: file}}})
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: canonical, Value: text("new"), Stamp: cache.StampAt(base, 2)})
		e, _ := g.Get(base, shared)
		if !file.hasRemoval(shared) || e.Value.Bytes != "new" {
			t.Errorf("%s: the value is %q, and the disk was sent %q; want new, and a removal of the old variant", mode, e.Value.Bytes, file.take())
		}
	}
}

func TestEscapedTextMissesAtOnce(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	if _, _, result := g.Read(base, cache.PlainKey("\x00a")); result != store.Miss {
		t.Errorf("Read = %d, want Miss", result)
	}
}
