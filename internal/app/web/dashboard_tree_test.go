// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/history"
)

// browsing returns the handler of a node with n keys. Each key has its own name as its value, and a
// TTL of one minute.
func browsing(n int, key func(i int) string) http.Handler {
	f := newNode().board(false)
	f.Dashboard.Browser = &Browser{
		Scan: func(_ string, from uint64, most int) (keys []string, next uint64) {
			end := min(int(from)+most, n)
			for i := int(from); i < end; i++ {
				keys = append(keys, key(i))
			}
			return keys, uint64(end % n)
		},
		Peek: func(_, key string) (cache.Element, bool) {
			life := &cache.Attributes{MaxLife: time.Minute}
			return cache.Element{Key: key, Value: cache.Value{Bytes: key}, Stamp: cache.StampAt(1000, 1), Attr: life}, key != "gone"
		},
		Bytes: func(_ string, keys []string) (sizes []int64) {
			for _, key := range keys {
				sizes = append(sizes, int64(len(key)))
			}
			return sizes
		},
		Now: func() int64 { return 11_000 },
		Contents: func(v cache.Value, rows int) Contents {
			if v.Bytes == "set" && rows > 0 {
				return Contents{Type: "set", Columns: []string{"Member"}, Rows: [][]string{{"\xff"}, {strings.Repeat("ü", maxCell)}}}
			}
			return Contents{Type: "string"}
		},
	}
	return f.Handler()
}

func TestTree(t *testing.T) {
	keys := []string{"user:1:name", "user:1:mail", "user:2:name", "user:", "plain", "only:one", ":1:a", ":1:b", "\xff:a", "\xff:b"}
	h := browsing(len(keys), func(i int) string { return keys[i] })
	for prefix, want := range map[string]string{
		"":        "user:=4/38 :1:=2/8 ⟨xFF⟩:=2/6 only:one plain",
		"user:":   "user:1:=2/22 user: user:2:name",
		"user:1:": "user:1:mail user:1:name",
		"\xff:":   "⟨xFF⟩:a ⟨xFF⟩:b",
		"none:":   "",
	} {
		level := decodeInto[TreeLevel](t, ask(h, "GET", "/dashboard/tree?region=User&prefix="+idOf(prefix), ""))
		var got []string
		for _, f := range level.Folders {
			got = append(got, fmt.Sprint(f.Name.Text, "=", f.Keys, "/", f.Bytes))
		}
		for _, k := range level.Keys {
			got = append(got, k.Name.Text)
			if f := k.Facts; f.Type != "string" || f.Bytes == 0 || *f.Left != 50_000 {
				t.Errorf("facts of %s = %+v, want a string with a size and 50000 ms left", k.Name.Text, f)
			}
		}
		if strings.Join(got, " ") != want || level.Omitted != 0 || level.Next != "" {
			t.Errorf("below %q are %q, want %q; %d omitted", prefix, got, want, level.Omitted)
		}
	}
	for _, query := range []string{"region=None", "region=User&prefix=!", "region=User&cursor=-1"} {
		if w := ask(h, "GET", "/dashboard/tree?"+query, ""); w.Code == http.StatusOK {
			t.Errorf("tree?%s = 200, want an error", query)
		}
	}
}

func TestTreeOfAMillionKeysIsBounded(t *testing.T) {
	made := 0
	h := browsing(1_000_000, func(i int) string {
		made++
		return fmt.Sprint("user:", i/2, ":", i)
	})
	w := ask(h, "GET", "/dashboard/tree?region=User&cursor=100&prefix="+idOf("user:"), "")
	level := decodeInto[TreeLevel](t, w)
	if made > maxScanned || level.Scanned != made || level.Next != fmt.Sprint(100+made) {
		t.Errorf("read %d keys, reported %d, next cursor %s; want at most maxScanned, all reported, and a cursor just after them", made, level.Scanned, level.Next)
	}
	if len(level.Folders) != maxFolders || level.Omitted != made-2*maxFolders || w.Body.Len() > 64<<10 {
		t.Errorf("%d folders, %d keys omitted, %d bytes; want maxFolders, the other keys omitted and at most 64 KiB", len(level.Folders), level.Omitted, w.Body.Len())
	}
}

func TestValuesByType(t *testing.T) {
	h := browsing(1, nil)
	shown := func(key string) Shown {
		return decodeInto[Shown](t, ask(h, "GET", "/dashboard/element?region=User&id="+idOf(key), ""))
	}
	if s := shown("set"); s.Kind != "table" || s.Facts.Rows[0][0] != "0xff" || s.Facts.Rows[1][0] != strings.Repeat("ü", maxCell/2)+" …" {
		t.Errorf("set is shown as %+v, want a table with a hex cell and a truncated cell", s.Facts)
	}
	if s := shown(`{"id":12345678901234567890}`); s.Kind != "json" || s.Text != "{\n  \"id\": 12345678901234567890\n}" {
		t.Errorf("JSON is shown as %+v, want it indented with the number intact", s)
	}
	if s := shown("{no JSON"); s.Kind != "text" || s.Text != "{no JSON" {
		t.Errorf("invalid JSON is shown as %+v, want plain text", s)
	}
	if w := ask(h, "GET", "/dashboard/element?region=User&id="+idOf("gone"), ""); w.Code != http.StatusNotFound {
		t.Errorf("GET of a missing key = %d, want 404", w.Code)
	}
}

func TestLoadsFillHostsAndMatrix(t *testing.T) {
	v := View{
		Hosts: []HostView{{Name: "b", Services: []ServiceView{{Name: "s", PID: 1}, {Name: "s", PID: 2}}}},
		Grids: []Grid{{
			Members: []GridMember{{Name: "a/s LTCP", Asked: true}, {Name: "b/s LTCP"}},
			Rows:    [][]Cell{{{State: CellSelf}, {State: CellUp}}, {{State: CellUp, Lag: new(int64(900)), Most: true}, {State: CellSelf}}},
		}},
	}
	v.addLoads([]history.Load{{Name: "b/s", PID: 2, Primary: true, Delays: map[string]time.Duration{"a/s": 3 * time.Millisecond}}})
	if s := v.Hosts[0].Services; s[0].Load != nil || !s[1].Load.Primary {
		t.Errorf("loads of the old and current process = %+v, %+v; want nil and a primary", s[0].Load, s[1].Load)
	}
	if c := v.Grids[0].Rows[1][0]; *c.Lag != 3 || c.Most {
		t.Errorf("lag = %d ms, upper bound %v; want 3, false", *c.Lag, c.Most)
	}
}
