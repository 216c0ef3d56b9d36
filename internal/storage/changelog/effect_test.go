// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

func TestPartsAreJoinedOnlyIfComplete(t *testing.T) {
	value := strings.Repeat("0123456789", PartSize/4)
	var parts []cache.Change
	Split(&cache.Change{Op: cache.Put, Element: cache.Element{Key: "k", Value: cache.Value{Bytes: value}}}, func(c *cache.Change) bool {
		parts = append(parts, *c)
		return IsEffect(c)
	})
	for order, want := range map[string]string{"012": "k" + value, "01012": "k" + value, "12": "", "02": "", "0112": "", "0122": ""} {
		var j Joiner
		var got string
		var err error
		for _, digit := range order {
			got, err = j.Add(&parts[digit-'0'].Element, parts[digit-'0'].Hash)
		}
		if got != want || (err == nil) != (want != "") {
			t.Errorf("joining parts %s = %d bytes, %v; want %d bytes, and an error only if 0", order, len(got), err, len(want))
		}
	}
}

func FuzzPatch(f *testing.F) {
	long := strings.Repeat("a", 1100)
	f.Add("", "\x00\x00b")
	f.Add(long, long[:511]+"bb"+long[513:]+strings.Repeat("\x00", 1000)+"c")
	f.Add("abc", "\x04\x03\x02xy")
	f.Fuzz(func(t *testing.T, old, next string) {
		if length, err := PatchedLength(next, len(old), 1<<16); err == nil {
			ApplyPatch(make([]byte, length), next)
		}
		old = old[:min(len(old), len(next))]
		patch := string(AppendDifference(BeginPatch(nil, len(next)), old, next))
		length, err := PatchedLength(patch, len(old), len(next))
		got := make([]byte, length)
		copy(got, old)
		ApplyPatch(got, patch)
		if err != nil || string(got) != next {
			t.Fatalf("patched value = %q, want %q; error %v", got, next, err)
		}
	})
}
