// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/redistest"
)

const epoch = 1_700_000_000_000

// edited returns the set "k" after node has changed base at time ms. For example, the changes "a -b"
// add a and remove b. base may be the zero Element.
func edited(base cache.Element, node cache.NodeID, ms int64, changes string) cache.Element {
	members := collection.Empty(collection.Set)
	if hasMembers(&base) {
		members, _ = collection.Of(base.Value, base.Stamp)
	}
	edit := members.Edit()
	for name := range strings.FieldsSeq(changes) {
		if gone, ok := strings.CutPrefix(name, "-"); ok {
			edit.Remove(gone)
		} else {
			edit.Set(name, "")
		}
	}
	s := cache.StampAt(epoch+ms, node)
	members = members.Merge(edit.Commit(members, s, 0), s.Time)
	e := cache.Element{Key: "k", Value: members.Value(), Attr: &cache.DefaultAttributes, Stamp: s, Accessed: epoch + ms}
	if members.Len() == 0 {
		e.State, e.Attr = cache.Tombstone, nil
	}
	return e
}

func deleted(node cache.NodeID, ms int64) cache.Element {
	return cache.Element{Key: "k", Stamp: cache.StampAt(epoch+ms, node), State: cache.Tombstone}
}

// stored returns the element that a reader gets if the server holds the given versions.
func stored(versions ...cache.Element) cache.Element {
	hash := map[string]string{}
	for _, e := range versions {
		hash[format.Field(&e)] = format.Value(&e)
	}
	return resolve(versionsOf("k", hash))
}

func namesOf(e cache.Element) string {
	if e.State != cache.Live {
		return ""
	}
	members, _ := collection.Of(e.Value, e.Stamp)
	var names []string
	for m := range members.All() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestResolve(t *testing.T) {
	var none cache.Element
	base := edited(none, 1, 0, "x y")
	var many, removals string
	for i := range 3000 {
		many += fmt.Sprint(" m", i)
		removals += fmt.Sprint(" -m", i)
	}
	large := edited(none, 1, 0, "x"+many)
	const hour = 3_600_000
	for name, c := range map[string]struct {
		versions []cache.Element
		want     string
	}{
		"additions":              {[]cache.Element{edited(base, 1, 1, "a"), edited(base, 3, 2, "b")}, "a b x y"},
		"two creations":          {[]cache.Element{edited(none, 1, 1, "a"), edited(none, 3, 2, "b")}, "a b"},
		"an earlier removal":     {[]cache.Element{edited(base, 1, 1, "-x"), edited(base, 3, 2, "b")}, "b y"},
		"emptying spares a push": {[]cache.Element{edited(base, 1, 1, "a"), edited(base, 3, 2, "-x -y")}, "a"},
		"a later DEL":            {[]cache.Element{base, deleted(3, 1)}, ""},
		"a new set after DEL":    {[]cache.Element{base, deleted(3, 1), edited(none, 3, 2, "b")}, "b"},
		"a late write before DEL": {
			[]cache.Element{edited(base, 1, 1, "a"), stored(deleted(3, 2), edited(none, 3, 3, "b"))}, "b"},
		"more removals than a version carries": {[]cache.Element{large, edited(large, 3, 1, removals)}, "x"},
		"a removal older than a version carries": {
			[]cache.Element{base, edited(edited(base, 3, 1, "-x"), 3, hour, "b")}, "b y"},
	} {
		got := stored(c.versions...)
		if namesOf(got) != c.want {
			t.Errorf("%s: %.80q, want %q", name, namesOf(got), c.want)
		}
		if again := stored(append(c.versions, got)...); again.Stamp != got.Stamp {
			t.Errorf("%s: the join changes when it is joined with its parts", name)
		}
	}
}

// An EXPIRE takes effect even if it carries the stamp of a version that has since been merged with
// another node's version.
func TestJoinTakesLaterTTL(t *testing.T) {
	own := edited(cache.Element{}, 3, 2, "b")
	joined := stored(edited(cache.Element{}, 1, 1, "a"), own)
	attr := cache.DefaultAttributes
	attr.Eternal, attr.MaxLife = false, time.Hour
	own.Attr = &attr
	if got := stored(joined, own); namesOf(got) != "a b" || got.Attr.MaxLife != time.Hour {
		t.Errorf("merged set = %q with %+v, want members a b and a TTL of 1h", namesOf(got), got.Attr)
	}
}

// A TTL takes effect even if a node creates a set, reads it merged with an earlier removal, and sets
// the TTL, all within one millisecond.
func TestOwnTTLWinsWithinAMillisecond(t *testing.T) {
	end, created := deleted(1, 1), edited(cache.Element{}, 1, 2, "a")
	own := stored(end, created)
	attr := cache.DefaultAttributes
	attr.Eternal, attr.MaxLife = false, time.Hour
	own.Attr = &attr
	check := func(t *testing.T, got cache.Element) {
		if namesOf(got) != "a" || got.Attr.MaxLife != time.Hour {
			t.Errorf("merged set = %q with %+v, want member a and a TTL of 1h", namesOf(got), got.Attr)
		}
	}
	t.Run("written", func(t *testing.T) {
		hash := map[string]string{}
		for _, e := range []cache.Element{end, created, own} {
			hash[format.Field(&e)] = format.Value(&e)
		}
		got, _ := away(t, masters.Config{}).joinFields(&own, hash)
		check(t, got)
	})
	t.Run("queued", func(t *testing.T) {
		tier := run(t, masters.Config{Addrs: []string{redistest.Start(t).Addr()}}, false).works()
		got, err := tier.read(t.Context(), "k", end, created, own)
		if err != nil {
			t.Fatal(err)
		}
		check(t, got)
	})
}

// If a set is removed and recreated before the queue is written, the removal still applies to the
// members that another node stored on the server.
func TestQueueKeepsTheEndOfMembers(t *testing.T) {
	var none cache.Element
	theirs := edited(none, 3, 0, "x y")
	for name, end := range map[string]cache.Element{"DEL": deleted(1, 1), "emptying": edited(theirs, 1, 1, "-x -y")} {
		for _, retried := range []bool{false, true} {
			tier := away(t, masters.Config{Now: func() time.Time { return time.UnixMilli(epoch) }})
			tier.Note(cache.Change{Op: cache.Remove, Element: end})
			if retried {
				tier.take()
			}
			created := edited(none, 1, 2, "a")
			tier.Note(cache.Change{Op: cache.Put, Element: created})
			tier.Note(cache.Change{Op: cache.Put, Element: edited(created, 1, 3, "b")})
			tier.finish(tier.writing)
			if got := namesOf(stored(append(tier.unwritten("k"), theirs)...)); got != "a b" {
				t.Errorf("%s, retried %t: members = %q, want a b", name, retried, got)
			}
		}
	}
}

// A value that is too large for the server stays in memory when the server reports an older write.
// Only a newer write by another node invalidates it.
func TestOwnWritesDoNotDropMemory(t *testing.T) {
	stamp := func(ms int64, node cache.NodeID) cache.Stamp { return cache.StampAt(epoch+ms, node) }
	for name, c := range map[string]struct {
		there, queued cache.Stamp
		dropped       bool
	}{
		"written since":        {there: stamp(1, 1)},
		"queued since":         {there: stamp(1, 3), queued: stamp(3, 1)},
		"another node's write": {there: stamp(4, 3), queued: stamp(3, 1), dropped: true},
	} {
		tier := away(t, masters.Config{MaxValue: 1})
		m := tier.c.Hear.(*memory)
		m.held["k"] = cache.Element{Key: "k", Value: cache.Value{Bytes: "large"}, Attr: &cache.DefaultAttributes, Stamp: stamp(2, 1)}
		tier.invalidated("k")
		if !c.queued.IsZero() {
			put(tier, "k", "large", c.queued)
		}
		tier.compare(t.Context(), "k", cache.Element{Stamp: c.there})
		if dropped := m.drops["k"] > 0; dropped != c.dropped {
			t.Errorf("%s: dropped from memory = %t, want %t", name, dropped, c.dropped)
		}
	}
}

// A member that this node adds while merging the server's newer version is not lost.
func TestJoinSparesConcurrentWrite(t *testing.T) {
	tier := away(t, masters.Config{})
	m := tier.c.Hear.(*memory)
	first := edited(cache.Element{}, 1, 1, "a")
	m.held["k"] = first
	m.meanwhile = func() { m.held["k"] = edited(first, 1, 2, "b") }
	tier.joinMemory(edited(cache.Element{}, 3, 3, "x"))
	if got := namesOf(m.held["k"]); got != "a b x" {
		t.Errorf("members in memory = %q, want a b x", got)
	}
}
