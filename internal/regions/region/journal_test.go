// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/testutil/lab"
)

// A tape is a journal.Sink in memory.
type tape []byte

func (t *tape) Append(kind byte, c cache.Change) { *t = changelog.Append(append(*t, kind), &c, 0, 0) }

func (t tape) restore(r *Region, now int64) error {
	for rest := string(t); rest != ""; {
		c, _, more, err := changelog.Decode(rest[1:], 0, nil)
		if err == nil {
			err = r.Dataset().Restore(now, rest[0], &c, journal.Files)
		}
		if err != nil {
			return err
		}
		rest = more
	}
	return nil
}

// steps is a journal.Output that calls between at every Flush, so that a test can write while a
// snapshot is being exported.
type steps struct {
	*tape
	between func()
}

func (steps) Begin(string) {}
func (steps) End()         {}

func (s steps) Flush() error {
	s.between()
	return nil
}

const journalKeys = 6

func journalRig(t testing.TB, seed uint64, files journal.Sink, writer cache.NodeID) *rig {
	g := &rig{t: t, now: base}
	s := Settings{Name: "test", MaxObjects: journalKeys - 1, Attr: cache.DefaultAttributes, Journal: files, Join: fields.Merge}
	if seed%4 != 0 {
		s.Auxiliaries = []Binding{{Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}
	}
	g.Region, _ = New(s, &cache.Clock{Node: writer}, &g.digest)
	if seed%3 == 0 {
		g.log = nil // disables in-place writes
	}
	return g
}

// writeAtRandom makes one change of any kind.
func (g *rig) writeAtRandom(random *rand.Rand) {
	n := random.IntN(journalKeys)
	c := cache.Command{Op: cache.Put, Key: fmt.Sprint("k", n%2, ":", n)}
	old, live := g.Peek(g.now, c.Key)
	switch op := random.IntN(40); {
	case op < 4:
		c.Op = cache.Remove
	case op == 4:
		c.Op, c.Key = cache.Remove, c.Key[:3]
	case op == 5 && n == 0:
		c.Op, c.Key = cache.RemoveAll, ""
	case op < 9:
		c.Op, c.Attr = cache.Expire, &cache.Attributes{Lateral: true, MaxLife: time.Duration(1+random.IntN(150)) * time.Millisecond}
	case op < 12:
		g.Patch(g.now, c.Key, false, Patch{Length: func(present int) (int, bool) { return present + 1, true }, Write: func([]byte) bool { return true }})
		return
	case op < 17:
		c.Value = text(strings.Repeat("v", 1+random.IntN(50)))
	default:
		kind := []collection.Kind{collection.Set, collection.Hash}[n%2]
		value := []string{"", strings.Repeat("v", 1+random.IntN(2)*5000)}[n%2] // a long value makes the hash too large for its single-string encoding
		name, removes := fmt.Sprint(random.IntN(3)), random.IntN(5) < 2
		change := func(e *collection.Edit) bool {
			if removes {
				e.Remove(name)
			} else {
				e.Set(name, value)
			}
			return true
		}
		edit := collection.Empty(kind).Edit()
		if live && collection.KindOf(&old.Value) == kind {
			edit, _ = collection.EditOf(old.Value, old.Stamp)
		}
		change(edit)
		if !edit.Changed() {
			return
		}
		c.Value = edit.Value()
	}
	g.do(c)
}

// passTo applies g's pending outgoing changes to peer, and clears them.
func (g *rig) passTo(peer *rig) {
	for _, c := range g.peers.changes {
		e := c.Element
		peer.do(cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Replaced: c.Replaced})
	}
	g.peers.changes = nil
}

// describe lists what clients and peers can see of the live elements.
func (g *rig) describe() (lines []string) {
	for n := range journalKeys {
		e, live := g.Peek(g.now, fmt.Sprint("k", n%2, ":", n))
		if !live {
			continue
		}
		ends, _ := e.Ends()
		line := fmt.Sprint(e.Key, " ", e.Version(), " ends ", ends, " ", len(e.Value.Bytes))
		if members, ok := e.Value.Held.(*collection.Collection); ok {
			for m := range members.All() {
				line += fmt.Sprint(" ", m.Name, ":", len(m.Value))
			}
		}
		lines = append(lines, line)
	}
	return lines
}

// A region can be restored from the journal alone. It can also be restored from a snapshot taken
// during writes, followed by the journal since the snapshot began.
func TestJournalRestoresTheRegion(t *testing.T) {
	for seed := range lab.Count[uint64](300, 3000) {
		var files, snapshot tape
		random := rand.New(rand.NewPCG(seed, 0))
		g, peer := journalRig(t, seed, &files, 3), journalRig(t, seed, nil, 5)
		play := func(writes int) {
			for range writes {
				g.now += random.Int64N(5)
				peer.now = g.now
				from, to := g, peer
				if random.IntN(3) == 0 {
					from, to = peer, g
				}
				from.writeAtRandom(random)
				if random.IntN(3) > 0 {
					from.passTo(to)
				}
			}
		}
		play(random.IntN(60))
		began := len(files)
		play(random.IntN(20))
		g.Dataset().Export(steps{&snapshot, func() { play(random.IntN(2)) }}, seed%2 == 0)
		play(random.IntN(20))
		g.Shrink(g.now)
		for name, records := range map[string]tape{"the journal": files, "the snapshot": append(snapshot, files[began:]...)} {
			restored := journalRig(t, seed, nil, 7)
			restored.now = g.now
			if err := records.restore(restored.Region, g.now); err != nil {
				t.Fatalf("seed %d, %s: %v", seed, name, err)
			}
			restored.EndRestore(g.now)
			got, want := strings.Join(restored.describe(), "\n"), strings.Join(g.describe(), "\n")
			if got != want {
				t.Fatalf("seed %d: %s gives\n%s\nbut the region has\n%s", seed, name, got, want)
			}
			restored.mustAudit()
		}
	}
}

func TestJournalGrowsByTheChange(t *testing.T) {
	for seed := range uint64(4) {
		var files tape
		g := journalRig(t, seed, &files, 3)
		add := func(from, to int) {
			old, _ := g.Peek(g.now, "set")
			edit := collection.Empty(collection.Set).Edit()
			if members, ok := old.Value.Held.(*collection.Collection); ok {
				edit = members.Edit()
			}
			for i := from; i < to; i++ {
				edit.Set(fmt.Sprint(i), "")
			}
			g.do(cache.Command{Op: cache.Put, Key: "set", Value: edit.Value()})
		}
		add(0, 5000)
		before := len(files)
		add(5000, 5001)
		g.do(cache.Command{Op: cache.Expire, Key: "set", Attr: &cache.Attributes{Lateral: true, MaxLife: time.Hour}})
		if grown := len(files) - before; grown > 250 {
			t.Errorf("seed %d: adding a member and a TTL grew the journal by %d bytes, want at most 250", seed, grown)
		}
	}
}

func FuzzRestore(f *testing.F) {
	var files tape
	g, random := journalRig(f, 1, &files, 3), rand.New(rand.NewPCG(1, 1))
	for range 12 {
		g.writeAtRandom(random)
	}
	f.Add([]byte(files), true)
	f.Fuzz(func(t *testing.T, records []byte, replicated bool) {
		g := journalRig(t, map[bool]uint64{true: 1}[replicated], nil, 7)
		tape(records).restore(g.Region, g.now)
		g.EndRestore(g.now)
		g.mustAudit()
	})
}
