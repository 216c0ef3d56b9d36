// SPDX-License-Identifier: Apache-2.0

//go:build ci

package imports

import (
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

// A restore of missing keys reads an exact region while it holds that region's clients. The locks that
// exist stay with their holders, and a restored lock gets a larger token than all earlier locks.
func TestRestoreMissingKeysOfExactRegion(t *testing.T) {
	t.Parallel()
	const exact = "jcs.region.B.cacheattributes.Mode=exact\njcs.region.B.cacheattributes.Founders=2\n"
	file := []rdb.Entry{
		{Database: 1, Key: "held", Value: rdb.Value{Text: "former"}},
		{Database: 1, Key: "released", Value: rdb.Value{Text: "former"}},
	}
	for _, host := range []int{1, 2} {
		clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
			client := c.Client(1)
			token := func(key, holder string) int {
				n, err := strconv.Atoi(strings.TrimPrefix(client.Do("LATERAL.FENCE", key, holder), "#"))
				if err != nil {
					c.T.Errorf("%s has no token for %s: %v", holder, key, err)
				}
				return n
			}
			client.Run("SELECT 1", "SET held present", "SET released present")
			held, released := token("held", "present"), token("released", "present")
			client.Run("DEL released")

			r := &clustertest.ImportRun{Host: host, Existing: importer.Merge, Scope: &restore.Scope{Missing: true}}
			if _, err := r.Load(c, file); err != nil {
				c.T.Fatalf("restore on h%d = %v, want success", host, err)
			}
			if got := token("held", "present"); got != held {
				c.T.Errorf("token of the held lock = %d, want %d", got, held)
			}
			if got := token("released", "former"); got <= released {
				c.T.Errorf("token of the restored lock = %d, want more than %d", got, released)
			}
		}, func(c *cluster.Options) {
			c.Hosts, c.Together, c.Map = 2, true, cluster.Same("0=A,1=B")
			c.File = cluster.Same(clustertest.OrderedFile + "jcs.default.cacheattributes.Persist=true\n" + exact)
		})
	}
}
