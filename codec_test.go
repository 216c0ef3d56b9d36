// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/ccf"
	"lateral/lateraltest"

	"lateral"
)

type person struct {
	Name string   `json:"name"`
	Mail []string `json:"mail"`
}

// checkRoundTrip puts a value on node 0 and reads it back on both nodes. Node 1 has to decode the
// value. Node 0 keeps the decoded value, so its reads must not allocate.
func checkRoundTrip[V any](t *testing.T, c *lateraltest.Cluster, codec lateral.Codec[V], v V, same func(a, b V) bool) {
	t.Helper()
	ctx := t.Context()
	mine, theirs := lateraltest.In(c, 0, "Rep", codec), lateraltest.In(c, 1, "Rep", codec)
	if err := errors.Join(mine.Put(ctx, "k", v), mine.Barrier(ctx)); err != nil {
		t.Fatal(err)
	}
	for _, r := range []*lateral.Region[V]{mine, theirs} {
		if got, ok, err := r.Get(ctx, "k"); !ok || err != nil || !same(got, v) {
			t.Errorf("Get of a %T = %v, %v, %v; want %v", v, got, ok, err, v)
		}
	}
	if n := testing.AllocsPerRun(100, func() { mine.Get(ctx, "k") }); n != 0 {
		t.Errorf("Get of a %T on the writing node made %v allocations, want 0", v, n)
	}
}

func TestCodecsRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2)
		equal := func(a, b []byte) bool { return string(a) == string(b) }
		checkRoundTrip(t, c, lateral.Text, "text", func(a, b string) bool { return a == b })
		checkRoundTrip(t, c, lateral.Bytes, []byte{0, 255, 7}, equal)
		checkRoundTrip(t, c, lateral.Bytes, nil, equal)
		checkRoundTrip(t, c, lateral.JSON[person](), person{"anna", []string{"a@example.org"}}, func(a, b person) bool { return a.Name == b.Name && slices.Equal(a.Mail, b.Mail) })
		checkRoundTrip(t, c, lateral.JSON[*person](), &person{Name: "berta"}, func(a, b *person) bool { return a.Name == b.Name })
		checkRoundTrip(t, c, lateral.Binary[time.Time](), time.Unix(1e9, 5).UTC(), time.Time.Equal)
	})
}

// Reading a value that the codec cannot decode returns an error with the region and the key.
func TestUndecodableValueIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 1)
		if err := lateraltest.In(c, 0, "Rep", lateral.Text).Put(t.Context(), "k", "{no json"); err != nil {
			t.Fatal(err)
		}
		if _, _, err := lateraltest.In(c, 0, "Rep", lateral.JSON[person]()).Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), `region Rep, key "k"`) {
			t.Errorf("Get of invalid JSON = %v, want an error with the region and key", err)
		}
		if _, _, err := lateraltest.In(c, 0, "Rep", lateral.Binary[time.Time]()).Get(t.Context(), "k"); err == nil {
			t.Error("Get decoded invalid bytes as a time, want an error")
		}
	})
}

// Keys yields every key, even if there are more than fit in one batch. The loop body may write to the
// region and may break early.
func TestKeysAndStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		roomy := ccf.Source{Name: "cache.ccf", Data: []byte(lateraltest.Default + "jcs.region.Rep=MESH\njcs.region.Rep.cacheattributes.MaxObjects=10000\n")}
		r := lateraltest.In(lateraltest.New(t, 1, roomy), 0, "Rep", lateral.Text)
		want := map[string]bool{}
		for i := range 1000 {
			key := strings.Repeat("k", 1+i%7) + time.Duration(i).String()
			want[key] = true
			if err := r.Put(t.Context(), key, "v"); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]bool{}
		for k := range r.Keys() {
			got[k] = true
		}
		if len(got) != len(want) || r.Len() != len(want) {
			t.Errorf("Keys yielded %d keys and Len = %d, want %d", len(got), r.Len(), len(want))
		}
		for k := range r.Keys() {
			if err := r.Remove(t.Context(), k); err != nil {
				t.Error(err)
			}
			break
		}
		if st := r.Stats(); st.Region != "Rep" || st.Elements != len(want)-1 || st.Stats.Puts != uint64(len(want)) {
			t.Errorf("stats = %+v, want region Rep with 999 elements and 1000 puts", st)
		}
	})
}
