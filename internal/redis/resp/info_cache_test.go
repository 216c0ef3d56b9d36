// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
)

func TestPlainInfoUsesCachedStatus(t *testing.T) {
	var taken atomic.Uint64
	counted := func(_ int, c *resp.Config) {
		c.Status = func() cache.Status {
			return cache.Status{Persistence: &cache.PersistenceStatus{Snapshots: taken.Add(1)}}
		}
	}
	cluster.Run(t, cluster.Options{Hosts: 1, ConfigureServer: counted}, func(c *cluster.Cluster) {
		client := c.Client(1)
		synctest.Wait()
		first := infoField(client, "aof_rewrites")
		time.Sleep(3 * time.Second)
		synctest.Wait()
		latest := fmt.Sprint(taken.Load())
		for range 3 {
			if got := infoField(client, "aof_rewrites"); got != latest || got == first {
				t.Errorf("INFO shows status %s; the first was %s, and the last periodic one is %s", got, first, latest)
			}
		}
		want := fmt.Sprint("aof_rewrites:", taken.Load()+1)
		if got := client.Do("INFO", "persistence"); !strings.Contains(got, want) {
			t.Errorf("a named section lacks %s: %s", want, got)
		}
	})
}

func TestPlainInfoNamesANewPrimaryAtOnce(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		expectPrefix(t, infoField(client, "lateral_primary"), "h1")
		c.Stop(1)
		client.Run("SET k v")
		expectPrefix(t, infoField(client, "lateral_primary"), "h2")
	})
}
