// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"reflect"
	"testing"
	"unicode/utf8"

	"lateral/internal/base/cache"
)

// Verify, Explain, Survey and AskJava pass their arguments, results and errors over HTTP unchanged.
func TestDiagnosticsRoundTrip(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	for _, region := range []string{"", "User", "a b&repair=x"} {
		for _, repair := range []bool{false, true} {
			v, err := c.Verify(t.Context(), region, repair)
			if err != nil || v.Verdict != cache.Different || v.Regions[0].Region != region || v.Regions[0].Repaired != repair {
				t.Errorf("Verify(%q, %v) = %+v, %v; want verdict Different with the arguments echoed", region, repair, v, err)
			}
			if d := v.Regions[0].Differences[0]; d.KeyEncoding != "base64" || d.Held[0].Stamp != cache.StampAt(1, 2) || d.Held[0].State != cache.KnownLive {
				t.Errorf("difference = %+v, want a base64 key and the fake node's live version", d)
			}
		}
	}
	for _, key := range append(awkward(), cache.GroupKey("g/h", "k")) {
		if !utf8.ValidString(key) {
			continue // the fake node echoes the key in a JSON string
		}
		if x, err := c.Explain(t.Context(), "User", key); err != nil || x.Why[0] != keyOfKey(key) {
			t.Errorf("Explain(%q) = %+v, %v; want the key echoed", key, x, err)
		}
	}
	if s, err := c.Survey(t.Context()); err != nil || !reflect.DeepEqual(s, []cache.Survey{surveyed}) {
		t.Errorf("Survey = %+v, %v; want %+v", s, err, surveyed)
	}
	for _, values := range []bool{false, true} {
		h, err := c.AskJava(t.Context(), "User", "a&b=\xc3\xa9", values)
		if err != nil || len(h) != 2 || h[0].Error != "why" || h[0].Keys == nil || h[1].Addr != "10.0.0.1:1" || h[1].Generation != "jcs-3" || h[1].ID != "7" {
			t.Fatalf("AskJava = %+v, %v; want one error and one jcs-3 node", h, err)
		}
		if k := h[1].Keys[0]; k.Key != "a&b=é" || k.Group != "g" || (len(h[1].Elements) == 1) != values {
			t.Errorf("AskJava result = %+v, want the key in group g, with its element only if requested", h[1])
		}
		if values {
			if v, err := h[1].Elements[0].Content(); err != nil || v.Bytes != "\xff" || v.Form != cache.FormByteArray {
				t.Errorf("Java value = %+v, %v; want the byte array 0xff", v, err)
			}
		}
	}
	n.err = cache.ErrNoRegion
	if _, err := c.AskJava(t.Context(), "x", "", false); !errors.Is(err, cache.ErrNoRegion) {
		t.Errorf("AskJava = %v, want ErrNoRegion", err)
	}
	if _, err := c.Verify(t.Context(), "x", false); !errors.Is(err, cache.ErrNoRegion) {
		t.Errorf("Verify = %v, want ErrNoRegion", err)
	}
	if _, err := c.Explain(t.Context(), "x", "k"); !errors.Is(err, cache.ErrNoRegion) {
		t.Errorf("Explain = %v, want ErrNoRegion", err)
	}
}

// keyOfKey returns the key that the node receives when a client sends key over HTTP.
func keyOfKey(key string) string {
	if g, name, ok := cache.SplitGroup(key); ok {
		return cache.GroupKey(g, name)
	}
	return cache.PlainKey(cache.KeyText(key))
}
