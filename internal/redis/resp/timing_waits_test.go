// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
)

func TestSampledWaitIsWhatTheClientWaits(t *testing.T) {
	var mu sync.Mutex
	var samples []string
	observe := func(_ int, c *resp.Config) {
		c.ObserveWait = func(_ string, wrote bool, since time.Time) {
			mu.Lock()
			defer mu.Unlock()
			samples = append(samples, fmt.Sprint(wrote, time.Since(since)))
		}
	}
	cluster.Run(t, cluster.Options{ConfigureServer: observe}, func(c *cluster.Cluster) {
		c.Delay(1, 2, time.Millisecond)
		c.Delay(2, 1, time.Millisecond)
		for host := 1; host <= 2; host++ {
			c.Client(host).Run("SET k 1", "GET k", "PING", "BLPOP empty 1", "MULTI", "INCR k", "INCR k", "EXEC")
			mu.Lock()
			if want := []string{"true 2ms", "false 0s", "true 2ms"}; !slices.Equal(samples, want) {
				t.Errorf("h%d has the samples %q, want %q", host, samples, want)
			}
			samples = nil
			mu.Unlock()
		}
	})
}
