// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"context"
	"log/slog"
	"testing"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// localRegion opens a node without a network, and returns a region that holds the key "key".
func localRegion(tb testing.TB) (*lateral.Region[string], *lateral.Store) {
	cfg, err := ccf.Parse(ccf.Source{Name: "local.ccf", Data: []byte("jcs.region.R.cacheattributes.Mode=local\n")})
	if err != nil {
		tb.Fatal(err)
	}
	n, err := lateral.Open(context.Background(), lateral.Config{CCF: cfg, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { n.Close() })
	r, err := lateral.In(n, "R", lateral.Text)
	if err != nil {
		tb.Fatal(err)
	}
	store, err := n.Store("R")
	if err != nil {
		tb.Fatal(err)
	}
	if err := r.Put(tb.Context(), "key", "value"); err != nil {
		tb.Fatal(err)
	}
	return r, store
}

// A call is a named API call on the region or store that localRegion returns.
type call struct {
	name string
	run  func()
}

// hitCalls returns read calls for the existing key. Some convert the key from a byte slice, which
// allocates if the API lets the key escape to the heap.
func hitCalls(tb testing.TB, r *lateral.Region[string], store *lateral.Store) []call {
	ctx := tb.Context()
	key := []byte("key")
	now := store.Now()
	return []call{
		{"Get", func() { r.Get(ctx, "key") }},
		{"Touch", func() { r.Touch(ctx, "key") }},
		{"Store.Get", func() { store.Get(now, string(key)) }},
		{"Store.Warm", func() { store.Warm([]string{string(key)}) }},
		{"Store.Removals", func() { store.Removals(string(key)) }},
		{"Store.Do", func() { store.Do(ctx, cache.Command{Op: cache.Get, Key: "key"}) }},
	}
}

// A cache hit must not allocate. This catches arguments that escape to the heap because they are
// passed to the region's engine by reference.
func TestHitsDoNotAllocate(t *testing.T) {
	r, store := localRegion(t)
	for _, c := range hitCalls(t, r, store) {
		if n := testing.AllocsPerRun(100, c.run); n != 0 {
			t.Errorf("%s made %v allocations, want 0", c.name, n)
		}
	}
	if stats := r.Stats().Stats; stats.Hits == 0 || stats.Misses != 0 {
		t.Errorf("stats = %+v, want only hits", stats)
	}
}

func BenchmarkCalls(b *testing.B) {
	r, store := localRegion(b)
	ctx := b.Context()
	load := func(context.Context) (string, error) { return "value", nil }
	calls := append(hitCalls(b, r, store),
		call{"GetOrLoad", func() { r.GetOrLoad(ctx, "key", load) }},
		call{"Miss", func() { r.Get(ctx, "absent") }},
		call{"Put", func() { r.Put(ctx, "key", "value") }},
		call{"Replace", func() { r.Replace(ctx, "key", "value") }},
		call{"Update", func() { r.Update(ctx, "other", func(context.Context) error { return nil }) }},
	)
	for _, c := range calls {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				c.run()
			}
		})
	}
}
