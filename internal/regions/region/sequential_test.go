// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

type fixedRole store.Role

func (r fixedRole) Role() store.Role { return store.Role(r) }
func (fixedRole) Enter() bool        { return true }
func (fixedRole) Leave()             {}

// An orderedRig is one copy of an ordered region. It is its own log.
type orderedRig struct {
	rig
	cache.Auxiliary
	log, files tape
	copies     Copies
	mirrored   bool
}

func (g *orderedRig) Append(c *cache.Change) { g.log.Append(0, *c) }
func (g *orderedRig) Note(c cache.Change)    { g.Append(&c) }
func (g *orderedRig) Fetch(context.Context, string, string) (e cache.Element, ok bool, err error) {
	return
}

func newOrderedRig(t testing.TB, role store.Role) *orderedRig {
	g := &orderedRig{rig: rig{t: t, now: base}}
	g.copies.Region = func(string) *Region { return g.Region }
	s := Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes, Journal: &g.files, Join: fields.Merge,
		Ordered: true, Order: fixedRole(role), Copies: &g.copies, Mirrored: func() bool { return g.mirrored }}
	s.Auxiliaries = []Binding{{Kind: cache.Lateral, Aux: g, Gates: sendsValues}}
	g.Region, _ = New(s, &cache.Clock{Node: cache.NodeID(2*role + 1)}, &g.digest)
	return g
}

// follow applies records of a log, and those of a refill, which have a kind.
func (g *orderedRig) follow(records tape) error {
	for rest := string(records); rest != ""; {
		c, _, more, _ := changelog.Decode(rest[1:], 0, nil)
		var err error
		if e := c.Element; rest[0] == 0 {
			err = g.Follow(g.now, &cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr,
				Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed})
		} else {
			err = g.Import(g.now, rest[0], &c)
		}
		if err != nil {
			return err
		}
		rest = more
	}
	return nil
}

// write adds copies, renames, patches and values in parts to the writes of any region.
func (g *orderedRig) write(random *rand.Rand) {
	key := func() string {
		n := random.IntN(journalKeys)
		return fmt.Sprint("k", n%2, ":", n)
	}
	from, to := key(), key()
	old, live := g.Peek(g.now, from)
	switch op := random.IntN(200); {
	case op < 50 && live && from != to && g.CopiesFrom(g.Region, &old.Value):
		g.do(cache.Command{Op: cache.Put, Key: to, Value: (&Source{g.Region, old}).Value()})
		if op < 35 {
			g.do(cache.Command{Op: cache.Remove, Key: from})
		}
	case op < 60:
		g.do(cache.Command{Op: cache.Put, Key: from, Value: text(fmt.Sprintf("%s%070d", old.Value.Bytes, op)), Depends: cache.Appends})
	case op == 60:
		g.PutBytes(g.now, from, strings.Repeat("long", changelog.PartSize/3), nil, false)
	case op == 61:
		edit := collection.Replace(collection.Hash)
		edit.Add("long", strings.Repeat("long", changelog.PartSize/3))
		edit.Add("half", strings.Repeat("half", changelog.PartSize/7))
		g.do(cache.Command{Op: cache.Put, Key: from, Value: edit.Value()})
	default:
		g.writeAtRandom(random)
	}
}

func (g *orderedRig) contents() string {
	lines := g.describe()
	for _, line := range lines {
		e, _ := g.Peek(g.now, strings.Fields(line)[0])
		lines = append(lines, fmt.Sprint(ValueHash(e.Value.Bytes)))
	}
	return strings.Join(lines, "\n")
}

// A steppedRefill puts the keys into the log, where it was when they were read.
type steppedRefill struct {
	*tape
	between func()
}

func (r steppedRefill) Begin(string) { r.between() }
func (steppedRefill) End()           {}
func (steppedRefill) Flush() error   { return nil }

// A follower, its files, a snapshot and a refill that were read between writes all give what the primary holds.
func TestEffectsGiveEqualCopies(t *testing.T) {
	for seed := range lab.Count[uint64](100, 5000) {
		random, g := rand.New(rand.NewPCG(seed, 0)), newOrderedRig(t, store.Primary)
		play := func(most int) {
			for range random.IntN(most) {
				g.write(random)
			}
		}
		g.mirrored = seed%3 == 0 // leaves collections with versions
		play(30)
		g.mirrored = false
		play(30)

		var snapshot tape
		began := len(g.files)
		play(10)
		pass := g.copies.Begin()
		g.Snapshot(&snapshot, true, func() error { play(2); return nil })
		for _, copied := range pass.End() {
			copied.AppendTo(&snapshot, noFlush)
		}
		play(5)
		follower := newOrderedRig(t, store.Follower)
		g.mustEqual(seed, "a follower", follower, follower.follow(g.log))
		for name, records := range map[string]tape{"its files": follower.files, "the snapshot": append(snapshot, g.files[began:]...)} {
			restored := newOrderedRig(t, store.Follower)
			g.mustEqual(seed, name, restored, records.restore(restored.Region, g.now))
		}

		g.log, pass = nil, g.copies.Begin()
		g.Export(steppedRefill{&g.log, func() { play(2) }})
		for _, copied := range pass.End() {
			copied.AppendTo(&g.log, noFlush)
		}
		follower.Reset()
		g.mustEqual(seed, "a refill", follower, follower.follow(g.log))
	}
}

func (g *orderedRig) mustEqual(seed uint64, name string, other *orderedRig, err error) {
	g.t.Helper()
	if got, want := other.contents(), g.contents(); got != want || err != nil {
		g.t.Fatalf("seed %d: %s (%v) gives\n%s\nbut the primary has\n%s", seed, name, err, got, want)
	}
	other.mustAudit()
}

func TestFollowerRefusesAnEffectWithoutItsBase(t *testing.T) {
	g := newOrderedRig(t, store.Primary)
	g.do(cache.Command{Op: cache.Put, Key: "k", Value: text(strings.Repeat("v", 100_000))})
	g.log = nil
	g.Patch(g.now, "k", false, Patch{Length: func(n int) (int, bool) { return n, true }, Write: func(b []byte) bool { b[7]++; return true }})
	g.do(cache.Command{Op: cache.Expire, Key: "k", Attr: &cache.Attributes{Lateral: true, MaxLife: time.Hour}})
	g.do(cache.Command{Op: cache.Remove, Key: "k"})
	if st := g.Status(); len(g.log) > 150 || st.Tombstones != 0 {
		t.Errorf("a patch, a lifetime and a removal take %d bytes and leave %d tombstones", len(g.log), st.Tombstones)
	}
	if err := newOrderedRig(t, store.Follower).follow(g.log); !errors.Is(err, ErrNoBase) {
		t.Errorf("a follower without the key: %v", err)
	}
}
