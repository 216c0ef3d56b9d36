// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// measuredHost returns a host for allocation tests. It skips the test in race builds, which copy borrowed strings and
// empty pools.
func measuredHost(t *testing.T) (*host, *database) {
	if lab.Race() {
		t.Skip("the race detector allocates")
	}
	h := newHost(t, setup{discards: true})
	return h, h.dbs[0]
}

// memoryOf returns how many bytes f allocates, and how many of them stay reachable.
func memoryOf(f func()) (allocated, held int) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	f()
	runtime.GC()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc), int(after.HeapAlloc) - int(before.HeapAlloc)
}

func setField(e *collection.Edit) bool {
	e.Set("7", "new")
	return true
}

func TestIncrementsInATransactionHoldOneValue(t *testing.T) {
	h, d := measuredHost(t)
	d.put("n", "0")
	_, held := memoryOf(func() {
		for i := range 1_000_000 {
			d.write(true, "n", func(w *db.Write) { w.Rewrite(strconv.Itoa(i + 1)) })
		}
	})
	if held > 256<<10 || h.tx.Bytes() > 4<<10 || d.text("n") != "1000000" {
		t.Errorf("%s increments hold %d bytes, which are counted as %d; want 1000000, at most 256 KiB and at most 4 KiB", d.text("n"), held, h.tx.Bytes())
	}
}

func TestAppendsInATransactionHoldAboutTheirBytes(t *testing.T) {
	const appends, tail = 100_000, "0123456789"
	h, d := measuredHost(t)
	d.put("k", "")
	_, held := memoryOf(func() {
		for range appends {
			d.write(true, "k", func(w *db.Write) { appendText(w, tail) })
		}
	})
	counted := h.tx.Bytes() / 4 // Bytes also counts the three copies that the commit will make
	if size := appends * len(tail); held > 4*size || counted > 3*size || counted < size {
		t.Errorf("appends of %d bytes hold %d, of which the transaction counts %d", size, held, counted)
	}
}

func TestRollbackOfAppendsCostsByTheChange(t *testing.T) {
	const size = 1 << 20
	h, d := measuredHost(t)
	d.put("k", strings.Repeat("v", size))
	for range 500 {
		d.write(true, "k", func(w *db.Write) { appendText(w, "tail") })
	}
	if allocated, _ := memoryOf(func() { h.tx.Rollback(h.now) }); allocated > 8*size {
		t.Errorf("the rollback copies the string %d times, want at most 8", allocated/size)
	}
}

func TestChangeOfALargeValueCopiesNothing(t *testing.T) {
	const size = 8 << 20
	h, d := measuredHost(t)
	d.put("text", strings.Repeat("v", size))
	d.putHash("hash", 50_000)
	watcher := d.table.Watchers().Watch(store.MaxWatch)
	watcher.SetInterest(store.Keys)
	for key, change := range map[string]func(*db.Write){
		"text": func(w *db.Write) {
			w.Patch(size, []store.Span{{Offset: 7, Length: 1}}, func(b []byte) bool { b[7]++; return true })
		},
		"hash": func(w *db.Write) { w.Edit(collection.Hash, setField) },
	} {
		const rounds = 100
		round := func() {
			d.write(false, key, change)
			d.write(true, key, change)
			h.tx.Commit()
			d.write(true, key, change)
			h.tx.Rollback(h.now)
			if events := len(watcher.Take()); events != 2 {
				t.Fatalf("%s: %d events, want 2", key, events)
			}
		}
		round() // the value of a put is shared, so the first change copies it
		allocated, _ := memoryOf(func() {
			for range rounds {
				round()
			}
		})
		if allocated > rounds*256 {
			t.Errorf("%s: three changes allocate %d bytes, want at most 256", key, allocated/rounds)
		}
	}
}

func TestWritesInPlaceAllocateNothing(t *testing.T) {
	h, d := measuredHost(t)
	d.put("n", "1")
	d.putHash("packed", 8)
	d.putHash("tree", 1000)
	var value string
	allocations := testing.AllocsPerRun(100, func() {
		d.write(false, "k", func(w *db.Write) { w.SetText("value", "", nil) })
		d.table.Borrow(h.now, "k", func(string) {})
		d.write(false, "n", func(w *db.Write) { w.Rewrite("7") })
		for _, key := range [...]string{"packed", "tree"} {
			d.write(false, key, func(w *db.Write) { w.Edit(collection.Hash, setField) })
			if !d.table.View(h.now, key, collection.Hash, func(*collection.Collection) {}) || d.table.View(h.now, key, collection.Set, nil) {
				t.Fatal("View mistakes the kind")
			}
		}
	})
	d.table.View(h.now, "tree", collection.Hash, func(c *collection.Collection) { value, _ = c.Get("7") })
	if allocations > 0 || value != "new" || d.text("n") != "7" {
		t.Errorf("%q and %q after %v allocations, want none", value, d.text("n"), allocations)
	}
}

func TestApplyOfAStringAllocatesNothing(t *testing.T) {
	measuredHost(t)
	for _, local := range []bool{false, true} {
		d := newHost(t, setup{local: local, discards: true}).dbs[0]
		by, put := db.Writer{Now: base}, cache.Command{Op: cache.Put, Key: "k", Value: text("value")}
		if n := testing.AllocsPerRun(100, func() { d.Apply(&by, &put) }); n != 0 {
			t.Errorf("local %v: %v allocations, want 0", local, n)
		}
	}
}

func TestCounterInATransactionAllocatesNothing(t *testing.T) {
	measuredHost(t)
	h := newHost(t, setup{discards: true})
	d := h.dbs[0]
	d.put("n", "1")
	allocations := testing.AllocsPerRun(100, func() {
		d.write(true, "n", func(w *db.Write) { w.Rewrite("17") })
		h.tx.Commit()
	})
	for _, value := range []string{"9", "18", "1000000000000000000"} {
		d.write(true, "n", func(w *db.Write) { w.Rewrite(value) })
		h.tx.Rollback(h.now)
		if allocations > 0 || d.text("n") != "17" {
			t.Errorf("counter = %q after rolling back %s, with %v allocations; want 17 and none", d.text("n"), value, allocations)
		}
	}
}

func BenchmarkWrite(b *testing.B) {
	value := strings.Repeat("v", 100)
	for _, c := range []struct {
		name   string
		fields int // the number of hash fields per key, or 0 for a string
		write  func(*db.Write)
	}{
		{"set", 0, func(w *db.Write) { w.SetText(value, "", nil) }},
		{"rewrite", 0, func(w *db.Write) { w.Rewrite("7") }},
		{"edit/packed", 8, func(w *db.Write) { w.Edit(collection.Hash, setField) }},
		{"edit/tree", 1000, func(w *db.Write) { w.Edit(collection.Hash, setField) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			d, keys := newHost(b, setup{discards: true}).dbs[0], make([]string, 1024)
			for i := range keys {
				keys[i] = strconv.Itoa(i)
				d.put(keys[i], value)
				if c.fields > 0 {
					d.putHash(keys[i], c.fields)
				}
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				d.write(false, keys[i%len(keys)], c.write)
			}
		})
	}
}
