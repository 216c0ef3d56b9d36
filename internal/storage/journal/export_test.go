// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// ttlSum is an Output that adds up the TTLs of its records.
type ttlSum struct{ total time.Duration }

func (s *ttlSum) Append(_ byte, c cache.Change) { s.total += c.Element.Attr.MaxLife }
func (*ttlSum) Begin(string)                    {}
func (*ttlSum) End()                            {}
func (*ttlSum) Flush() error                    { return nil }

type noRanges struct{ noHistory }

func (noRanges) Ranges() []cache.Element { return nil }

// A snapshot creates no garbage for small strings, even if each has another TTL.
func TestExportOfStringsAllocatesLittle(t *testing.T) {
	const keys = 2000
	d := newDataset()
	d.History = noRanges{}
	for i := range keys {
		c := cache.Change{Op: cache.Put, Element: cache.Element{Key: fmt.Sprint(i), Value: cache.Value{Bytes: "v"},
			Stamp: cache.StampAt(now, 1), Attr: &cache.Attributes{MaxLife: time.Duration(i+1) * time.Second, MaxIdle: -1}}}
		if err := d.Restore(now, Stored, &c, Files); err != nil {
			t.Fatal(err)
		}
	}
	var out ttlSum
	allocations := testing.AllocsPerRun(1, func() {
		out.total = 0
		d.Export(&out, false)
	})
	if want := keys * (keys + 1) / 2 * time.Second; out.total != want || allocations > keys/10 {
		t.Errorf("exported TTLs of %v with %v allocations, want %v with at most %d", out.total, allocations, want, keys/10)
	}
}
