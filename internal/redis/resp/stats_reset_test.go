// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

func TestResetStatResetsTheCountersThatRedisResets(t *testing.T) {
	counters := strings.Fields(`expired_keys expired_subkeys evicted_keys keyspace_hits keyspace_misses total_error_replies
		total_connections_received acl_access_denied_auth acl_access_denied_cmd acl_access_denied_key acl_access_denied_channel`)
	cluster.Run(t, cluster.Options{ConfigureNode: withTwoMegabytes}, func(c *cluster.Cluster) {
		admin, guest := c.Client(1), c.Client(1)
		admin.Run("SET brief v PX 500", "GET brief", "GET none", "HSET h f v g v", "HPEXPIRE h 500 FIELDS 1 f",
			"ACL SETUSER guest on >pw +get +publish", "CONFIG SET maxmemory-policy allkeys-lru")
		guest.Try("AUTH guest wrong", "AUTH guest pw", "GET k", "SET k v", "PUBLISH c m")
		time.Sleep(2 * time.Minute) // virtual time
		fillKeys(admin, "page", 300)
		admin.Run("FLUSHALL")
		for _, name := range counters {
			if got := statOf(admin, name); got == "0" {
				t.Errorf("%s before the reset = 0, want more", name)
			}
		}
		admin.Run("CONFIG RESETSTAT")
		for _, name := range counters {
			if got := statOf(admin, name); got != "0" {
				t.Errorf("%s after the reset = %s, want 0", name, got)
			}
		}
	})
}
