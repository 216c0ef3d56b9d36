// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A keepingLog breaks the contract of changeLog: it keeps the value of a change.
type keepingLog struct {
	quiet
	kept string
}

func (l *keepingLog) Append(c *cache.Change) { l.kept = c.Element.Value.Bytes }

func replicatedTo(t *testing.T, log cache.Auxiliary) *Region {
	peers := Binding{Kind: cache.Lateral, Aux: log, Gates: sendsValues}
	s := Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes, Auxiliaries: []Binding{peers}}
	r, err := New(s, &cache.Clock{Node: 1}, new(sum))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func poisoned(length int) string { return string(slices.Repeat([]byte{borrow.Poison}, length)) }

// Each callback sees the right text. What it keeps is overwritten, and the region's copy is not.
func TestKeptStringsAreOverwritten(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	editField := func(r *Region, key string, keep func(string)) {
		r.Edit(base, key, collection.Hash, false, func(e *collection.Edit) bool {
			value, _ := e.Get("7")
			keep(value)
			return true
		})
	}
	for name, lend := range map[string]func(r *Region, keep func(string)){
		"Borrow, private": func(r *Region, keep func(string)) { r.mem.Borrow(base, "text", keep) },
		"Borrow, shared": func(r *Region, keep func(string)) {
			r.Get(base, "text")
			r.mem.Borrow(base, "text", keep)
		},
		"Count": func(r *Region, keep func(string)) {
			r.Count(base, "text", false, func(old string) (int64, bool) {
				keep(old)
				return 0, false
			})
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
			r.View(base, "tree", collection.Hash, func(c *collection.Collection) { keep(c.At(0).Value) })
		},
		"Edit, tree": func(r *Region, keep func(string)) { editField(r, "tree", keep) },
		"Edit, flat": func(r *Region, keep func(string)) { editField(r, "flat", keep) },
	} {
		t.Run(name, func(t *testing.T) {
			r := replicatedTo(t, new(recorder))
			r.PutBytes(base, "text", "old", nil, false)
			putHash(r, "flat", 8)
			putHash(r, "tree", 100)
			var kept, seen string
			for range 2 { // the second loan shows that the first has left the original alone
				lend(r, func(s string) { kept, seen = s, strings.Clone(s) })
				if seen != "old" || kept != poisoned(3) {
					t.Fatalf("the callback saw %q and kept %q", seen, kept)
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
		t.Errorf("the region has %q, the log %q", stored, log.kept)
	}
}

// A request lends its arguments, as the input buffer of a connection does.
type request [][]byte

func (q *request) arg(s string) string {
	b := []byte(s)
	*q = append(*q, b)
	return borrow.String(b)
}

// end overwrites the arguments, in every build.
func (q *request) end() {
	for _, b := range *q {
		copy(b, poisoned(len(b)))
	}
	*q = nil
}

func TestPutBytesAndCountKeepNoArgument(t *testing.T) {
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
				t.Fatalf("%d bytes: stored %v, %q is %.9q", size, stored, e.Key, e.Value.Bytes)
			}
			if e.Attr.MaxLife != time.Hour {
				t.Errorf("%d bytes: the attributes are %+v", size, e.Attr)
			}
			g.wantSent("put key="+value, "", "")
		}
		g.PutBytes(base, "counter", "1", nil, false)
		g.Count(base, q.arg("counter"), false, func(string) (int64, bool) { return 2, true })
		q.end()
		g.see("counter", "2")
		g.wantSent("put counter=1, put counter=2", "", "")
	}
}

func TestEditKeepsNoArgument(t *testing.T) {
	for _, fieldCount := range []int{8, 100} {
		var peers recorder
		r := replicatedTo(t, &peers)
		putHash(r, "hash", fieldCount)
		// The values fit the arena or do not, and are written over their predecessors or are not.
		for _, value := range []string{"one", "two", "", strings.Repeat("v", 2000)} {
			var q request
			done, _ := r.Edit(base, q.arg("hash"), collection.Hash, false, func(e *collection.Edit) bool {
				e.Set(q.arg("field"), q.arg(value))
				e.Remove(q.arg("7"))
				return true
			})
			q.end()
			stored, _ := r.Get(base, "hash")
			sent := peers.changes[len(peers.changes)-1].Element
			for _, e := range []cache.Element{stored, sent} {
				hash, err := collection.Of(e.Value, e.Stamp)
				if err != nil || !done || e.Key != "hash" {
					t.Fatalf("%d fields: done %v, key %q, error %v", fieldCount, done, e.Key, err)
				}
				if got, ok := hash.Get("field"); !ok || got != value || hash.Has("7") {
					t.Errorf("%d fields: the field is %.9q, want %.9q", fieldCount, got, value)
				}
			}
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
		t.Errorf("the sample is %q", keys)
	}
}
