// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A keepingLog retains a change's value after Append returns, which the changeLog interface
// forbids.
type keepingLog struct {
	quiet
	kept string
}

func (l *keepingLog) Append(c *cache.Change) { l.kept = c.Element.Value.Bytes }

func replicatedTo(t *testing.T, log cache.Auxiliary) *Region {
	peers := Binding{Kind: cache.Lateral, Aux: log, Filters: sendsValues}
	s := Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes, Auxiliaries: []Binding{peers}}
	r, err := New(s, &cache.Clock{Node: 1}, new(sum))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func poisoned(length int) string { return string(slices.Repeat([]byte{borrow.Poison}, length)) }

// In race detector builds, a string lent to a callback is overwritten once the callback returns, to
// expose code that retains it. The region's own data is unaffected.
func TestKeptStringsAreOverwritten(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	for name, lend := range map[string]func(r *Region, keep func(string)){
		"Borrow, private": func(r *Region, keep func(string)) { r.mem.Borrow(base, "text", keep) },
		"Borrow, shared": func(r *Region, keep func(string)) {
			r.Get(base, "text")
			r.mem.Borrow(base, "text", keep)
		},
		"OnWrite, in place": func(r *Region, keep func(string)) {
			r.watchers.OnWrite(keep)
			r.PutBytes(base, "old", "v", nil, false)
		},
		"OnWrite, general": func(r *Region, keep func(string)) {
			r.watchers.OnWrite(keep)
			r.Apply(base, cache.Command{Op: cache.Update, Key: "old", Value: text("v")})
		},
		"View": func(r *Region, keep func(string)) {
			r.mem.View(base, "tree", collection.Hash, func(c *collection.Collection) { keep(c.At(0).Value) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := replicatedTo(t, new(recorder))
			r.PutBytes(base, "text", "old", nil, false)
			putHash(r, "tree", 100)
			var kept, seen string
			for range 2 { // the second pass checks that the stored data was not overwritten
				lend(r, func(s string) { kept, seen = s, strings.Clone(s) })
				if seen != "old" || kept != poisoned(3) {
					t.Fatalf("the callback saw %q and kept %q, want old and poison bytes", seen, kept)
				}
			}
		})
	}
}

func TestValueKeptByTheLogIsOverwritten(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	log := new(keepingLog)
	r := replicatedTo(t, log)
	r.PutBytes(base, "k", "value", nil, false)
	if stored, _, _ := r.Read(base, "k"); stored != "value" || log.kept != poisoned(5) {
		t.Errorf("the region has %q, the log %q; want value and poison bytes", stored, log.kept)
	}
}

// A request simulates a connection's input buffer: the strings that arg returns are valid only
// until end is called.
type request [][]byte

func (q *request) arg(s string) string {
	b := []byte(s)
	*q = append(*q, b)
	return borrow.String(b)
}

// end overwrites the arguments with poison bytes, even without the race detector.
func (q *request) end() {
	for _, b := range *q {
		copy(b, poisoned(len(b)))
	}
	*q = nil
}

func TestPutBytesKeepsNoArgument(t *testing.T) {
	for _, size := range []int{0, 1, 100, store.MaxPrivate - 1, store.MaxPrivate + 1} {
		g := &rig{t: t, now: base}
		g.Region = replicatedTo(t, &g.peers)
		var q request
		for _, letter := range []string{"a", "b"} { // adds the key, then overwrites it
			value := strings.Repeat(letter, size)
			attr := cache.Attributes{Lateral: true, MaxLife: time.Hour}
			stored := g.PutBytes(base, q.arg("key"), q.arg(value), &attr, false)
			q.end()
			attr = cache.Attributes{}
			e, _ := g.Get(base, "key")
			if !stored || e.Key != "key" || e.Value.Bytes != value {
				t.Fatalf("%d bytes: stored %v, %q is %.9q; want the original key and value", size, stored, e.Key, e.Value.Bytes)
			}
			if e.Attr.MaxLife != time.Hour {
				t.Errorf("%d bytes: the attributes are %+v, want a TTL of 1h", size, e.Attr)
			}
			g.wantSent("put key="+value, "", "")
		}
	}
}

func TestSampleOfReadsKeepsNoArgument(t *testing.T) {
	r := replicatedTo(t, new(recorder))
	stop := r.mem.Sampler().Start()
	var q request
	r.Get(base, q.arg("key"))
	q.end()
	if keys, _ := stop(); !slices.Equal(keys, []string{"key"}) {
		t.Errorf("the sample is %q, want only key", keys)
	}
}
