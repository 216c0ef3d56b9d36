// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// A few large keys with a short TTL share a database with many sessions. The live keys need half of the
// memory, so no write is refused and nothing is evicted, however much has expired.
func TestExpiredKeysTakeNoMemoryFromWrites(t *testing.T) {
	const sessions = 12_000
	limits := map[string]func(int, *lateral.Config){
		"maxmemory":     func(_ int, c *lateral.Config) { c.MaxMemory = 8 << 20 },
		"maxmemory-db0": withFlag(1, "maxmemory-db0", "3000000"),
	}
	for limit, configure := range limits {
		for _, policy := range []string{"noeviction", "allkeys-lru"} {
			t.Run(limit+"/"+policy, func(t *testing.T) {
				options := clustertest.PairWithWitness()
				options.ConfigureNode = configure
				cluster.Run(t, options, func(c *cluster.Cluster) {
					conn, page := c.Client(2), strings.Repeat("p", 200_000)
					conn.Run("CONFIG SET maxmemory-policy " + policy)
					conn.Expect("nil", "EVAL", "for i = 1, ARGV[1] do redis.call('SET', i, 'v', 'EX', 3600) end", "0", fmt.Sprint(sessions))
					for i := 0; i < 160 && !t.Failed(); i++ {
						writer, key := c.Client(1+i/80), fmt.Sprint("page", i)
						if i%80 < 40 {
							writer.Expect("OK", "SET", key, page, "PX", "200")
						} else {
							writer.Expect("OK", "EVAL", "return redis.call('SET', KEYS[1], ARGV[1], 'PX', 200)", "1", key, page)
						}
						time.Sleep(50 * time.Millisecond)
					}
					if kept := countKeys(conn, "EXISTS", "", sessions+1); kept != sessions {
						t.Errorf("%d of %d sessions are left", kept, sessions)
					}
				})
			})
		}
	}
}
