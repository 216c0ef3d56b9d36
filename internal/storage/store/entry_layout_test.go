// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unsafe"

	"lateral/internal/base/cache"
)

func TestEntrySize(t *testing.T) {
	if size := unsafe.Sizeof(Entry{}); size > 32 || unsafe.Sizeof(chunk{})+8 > pageSize {
		t.Errorf("Entry has %d bytes and chunk %d, want at most 32 and %d", size, unsafe.Sizeof(chunk{}), pageSize-8)
	}
}

func TestBoxSize(t *testing.T) {
	if size := unsafe.Sizeof(traits{}) + unsafe.Sizeof(extra{}); size > boxWeight {
		t.Errorf("the structs of a boxed entry have %d bytes, but are counted as %d", size, boxWeight)
	}
}

// Two keys share the memory of a long value until one of them changes it.
func TestCopySharesALongValue(t *testing.T) {
	g, value := open(t, Config{Policy: ByStamp, MaxObjects: -1}), strings.Repeat("v", 100_000)
	g.put("source", value)
	source, _ := g.Lookup("source")
	hash := g.Hash("copy")
	var c Cursor
	check := func(when, want string, shares bool) {
		t.Helper()
		rec := c.Entry.Record()
		isShared := unsafe.StringData(rec.Value.Bytes) == unsafe.StringData(source.Value.Bytes)
		if rec.Key != "copy" || rec.Value.Bytes != want || isShared != shares || c.Entry.Size() != int64(len("copy")+len(want)) || source.Value.Bytes != value {
			t.Fatalf("%s: %q has %d bytes and the size %d, shared = %v; want %d bytes, shared = %v", when, rec.Key, len(rec.Value.Bytes), c.Entry.Size(), isShared, len(want), shares)
		}
	}
	g.Lock(hash)
	defer g.Unlock(hash)
	c.Seek(g.Table, "copy", hash)
	c.Put(&Record{Element: cache.Element{Key: "copy", Value: source.Value, Attr: source.Attr}, Whole: source.Value.Bytes}, base)
	check("after the copy", value, true)
	withTTL := c.Entry.Record()
	withTTL.Attr = g.attrs.Of(forAnHour)
	c.Put(&withTTL, base)
	check("after a new TTL", value, true)
	c.PatchBytes(len(value)+1, func(b []byte) bool { return copy(b, "!") > 0 })
	c.Truncate(len(value))
	check("after a patch", "!"+value[1:], false)
	c.SetBytes(source.Value.Bytes, source.Value.Bytes, nil)
	check("after a copy over the key", value, true)
	c.SetBytes(value[:50_000], "", nil)
	check("after another long value", value[:50_000], false)
	c.SetBytes(source.Value.Bytes, source.Value.Bytes, nil)
	c.SetBytes("short", "", nil)
	check("after a short value", "short", false)
}

func TestSizeClassesAreTheRuntimes(t *testing.T) {
	for size := 100; size < 100_000; size += size / 20 {
		if got, want := allocated(size), cap(append([]byte(nil), make([]byte, size)...)); got != int64(want) {
			t.Errorf("allocated(%[1]d) = %[3]d, want %[2]d", size, want, got)
		}
	}
}

// An entry keeps its value and attributes when writes move it between memory layouts, and records that
// were read earlier never change.
func TestLayoutsHoldWhatWasWritten(t *testing.T) {
	g, r := open(t, Config{Policy: ByStamp, MaxObjects: -1}), rand.New(rand.NewPCG(1, 2))
	attrs := []cache.Attributes{cache.DefaultAttributes, {MaxLife: time.Hour}, {MaxLife: time.Minute, LifeFrom: cache.StampAt(base, 1).Time},
		{MaxLife: time.Hour, MaxIdle: time.Second}, {MaxLife: time.Hour, Tags: "t"}}
	g.put("key", "")
	want, attr, hash := "", attrs[0], g.Hash("key")
	var read Record
	var asRead string
	for step := range 5000 {
		value := strings.Repeat(string(rune('a'+step%26)), []int{0, 20, MaxPrivate - 6}[r.IntN(3)]+r.IntN(6))
		var c Cursor
		g.Lock(hash)
		c.Seek(g.Table, "key", hash)
		switch op := r.IntN(5); op {
		case 0:
			read = c.Entry.Record()
			asRead = read.Key + "=" + read.Value.Bytes
		case 1, 2:
			if op == 2 {
				value = c.Entry.Record().Value.Bytes
			}
			want, attr = strings.Clone(value), attrs[r.IntN(len(attrs))]
			g.Store(Record{Element: cache.Element{Key: "key", Value: text(value), Attr: g.attrs.Of(new(attr))}}, hash, base)
		case 3:
			want = value
			c.SetBytes(value, "", []any{nil, nil, 1}[r.IntN(3)])
		case 4:
			want = "!" + (want + "\x00\x00")[1:]
			c.PatchBytes(len(want), func(b []byte) bool { return copy(b, "!") > 0 })
		}
		g.Unlock(hash)
		if e := c.Entry; e.Key() != "key" || e.Bytes() != want || *e.Attr() != attr {
			t.Fatalf("step %d: %q holds %.30q with %+v, want %.30q with %+v", step, e.Key(), e.Bytes(), e.Attr(), want, attr)
		}
		if asRead != "" && asRead != read.Key+"="+read.Value.Bytes {
			t.Fatalf("step %d has changed what was read", step)
		}
	}
}

func TestPatchedStringCountsItsSpareCapacity(t *testing.T) {
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1})
	g.putMany("k", 1, 1<<20, nil)
	var c Cursor
	c.Seek(g.Table, "k0", g.Hash("k0"))
	c.PatchBytes(1<<20, func([]byte) bool { return true })
	g.storeLocked(c.Entry.Record(), g.Hash("k0"), base)
	if weight, _ := g.Memory(); weight < 9<<17 {
		t.Errorf("memory of a patched 1 MiB string = %d, want at least %d", weight, 9<<17)
	}
}
