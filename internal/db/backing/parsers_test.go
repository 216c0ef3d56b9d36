// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
)

type noteSink []string

func (s *noteSink) Append(_ byte, c cache.Change) { *s = append(*s, c.Element.Value.Bytes) }

func readOrphan(notes []string) (c *cache.Change, err error) {
	var old noteReader
	for _, text := range notes {
		c, err = old.readPart(&valuecodec.Reader{Rest: text[1:]})
	}
	return c, err
}

func FuzzNotes(f *testing.F) {
	f.Add(`{"stored":7,"except":[1],"beacons":{"at":7,"all":[{"slot":16383,"time":5}]}}`)
	f.Add(`{"beacons":{"epochs":{"servers":["a:1"],"masters":[{"addr":"b:1","epoch":3,"slots":[[0,9],[20,16383]]}]}}}`)
	f.Add(`{"beacons":{"all":[{"slot":16384}]}}`)
	f.Add("\x02\x00ab")
	f.Add(strings.Repeat("long", 40<<10))
	client := masters.New(masters.Config{}, masters.NoneKnown)
	f.Fuzz(func(t *testing.T, text string) {
		n, err := parseNote(text)
		for _, b := range n.Watermarks.All {
			if err == nil && masters.Slot(client.KeyInSlot(b.Slot)) != b.Slot {
				t.Errorf("slot %d has no key", b.Slot)
			}
		}
		readOrphan([]string{"\x03" + text})
		var notes noteSink
		appendOrphan(&notes, journal.ChangeOf(cache.Element{Key: "k", Value: cache.Value{Bytes: text}, Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(1, 1)}))
		if c, err := readOrphan(notes); c == nil || c.Element.Value.Bytes != text {
			t.Errorf("the value is not read again: %v", err)
		}
	})
}

// A watermark records a Valkey master's progress as a hash in which each timestamp points to its predecessor.
// FuzzWatermark checks that headOf ignores a timestamp whose predecessor is missing, and that deleting the
// fields it reports as useless does not change its result.
func FuzzWatermark(f *testing.F) {
	f.Add("3", "2")
	f.Add("9", "8")
	f.Add("x", "")
	f.Fuzz(func(t *testing.T, field, predecessor string) {
		fields := map[string]string{field: predecessor}
		fields["1"], fields["2"] = "0", "1"
		head, useless := headOf(fields)
		_, follows := fields[predecessor]
		if head < 2 || (head > 2 && !follows && predecessor != "0") {
			t.Errorf("%v has the head %d", fields, head)
		}
		maps.DeleteFunc(fields, func(name, _ string) bool { return slices.Contains(useless, name) })
		if again, _ := headOf(fields); again != head {
			t.Errorf("the head %d has become %d", head, again)
		}
	})
}

// The most recently set TTL wins in any arrival order, even if all TTLs were set on one version within a millisecond.
func TestLastTTLWinsInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := cache.Element{Stamp: cache.StampAt(1.8e12, 1)}
		var fields []string
		for i, life := range rapid.SliceOfN(rapid.IntRange(0, 100), 1, 12).Draw(t, "lifetimes") {
			e.Attr = new(cache.DefaultAttributes)
			e.Attr.Eternal, e.Attr.MaxLife, e.Attr.LifeFrom = life == 0, time.Duration(life)*time.Second, e.Stamp.Time+uint64(i)
			fields = append(fields, new(link).fieldOf(&e))
		}
		top, others := new(link).newest(rapid.Permutation(fields).Draw(t, "order"))
		if top.field != fields[len(fields)-1] || len(others) != len(fields)-1 {
			t.Fatalf("newest(%q) = %q, want the last field", fields, top.field)
		}
		if read, err := format.ParseField(top.field); err != nil || *read.Attr != *e.PlainAttr() || read.Accessed != e.LifeBegan() {
			t.Fatalf("%q is read as %+v, %v", top.field, read, err)
		}
	})
}
