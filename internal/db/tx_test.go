// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// sometimesBounded returns a setup with a key limit for every third seed, so that those runs evict keys.
func sometimesBounded(seed uint64) setup {
	if seed%3 == 0 {
		return setup{maxKeys: 5}
	}
	return setup{}
}

// published summarizes a host's output: log records, file records, notes and flushes.
func (h *host) published() string {
	return fmt.Sprint(len(h.log), " records in the log, ", len(h.files), " in the files, ", len(h.notes), " notes, ", h.flushes, " flushes")
}

func (h *host) weights() (all string) {
	for _, d := range h.dbs {
		all += fmt.Sprintln(d.table.Memory())
	}
	return all
}

// A rollback restores the data and statistics, and emits nothing. Long strings and trees may be restored with a
// different capacity, so memory use must be identical only in runs with short strings.
func TestRollbackLeavesNoTrace(t *testing.T) {
	forSeeds(t, lab.Count[uint64](30, 5000), func(seed uint64) {
		p := newPlayer(t, seed, sometimesBounded(seed))
		p.onlyShort = seed%5 == 0
		p.countDigests()
		calls := 0
		var watchers []*store.Watcher
		for _, d := range p.dbs {
			w := d.table.Watchers().Watch(store.MaxWatch)
			w.SetInterest([]store.Interest{store.Values, store.Keys, store.Keys, store.None}[seed%4])
			watchers = append(watchers, w)
			d.table.Watchers().OnWrite(func(string) { calls++ })
			d.table.Watchers().OnRemoval(func(string, bool) { calls++ })
		}
		state := func() string {
			all := p.contents() + p.accounts() + p.published()
			if p.onlyShort {
				all += p.weights()
			}
			return all
		}
		for range 5 {
			p.play(25)
			p.settle()
			for _, w := range watchers {
				w.Take()
			}
			calls = 0
			before := state()
			p.transact(false, func() { p.writeSome(30) })
			p.mustEqual("a rollback", state(), before)
			if events := len(watchers[0].Take()) + len(watchers[1].Take()); events+calls+p.tx.Bytes() > 0 || p.tx.HasWrites() {
				t.Fatalf("a rollback leaves %d events, %d calls and %d bytes", events, calls, p.tx.Bytes())
			}
		}
		p.audit()
	})
}

// Once a key's undo records are larger than its value, the transaction saves the value instead. A rollback must
// combine the saved value with the earlier undo records.
func TestRollbackOfManyPatches(t *testing.T) {
	for _, size := range []int{10, store.MaxPrivate - 100, 100_000} {
		h := newHost(t, setup{})
		d := h.dbs[0]
		d.put("k", strings.Repeat("v", size))
		before := h.contents() + h.accounts()
		for range 3000 {
			d.write(true, "k", func(w *db.Write) { appendText(w, "tail") })
		}
		h.tx.Rollback(h.now)
		h.mustEqual("a rollback", h.contents()+h.accounts(), before)
		h.audit()
	}
}

func TestPaddingAfterARollbackIsZeros(t *testing.T) {
	h := newHost(t, setup{})
	d, old := h.dbs[0], strings.Repeat("v", 100_000)
	d.put("k", old)
	d.write(true, "k", func(w *db.Write) { appendText(w, "tail") })
	h.tx.Rollback(h.now)
	d.write(false, "k", func(w *db.Write) { w.Patch(len(old)+4, []store.Span{}, func([]byte) bool { return false }) })
	if got := d.text("k"); got != old+"\x00\x00\x00\x00" {
		t.Errorf("the string ends in %q, want four zero bytes", got[len(old):])
	}
}

// A transaction that only extends a string with zero bytes, as SETBIT key offset 0 can, is replicated although
// its patch carries no data.
func TestJoinedPaddingReachesAReplica(t *testing.T) {
	h, replica := newHost(t, setup{}), newHost(t, setup{replica: true})
	for _, length := range []int{100, 200} {
		h.dbs[0].apply(&db.Writer{Now: h.now, InTx: true},
			cache.Command{Op: cache.Put, Key: "k", Value: text(strings.Repeat("\x00", length)), Depends: cache.Appends})
	}
	h.tx.Commit()
	h.must(replica.follow(h.log))
	h.mustEqual("a follower", replica.contents(), h.contents())
}

// A TTL change can bring an evicted value back into memory. A rollback removes the value again.
func TestRollbackDropsAFetchedValue(t *testing.T) {
	h := newHost(t, setup{})
	rep := h.dbs[0].apply(&db.Writer{Now: h.now, InTx: true}, cache.Command{Op: cache.Expire, Key: "k", Attr: lasting(time.Hour),
		Value: text("v"), Stamp: cache.StampAt(base-1, 3), SeenAttr: &cache.DefaultAttributes})
	h.tx.Rollback(h.now)
	if !rep.Found || h.contents() != "" {
		t.Errorf("Found = %v, contents after rollback = %s; want true and no keys", rep.Found, h.contents())
	}
}

func TestCommitJoinsOnlyUnnamedWrites(t *testing.T) {
	for named, want := range map[bool]int{false: 1, true: 10} {
		h := newHost(t, setup{})
		d := h.dbs[0]
		w := d.table.Watchers().Watch(100)
		for i := range 10 {
			d.apply(&db.Writer{Now: h.now, InTx: true, Named: named}, cache.Command{Op: cache.Put, Key: "k", Value: text(fmt.Sprint(i))})
		}
		h.tx.Commit()
		events := w.Take()
		if len(events) != want || len(h.log) != want || events[want-1].Element.Value.Bytes != "9" || events[0].Found {
			t.Errorf("named %v: %d records, and the events %v; want %d of each", named, len(h.log), events, want)
		}
	}
}

// A spy calls changed while holding the lock of each modified key, provided that the digest is being maintained.
type spy struct {
	journal.History
	changed func(key string)
}

func (s spy) Replaced(key string, before, after cache.Stamp) {
	s.changed(key)
	s.History.Replaced(key, before, after)
}

// A transaction marks a key as touched before releasing the key's lock, so that no reader can miss the mark.
func TestTouchedPrecedesEachChange(t *testing.T) {
	spared := 0
	forSeeds(t, lab.Count[uint64](15, 3000), func(seed uint64) {
		p := newPlayer(t, seed, setup{})
		p.countDigests()
		p.play(60)
		p.settle()
		marks := []uint64{p.tx.Mark()}
		touched := map[string]bool{}
		mustBeTouched := func(key string) {
			touched[strings.Clone(key)] = true
			for _, mark := range marks {
				if !p.tx.Touched(mark, key) || !p.tx.TouchedAny(mark) {
					t.Fatalf("%s has changed, but is not touched", key)
				}
			}
		}
		for _, d := range p.dbs {
			d.Dataset().History = spy{d.Dataset().History, mustBeTouched}
		}
		p.transact(seed%2 == 0, func() {
			for range 12 {
				before := []map[string]string{p.dbs[0].contents(), p.dbs[1].contents()}
				p.write()
				marks = append(marks, p.tx.Mark())
				for i, d := range p.dbs {
					after := d.contents()
					for n := range usualKinds {
						if key := keyName(n); before[i][key] != after[key] {
							mustBeTouched(key)
						}
					}
				}
			}
		})
		for key := range maps.Clone(touched) {
			mustBeTouched(key)
			if p.tx.Touched(p.tx.Mark(), key) {
				t.Fatalf("%s is touched for a read that begins after the transaction", key)
			}
		}
		if !p.tx.Touched(marks[0], "bystander") {
			spared++
		}
	})
	if spared == 0 {
		t.Error("every transaction touches every key")
	}
}

func TestUntouchedReadSeesNoPartOfATransaction(t *testing.T) {
	h := newHost(t, setup{discards: true})
	d := h.dbs[0]
	d.put("k", "committed")
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 5000 {
			if i%8 == 0 {
				d.Apply(&db.Writer{Now: base, InTx: true}, &cache.Command{Op: cache.RemoveAll})
			} else {
				d.write(true, "k", func(w *db.Write) { appendText(w, " in part") })
			}
			h.tx.Rollback(base)
		}
	}()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		mark := h.tx.Mark()
		if got := d.text("k"); got != "committed" && !h.tx.Touched(mark, "k") {
			t.Fatalf("a read of an untouched key = %q, want committed", got)
		}
	}
}
