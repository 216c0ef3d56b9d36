// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// newCopy returns an empty replica, which does not expire or evict keys on its own.
func (h *host) newCopy() *host {
	other := newHost(h.t, setup{replica: true, local: h.local})
	other.now = h.now
	other.countDigests()
	return other
}

// mustMatch checks that other was loaded without an error and has the same data as h. Call h.settle first.
func (h *host) mustMatch(name string, other *host, err error, withAccounts bool) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %v", name, err)
	}
	other.now = h.now
	other.settle()
	h.mustEqual(name, other.contents(), h.contents())
	if withAccounts {
		h.mustEqual(name, other.accounts(), h.accounts())
	}
	other.audit()
}

// The primary's data can be rebuilt from its log, from its files, from a replica's files, and from a snapshot or full
// sync taken during writes.
func TestEffectsGiveEqualReplicas(t *testing.T) {
	forSeeds(t, lab.Count[uint64](30, 5000), func(seed uint64) {
		p := newPlayer(t, seed, sometimesBounded(seed))
		p.countDigests()
		hasMerged := seed%3 == 1 // multi-writer merging leaves versioned collections, and tombstones that only the primary has
		if hasMerged {
			p.merges = true
			p.writeSome(30)
			p.merges = false
		}
		p.play(60)

		var snapshot tape
		began := len(p.files)
		p.play(10)
		sometimes := func() {
			if p.oneIn(3) {
				p.play(2)
			}
		}
		p.export(&snapshot, sometimes)
		p.play(5)
		p.settle()
		replica := p.newCopy()
		p.mustMatch("a follower", replica, replica.follow(p.log), !hasMerged)
		for name, records := range map[string]tape{"the files": p.files, "the follower's files": replica.files, "the snapshot": append(snapshot, p.files[began:]...)} {
			restored := p.newCopy()
			p.mustMatch(name, restored, restored.restore(records, journal.Files), false)
			if !hasMerged {
				p.mustEqual(name, restored.counts(), p.counts())
			}
		}

		p.log, replica.lagging = nil, true
		p.export(&p.log, sometimes)
		p.settle()
		for _, d := range replica.dbs {
			d.Reset()
		}
		p.mustMatch("a refill", replica, replica.follow(p.log), !hasMerged)
		p.audit()
	})
}

// Loading files or a full sync must not increase Budget.Stored. Under a ulimit, an increase allows evictions
// for heap fragmentation, so a mere restart could lose keys.
func TestOnlyNewWritesCountAsStored(t *testing.T) {
	p := newPlayer(t, 1, setup{})
	write := func(key string) {
		p.apply(cache.Command{Op: cache.Put, Key: key, Value: cache.Value{Bytes: strings.Repeat("v", 1000)}})
	}
	for i := range 100 {
		write(fmt.Sprint("old", i))
	}
	var snapshot tape
	p.export(&snapshot, func() {})
	p.log = nil
	write("new")

	for name, load := range map[string]func(*host){
		"files": func(h *host) { h.must(h.restore(snapshot, journal.Files)) },
		"full sync": func(h *host) {
			h.must(h.follow(snapshot))
			for _, d := range h.dbs {
				d.EndImport()
			}
		},
	} {
		replica := p.newCopy()
		load(replica)
		replica.budget.SetLimit(1 << 30)
		if used, stored := replica.budget.Used(), replica.budget.Stored(); used < 100*1000 || stored != 0 {
			t.Errorf("%s: loading has used %d bytes, of which %d count as stored", name, used, stored)
		}
		replica.must(replica.follow(p.log))
		replica.budget.Reconcile()
		if stored := replica.budget.Stored(); stored < 1000 || stored >= 2000 {
			t.Errorf("%s: a later write of 1000 bytes counts as %d", name, stored)
		}
	}
}

func TestFilesRestoreALocalDatabase(t *testing.T) {
	forSeeds(t, lab.Count[uint64](10, 2000), func(seed uint64) {
		s := sometimesBounded(seed)
		s.local = true
		p := newPlayer(t, seed, s)
		p.noIdling = true
		p.play(100)
		var snapshot tape
		began := len(p.files)
		p.export(&snapshot, func() { p.play(1) })
		p.settle()
		for name, records := range map[string]tape{"the files": p.files, "the snapshot": append(snapshot, p.files[began:]...)} {
			restored := p.newCopy()
			p.mustMatch(name, restored, restored.restore(records, journal.Files), true)
		}
	})
}

// bytes returns the records in a comparable form. It omits the access frequency in removal notices, which differs
// between replicas.
func (t tape) bytes() (all []string) {
	for _, r := range t {
		c, _, _, _ := changelog.Decode(r.bytes, changelog.NoOwner, nil)
		if c.Op == cache.Remove && c.Hash != 0 {
			r.bytes = fmt.Sprint(c.Element.Key, c.Element.Stamp)
		}
		all = append(all, fmt.Sprint(r.db, " ", r.bytes))
	}
	return all
}

func TestLogAndFilesGetTheSameBytes(t *testing.T) {
	forSeeds(t, lab.Count[uint64](15, 3000), func(seed uint64) {
		p := newPlayer(t, seed, sometimesBounded(seed))
		p.play(150)
		replica := p.newCopy()
		p.must(replica.follow(p.log))
		if !slices.EqualFunc(p.log, p.files, func(a, b record) bool { return a.db == b.db && a.bytes == b.bytes }) {
			t.Fatal("the files differ from the log")
		}
		if !slices.Equal(replica.files.bytes(), p.log.bytes()) {
			t.Fatal("the replica's files differ from the log")
		}
		if !slices.EqualFunc(replica.files, p.files, func(a, b record) bool { return a.kind == b.kind }) || len(replica.log) > 0 {
			t.Fatalf("want the primary's record kinds in the replica's files, and an empty log (got %d records)", len(replica.log))
		}
		if slices.ContainsFunc(p.notes, func(note string) bool { return note != "note" }) {
			t.Fatalf("the notes are %q", p.notes)
		}
	})
}

func TestReplicaRefusesAnEffectWithoutItsBase(t *testing.T) {
	h := newHost(t, setup{})
	d := h.dbs[0]
	d.put("k", strings.Repeat("v", 100_000))
	h.log = nil
	d.write(false, "k", func(w *db.Write) { w.Patch(100_000, nil, func(b []byte) bool { b[7]++; return true }) })
	d.do(cache.Command{Op: cache.Expire, Key: "k", Attr: lasting(time.Hour)})
	d.do(cache.Command{Op: cache.Remove, Key: "k"})
	if _, tombstones, _ := d.table.Counts(); h.log.size() > 150 || tombstones != 0 {
		t.Errorf("a patch, a TTL and a removal log %d bytes and leave %d tombstones, want at most 150 and 0", h.log.size(), tombstones)
	}
	if err := h.newCopy().follow(h.log); !errors.Is(err, journal.ErrNoBase) {
		t.Errorf("replay without the key = %v, want ErrNoBase", err)
	}
}

func TestFilesGrowByTheChange(t *testing.T) {
	h := newHost(t, setup{})
	d := h.dbs[0]
	d.putHash("hash", 5000)
	h.files = nil
	d.write(false, "hash", func(w *db.Write) { w.Edit(collection.Hash, setField) })
	d.do(cache.Command{Op: cache.Expire, Key: "hash", Attr: lasting(time.Hour)})
	e, _ := d.table.Get(h.now, "hash")
	source, _ := d.Source(e)
	h.dbs[1].do(cache.Command{Op: cache.Put, Key: "copy", Value: source})
	if len(h.files) != 3 || h.files.size() > 250 {
		t.Errorf("a field, a TTL and a copy take %d bytes in %d records, want at most 250 in 3", h.files.size(), len(h.files))
	}
}

// With a backing tier, a replica that has evicted a collection must not take a change for the whole collection.
func TestReplicaKeepsNoPartOfACollection(t *testing.T) {
	for evicts, want := range map[bool]string{false: "x y", true: ""} {
		p, replica := newPlayer(t, 0, setup{}), newHost(t, setup{replica: true, tiered: true, maxKeys: 1})
		p.key = "set"
		p.editFromRead(collection.Set, false, func(e *collection.Edit) bool { return e.Set("x", "") })
		p.now++
		if evicts {
			p.d.put("other", "v")
		}
		p.now++
		p.editFromRead(collection.Set, false, func(e *collection.Edit) bool { return e.Set("y", "") })
		replica.now = p.now
		p.must(replica.follow(p.log))
		var members []string
		replica.dbs[0].table.View(p.now, "set", collection.Set, func(c *collection.Collection) {
			for m := range c.All() {
				members = append(members, strings.Clone(m.Name))
			}
		})
		slices.Sort(members)
		if got := strings.Join(members, " "); got != want {
			t.Errorf("evicted %t: the replica has %q, want %q", evicts, got, want)
		}
	}
}

// Only the primary expires idle keys, because a replica sees only its own reads.
func TestOnlyThePrimaryRemovesAnIdleKey(t *testing.T) {
	h := newHost(t, setup{})
	h.dbs[0].do(cache.Command{Op: cache.Put, Key: "k", Value: text("v"), Attr: &cache.Attributes{Lateral: true, MaxIdle: time.Second}})
	h.now += 2000
	replica, restored := h.newCopy(), h.newCopy()
	h.must(replica.follow(h.log))
	replica.settle()
	h.must(restored.replay(h.files, journal.Files))
	restored.lagging = false
	restored.dbs[0].EndRestore(h.now)
	h.mustEqual("a follower", replica.contents(), h.contents())
	h.mustEqual("a restart", restored.contents(), h.contents())
	h.settle()
	h.must(replica.follow(h.log[1:]))
	h.mustEqual("the primary's notice", h.contents()+replica.contents(), "")
}

func TestDigestOnDemandEqualsOneThatWasKept(t *testing.T) {
	forSeeds(t, lab.Count[uint64](8, 2000), func(seed uint64) {
		kept, late := newPlayer(t, seed, sometimesBounded(seed)), newPlayer(t, seed, sometimesBounded(seed))
		kept.countDigests()
		for range 3 {
			for _, p := range []*player{kept, late} {
				p.play(30)
				p.transact(seed%2 == 0, func() {
					p.writeSome(10)
					p.countDigests()
					p.writeSome(10)
				})
				p.play(30)
			}
			kept.mustEqual("a digest on demand", late.accounts(), kept.accounts())
			for _, d := range late.dbs {
				d.borrow()
			}
		}
		kept.audit()
	})
}

func TestDigestIsComputedDuringWrites(t *testing.T) {
	p := newPlayer(t, 1, setup{discards: true})
	for i := range 2000 {
		p.dbs[i%2].put(fmt.Sprint("filler", i), "v") // so that computing the digest overlaps with the writes
	}
	for range lab.Count(30, 1000) {
		for _, d := range p.dbs {
			d.borrow()
		}
		var writer sync.WaitGroup
		writer.Go(func() { p.play(40) })
		p.countDigests()
		writer.Wait()
		p.audit()
	}
}

func FuzzRestore(f *testing.F) {
	for seed := range uint64(4) {
		p := newPlayer(f, seed, setup{})
		p.play(20)
		var files []byte
		for _, r := range p.files {
			if len(r.bytes) < store.MaxPrivate {
				files = append(append(files, r.kind), r.bytes...)
			}
		}
		f.Add(string(files), uint8(seed))
	}
	f.Fuzz(func(t *testing.T, files string, from uint8) {
		h := newHost(t, setup{replica: true})
		h.countDigests()
		for files != "" {
			c, _, rest, err := changelog.Decode(files[1:], changelog.NoOwner, nil)
			if err != nil {
				break
			}
			h.dbs[0].Dataset().Restore(h.now, files[0], &c, journal.Origin(from%3))
			files = rest
		}
		h.dbs[0].EndRestore(h.now)
		h.audit()
	})
}
