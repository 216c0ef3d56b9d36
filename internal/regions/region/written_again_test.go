// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// set writes one field as HSET does.
func (h *hashNode) set(t rapid.TB, now int64, name string) {
	t.Helper()
	e, ok := h.Get(now, "k")
	var f fields.Hash
	if ok {
		var err error
		if f, err = fields.Decode(e.Value.Bytes, e.Stamp); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := f.Set(name, "1"); err != nil {
		t.Fatal(err)
	}
	h.do(t, now, cache.Command{Op: cache.Put, Key: "k", Value: f.Value()})
}

func (h *hashNode) do(t rapid.TB, now int64, c cache.Command) {
	t.Helper()
	if _, err := h.Apply(now, c); err != nil {
		t.Fatal(err)
	}
}

// Node 0 removes a hash and writes the key again, while node 1 writes a field of the old hash. In
// any delivery order, all nodes end with node 0's result.
func TestWrittenAgain(t *testing.T) {
	for what, again := range map[string]struct {
		write func(t rapid.TB, h *hashNode, now int64)
		want  string
	}{
		"a hash": {func(t rapid.TB, h *hashNode, now int64) { h.set(t, now, "new") }, "map[new:1]"},
		"a text": {func(t rapid.TB, h *hashNode, now int64) {
			h.do(t, now, cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "new"}})
		}, "truenew"},
		"a text that is removed": {func(t rapid.TB, h *hashNode, now int64) {
			h.do(t, now, cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "new"}})
			h.do(t, now, cache.Command{Op: cache.Remove, Key: "k"})
		}, "false"},
		"a hash that is removed": {func(t rapid.TB, h *hashNode, now int64) {
			h.set(t, now, "new")
			h.do(t, now, cache.Command{Op: cache.Remove, Key: "k"})
		}, "false"},
	} {
		t.Run(what, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				ns, now := hashNodes(t, 3), base
				ns[0].set(t, now, "old")
				for _, n := range ns[1:] {
					n.deliver(t, now, ns[0], 0)
				}
				ns[0].do(t, now+1, cache.Command{Op: cache.Remove, Key: "k"})
				again.write(t, ns[0], now+2)
				ns[1].set(t, now+1+int64(rapid.IntRange(0, 3).Draw(t, "crossed")), "crossed")
				for range rapid.IntRange(0, 12).Draw(t, "steps") {
					i, j := rapid.IntRange(0, 2).Draw(t, "to"), rapid.IntRange(0, 2).Draw(t, "from")
					if i != j && rapid.Bool().Draw(t, "sync") {
						ns[i].sync(t, now+5, ns[j])
					} else if i != j {
						ns[i].deliverSome(t, now+5, ns[j], j, 1)
					}
				}
				settleHashes(t, now+5, ns)
				for i, n := range ns {
					if got := n.view(t, now+5); got != again.want {
						t.Fatalf("node %d has %s, want %s", i, got, again.want)
					}
				}
			})
		})
	}
}
