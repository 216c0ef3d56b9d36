// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"context"
	"log/slog"
	"testing"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// localRegion opens a node without a network, and returns a region that holds the key "key".
func localRegion(tb testing.TB) (*lateral.Region[string], *lateral.Node) {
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
	if err := r.Put(tb.Context(), "key", "value"); err != nil {
		tb.Fatal(err)
	}
	return r, n
}

// A call is a named API call on the region that localRegion returns.
type call struct {
	name string
	run  func()
}

// hitCalls returns read calls for the existing key. Some convert the key from a byte slice, which
// allocates if the API lets the key escape to the heap.
func hitCalls(tb testing.TB, r *lateral.Region[string], n *lateral.Node) []call {
	public, err := n.Store("R")
	if err != nil {
		tb.Fatal(err)
	}
	store, err := databases.OpenStore(node.OfNode(n), "R")
	if err != nil {
		tb.Fatal(err)
	}
	ctx := tb.Context()
	key := []byte("key")
	now := store.Now()
	return []call{
		{"Get", func() { r.Get(ctx, "key") }},
		{"Touch", func() { r.Touch(ctx, "key") }},
		{"Store.Get", func() { public.Get(now, string(key)) }},
		{"regionstore.Get", func() { store.Get(now, string(key)) }},
		{"regionstore.Warm", func() { store.Warm([]string{string(key)}) }},
		{"regionstore.Removals", func() { store.Removals(string(key)) }},
		{"regionstore.Do", func() { store.Do(ctx, cache.Command{Op: cache.Get, Key: "key"}) }},
	}
}

// A cache hit must not allocate. This catches arguments that escape to the heap because they are
// passed to the region's engine by reference.
func TestHitsDoNotAllocate(t *testing.T) {
	r, n := localRegion(t)
	for _, c := range hitCalls(t, r, n) {
		if allocs := testing.AllocsPerRun(100, c.run); allocs != 0 {
			t.Errorf("%s made %v allocations, want 0", c.name, allocs)
		}
	}
	if stats := r.Stats().Stats; stats.Hits == 0 || stats.Misses != 0 {
		t.Errorf("stats = %+v, want only hits", stats)
	}
}

func BenchmarkCalls(b *testing.B) {
	r, n := localRegion(b)
	ctx := b.Context()
	load := func(context.Context) (string, error) { return "value", nil }
	calls := append(hitCalls(b, r, n),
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
