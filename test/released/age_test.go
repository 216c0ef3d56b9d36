// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"testing"

	"lateral/internal/testutil/lab"
)

// Keys written years ago still replicate to a release that rejects version timestamps older than 90 days.
func TestOldKeysReachRelease(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		r := region{"Replicated", "LTCP", []string{persist, "cacheattributes.UseMemoryShrinker=true", "cacheattributes.ShrinkerIntervalSeconds=1"}}
		c := newCluster(t, layout{hosts: 2, regions: []region{r}})
		current, old := c.nodes[0], c.nodes[1]
		if err := os.CopyFS(current.Path("state/s.data"), os.DirFS(formatDir)); err != nil {
			t.Fatal(err)
		}
		current.start(p.current)
		old.start(p.old)
		c.awaitMesh()
		keys := []string{"string", "lifetime", "hash"} // only types that every release supports
		for _, n := range []*node{old, current} {
			lab.Eventually(t, lab.MaxWait, func() error {
				found, err := n.resp[r.name].Exists(t.Context(), keys...).Result()
				if err == nil && int(found) != len(keys) {
					return fmt.Errorf("%s has %d of %q", n, found, keys)
				}
				return err
			})
		}
		for _, k := range formatKeys {
			if got, err := (target{current, r.name, k.key}).perform(k.read); got != k.want {
				t.Errorf("%s is %q, want %q: %v", k.key, got, k.want, err)
			}
		}
	})
}
