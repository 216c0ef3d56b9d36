// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

// JoinTags sorts and deduplicates tags, and invalid tags are rejected with a short error.
func TestTags(t *testing.T) {
	long, many := strings.Repeat("x", cache.MaxTag), []string{}
	for i := range cache.MaxTags {
		many = append(many, fmt.Sprintf("%02d", i)+long[2:])
	}
	for _, c := range []struct {
		tags []string
		want string
	}{
		{nil, ""}, {[]string{"a"}, "a"}, {[]string{"b", "a", "b"}, "a\x00b"}, {[]string{"é", "user:7"}, "user:7\x00é"}, {[]string{long}, long},
		{append(many, many...), strings.Join(many, "\x00")},
	} {
		before := slices.Clone(c.tags)
		got, err := cache.JoinTags(c.tags...)
		if err != nil || got != c.want || !slices.Equal(before, c.tags) {
			t.Errorf("JoinTags(%q) = %q, %v, leaving the argument as %q; want %q and an unchanged argument", before, got, err, c.tags, c.want)
		}
		if err := cache.CheckTags(got); err != nil {
			t.Error(err)
		}
		a := cache.Attributes{Tags: got}
		for _, tag := range c.tags {
			if !a.Tagged(tag) || a.Tagged(tag+"x") || a.Tagged(tag[:len(tag)-1]) || a.Tagged("") {
				t.Errorf("tags %q: Tagged must match %q, but no longer, shorter or empty tag", got, tag)
			}
		}
		if back := cache.SplitTags(got); got != "" && strings.Join(back, "\x00") != got || got == "" && back != nil {
			t.Errorf("SplitTags(%q) = %q, want the original tags", got, back)
		}
	}
	for _, bad := range [][]string{{""}, {"a", ""}, {long + "x"}, {"a\x00b"}, {"\xff"}, append(slices.Clone(many), "one more")} {
		if got, err := cache.JoinTags(bad...); !errors.Is(err, cache.ErrTag) || got != "" || len(err.Error()) > 300 {
			t.Errorf("JoinTags(%.80q) = %q, %v; want a short ErrTag", bad, got, err)
		}
	}
	for _, bad := range []string{"\x00", "a\x00", "\x00a", "b\x00a", "a\x00a", "a\x00\x00b", "\xff", strings.Repeat("x", 1<<20), strings.Join(append(many, "xx"), "\x00")} {
		if err := cache.CheckTags(bad); !errors.Is(err, cache.ErrTag) || len(err.Error()) > 500 {
			t.Errorf("CheckTags(%.80q) = %v, want a short ErrTag", bad, err)
		}
	}
	if op, name, ok := cache.SplitFloor(cache.FloorKey(cache.RemoveTag, "user:7")); !ok || op != cache.RemoveTag || name != "user:7" {
		t.Errorf("SplitFloor = %s, %q, %v; want RemoveTag, user:7, true", op, name, ok)
	}
}
