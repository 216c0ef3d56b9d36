// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/memnet"
)

// In a Redis database, a key that is empty or ends in a colon is an ordinary key, which RemovePrefix covers too.
func TestDatabaseKeysMayEndInAColon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := in(openOn(t, memnet.New(), "10.0.0.1", lateral.Config{}), "RespDB0", lateral.Text)
		expectKeys := func(after string, err error, want ...string) {
			t.Helper()
			if got := slices.Sorted(db.Keys()); err != nil || !slices.Equal(got, want) {
				t.Fatalf("after %s: keys = %q, %v; want %q", after, got, err, want)
			}
		}
		all := []string{"", "session:", "session:1", "session:1:", "user:"}
		for _, key := range all {
			err := db.Put(ctx, key, "v"+key)
			if got, _, _ := db.Get(ctx, key); got != "v"+key || err != nil {
				t.Errorf("Get(%q) = %q after Put = %v", key, got, err)
			}
		}
		expectKeys("the puts", nil, all...)
		expectKeys("two removals", errors.Join(db.Remove(ctx, "session:"), db.Remove(ctx, "")), "session:1", "session:1:", "user:")
		n, err := db.RemovePrefix(ctx, "session:")
		expectKeys("RemovePrefix", err, "user:")
		if n != 2 {
			t.Errorf("RemovePrefix = %d, want 2", n)
		}
	})
}

// An ordered region that is mapped for Redis clients is a Redis database too.
func TestMappedDatabaseTakesKeysThatEndInAColon(t *testing.T) {
	for mode, want := range map[string]error{ccf.ModeOrdered: nil, ccf.ModeReplicate: cache.ErrKey} {
		synctest.Test(t, func(t *testing.T) {
			text := "jcs.region.R.cacheattributes.RespMap=0\njcs.region.R.cacheattributes.Mode=" + mode
			settings, err := ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte(text)})
			if err != nil {
				t.Fatal(err)
			}
			r := in(openOn(t, memnet.New(), "10.0.0.1", lateral.Config{CCF: settings}), "R", lateral.Text)
			if err := r.Remove(t.Context(), "session:"); !errors.Is(err, want) {
				t.Errorf("%s: Remove = %v, want %v", mode, err, want)
			}
		})
	}
}

// Outside Redis databases, every removal with a trailing colon fails and gives the new form, so that a program
// that means a prefix does not stop invalidating silently.
func TestTrailingColonIsRefusedInOtherRegions(t *testing.T) {
	for _, mode := range []string{ccf.ModeInvalidate, ccf.ModeReplicate, ccf.ModeLocal, ccf.ModeOrdered} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			n := openOn(t, memnet.New(), "10.0.0.1", lateral.Config{Regions: []lateral.RegionConfig{{Name: "R", Mode: mode}}})
			r := in(n, "R", lateral.Text)
			if err := r.Put(ctx, "p:1", "v"); err != nil {
				t.Fatal(err)
			}
			_, tokenErr := r.RemoveToken(ctx, "p:")
			_, doErr := n.Do(ctx, cache.Command{Op: cache.Remove, Region: "R", Key: "p:"})
			updateErr := r.Update(ctx, "p:", func(context.Context) error { return errors.New("the source was changed") })
			for _, err := range []error{r.Remove(ctx, "p:"), r.RemoveVersion(ctx, "p:", 1), tokenErr, doErr, updateErr} {
				if !errors.Is(err, cache.ErrKey) || !strings.Contains(err.Error(), "RemovePrefix") || r.Len() != 1 {
					t.Errorf("%s: the removal = %v and leaves %d keys; want ErrKey with the new form, and 1 key", mode, err, r.Len())
				}
			}
			if _, err := r.RemovePrefix(ctx, "p"); !errors.Is(err, cache.ErrKey) {
				t.Errorf("%s: RemovePrefix without a colon = %v, want ErrKey", mode, err)
			}
			if removed, err := r.RemovePrefix(ctx, "p:"); removed != 1 || err != nil {
				t.Errorf("%s: RemovePrefix = %d, %v; want 1", mode, removed, err)
			}
		})
	}
}
