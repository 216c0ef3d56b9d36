// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/remote/format"
)

var seedFields = []string{"", " ", "-", "removed", "2026-11-28T23:15:04.123Z+0@00000000000000a7", "2026-11-28T23:15:04.123Z+0@00000000000000a7 removed",
	"2026-11-28T23:15:04.123Z+65535@ffffffffffffffff - life=-1ns idle=2562047h47m16.854775807s size=-9223372036854775808 form=255 tags=a%00b used=9223372036854775807",
	"2026-11-28T23:15:04.123Z+0@00000000000000a7 ESLR", "all 2026-11-28T23:15:04.123Z+0@00000000000000a7", "prefix 2026-11-28T23:15:04.123Z+0@00000000000000a7 a:b:",
	"tag 2026-11-28T23:15:04.123Z+0@00000000000000a7 ", strings.Repeat("x", 1<<20)}

// FuzzField parses arbitrary hash field names from the server. Every accepted name must survive a
// round trip through formatting and parsing.
func FuzzField(f *testing.F) {
	for _, s := range seedFields {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, field string) {
		if e, err := format.ParseField(field); err == nil {
			again, err := format.ParseField(format.Field(&e))
			if err != nil || again.Stamp != e.Stamp || again.State != e.State || e.State == cache.Live && *again.Attr != *e.Attr {
				t.Errorf("%q parsed as %+v, but as %+v, %v after a round trip", field, e, again, err)
			}
			if text, _, _ := strings.Cut(format.Field(&e), " "); text != e.Stamp.String() {
				t.Errorf("%s is written as %s", e.Stamp, text)
			}
			expiryTime(&e, time.Now().UnixMilli(), time.Hour)
		}
		if k, s, ok := format.ParseFloor(field); ok {
			if k2, s2, ok := format.ParseFloor(k.Field(s)); !ok || k2 != k || s2 != s {
				t.Errorf("%q parsed as %v at %s, but as %v at %s, %t after a round trip", field, k, s, k2, s2, ok)
			}
		}
		format.Newest([]string{field, seedFields[4], field})
		format.ParseFloors([]string{field, seedFields[8]})
		splitKey("lateral", "lateral:"+field)
	})
}

// FuzzVersions checks that, of any two stored versions, a reader never picks an older one than a
// writer would keep.
func FuzzVersions(f *testing.F) {
	const later = "2026-11-28T23:15:04.124Z+0@00000000000000a8"
	members := collection.Empty(collection.Set).Edit()
	members.Put("member", "")
	value := format.Value(&cache.Element{Value: members.Commit(members.Base(), cache.StampAt(1, 1), 0).Value()})
	for _, field := range seedFields[:len(seedFields)-1] {
		f.Add(field, "v", later, "w")
		f.Add(field+" form=4", value, later+" form=4", value)
	}
	f.Fuzz(func(t *testing.T, a, ofA, b, ofB string) {
		kept, top, _ := format.Newest([]string{a, b})
		read := resolve(versionsOf("k", map[string]string{a: ofA, b: ofB}))
		if read.Stamp.Before(top.Stamp) {
			t.Errorf("reader picked %s, which is older than the kept field %q", read.Stamp, kept)
		}
		own, err := format.ParseField(b)
		if err == nil && format.IsEarlier(a, format.Field(&own)) && a != b && kept != b {
			t.Errorf("IsEarlier(%q, %q) = true, but Newest disagrees", a, b)
		}
	})
}

// FuzzKeys checks that the region and element name from splitKey join to the original server key.
func FuzzKeys(f *testing.F) {
	for _, key := range []string{"p:a:b:c", "p:a", "p:%", "p:a%3Ab:", "p:", "q:a:b"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		region, name, many, ok := splitKey("p", key)
		want := "p:" + region + ":" + name
		if many {
			want = "p:" + region
		}
		if ok && key != want {
			t.Errorf("splitKey(%q) = name %q in region %q, which joins to a different key", key, name, region)
		}
	})
}

// An element's metadata survives a round trip through its field name, and Newest picks the same
// version in any order.
func TestFields(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		life := rapid.OneOf(rapid.Just(time.Duration(-1)), rapid.Just(time.Duration(0)), rapid.Map(rapid.Int64Range(math.MinInt64, math.MaxInt64), func(n int64) time.Duration { return time.Duration(n) }))
		var fields []string
		var want cache.Stamp
		for i := range rapid.IntRange(1, 5).Draw(rt, "versions") {
			tags, err := cache.JoinTags(rapid.SliceOfN(rapid.StringMatching(`[a-z %=+\xff]{1,8}`), 0, 3).Draw(rt, "tags")...)
			if err != nil {
				rt.Fatal(err)
			}
			a := cache.Attributes{Eternal: rapid.Bool().Draw(rt, "e"), Spool: rapid.Bool().Draw(rt, "s"), Lateral: rapid.Bool().Draw(rt, "l"), Remote: rapid.Bool().Draw(rt, "r"),
				MaxLife: life.Draw(rt, "life"), MaxIdle: life.Draw(rt, "idle"), Size: rapid.Int().Draw(rt, "size"), Tags: tags}
			e := cache.Element{Stamp: cache.StampAt(rapid.Int64Range(0, 4e12).Draw(rt, "ms"), cache.NodeID(i+1)), Attr: &a, Value: cache.Value{Form: cache.Form(rapid.IntRange(0, 255).Draw(rt, "form"))}}
			e.Stamp.Time |= rapid.Uint64Range(0, 65535).Draw(rt, "counter")
			e.Accessed = e.Stamp.UnixMilli() + rapid.Int64Range(0, 1e9).Draw(rt, "accessed")
			got, err := format.ParseField(format.Field(&e))
			if err != nil || *got.Attr != a || got.Stamp != e.Stamp || got.Accessed != e.Accessed || got.Value.Form != e.Value.Form {
				rt.Fatalf("%q: %+v, %v; want %+v %+v", format.Field(&e), got, err, e, a)
			}
			if e.Stamp.Compare(want) > 0 {
				want = e.Stamp
			}
			fields = append(fields, format.Field(&e))
		}
		for range 3 {
			perm := rapid.Permutation(fields).Draw(rt, "order")
			field, e, older := format.Newest(perm)
			if e.Stamp != want || len(older) != len(fields)-1 || slices.Contains(older, field) {
				rt.Fatalf("Newest(%q) = %q, older %q; want stamp %s and all other fields older", perm, field, older, want)
			}
		}
	})
}

// Different pairs of region and key map to different keys on the server.
func TestNames(t *testing.T) {
	seen := map[string]string{}
	for _, region := range []string{"a", "a:b", "a%3Ab", "a%", "ü", "", " "} {
		for _, key := range []string{"", "c", "b:c", "\x00g\x01gk"} {
			k := "p:" + format.RegionName(region) + ":" + key
			if other, twice := seen[k]; twice {
				t.Errorf("server key %q is used for both %q and %q of region %q", k, other, key, region)
			}
			seen[k] = key
			r, name, many, ok := splitKey("p", k)
			if region != "" && (!ok || many || r != format.RegionName(region) || name != key) {
				t.Errorf("splitKey(%q) = %q, %q, %t, %t; want region %q and key %q", k, r, name, many, ok, region, key)
			}
		}
	}
}
