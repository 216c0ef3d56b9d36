// SPDX-License-Identifier: Apache-2.0

package keyloss

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/transfer/archive"
)

func pairs(text string) map[string]string {
	values := map[string]string{}
	for pair := range slices.Chunk(strings.Fields(text), 2) {
		values[pair[0]] = pair[1]
	}
	return values
}

func TestAssess(t *testing.T) {
	const defaults = "maxmemory 20000000 maxmemory-policy volatile-lru keep-flushed 6h backup-every 1d,keep=30 min-replicas-to-write 0 min-replicas-max-lag 10 maxclients 100 "
	now := time.Unix(1e9, 0)
	points := slices.Repeat([]archive.Summary{{Kind: archive.Regular, Time: now, KeepUntil: now.Add(time.Hour)}}, 8)
	points = append(points, archive.Summary{Kind: archive.Regular, Time: now.Add(-96 * time.Hour)})
	points = append(points, archive.Summary{Kind: archive.Flush, Time: now.Add(-time.Hour), Expires: now.Add(5 * time.Hour), Bytes: 5000})
	points = append(points, archive.Summary{Kind: archive.Regular, Foreign: true})
	replica := func(h *Host) { h.IsReplica = true }
	backed := func(h *Host) { h.Databases[0].Backed = true }
	for _, c := range []struct {
		before, change string
		adjust         func(*Host)
		effect         string // a substring of the reported effects; "" if none are expected
		dropsKeys      bool
	}{
		// Database 0 uses 1,000,000 bytes, including the overhead per key.
		{"", "maxmemory-db0 100000", nil, "About 900 of them are evicted", true},
		{"", "maxmemory-db0 1000000", nil, "", false},
		{"", "maxmemory-db0 1500000", backed, "an estimate", true},
		{"maxmemory-db0 999000", "maxmemory-db0 999000", nil, "", false},
		{"maxmemory-db0 100000", "maxmemory-db0 0", nil, "", false},
		{"maxmemory-policy noeviction", "maxmemory-db0 100000", nil, "so writes fail", false},
		{"", "maxmemory-db1 512", nil, "without a unit", false},
		{"", "maxmemory-db1 100000", nil, "", false},

		{"", "maxmemory-policy allkeys-lru", nil, "", false},
		{"maxmemory-db0 100000 maxmemory-policy noeviction", "maxmemory-policy volatile-ttl", nil, "that noeviction protects", true},
		{"maxmemory 4000000", "maxmemory-policy-db0 allkeys-lru", nil, "that volatile-lru protects", true},
		{"", "maxmemory-policy allkeys-lru", func(h *Host) { h.Full = true }, "that volatile-lru protects", true},
		{"maxmemory 4000000", "maxmemory-policy-db1 allkeys-lru", nil, "", false},
		{"maxmemory 4000000 maxmemory-policy allkeys-lfu", "maxmemory-policy allkeys-lru", nil, "", false},

		{"", "maxmemory 1000000", nil, "Up to 75% of the data", true},
		{"", "maxmemory 1000000", replica, "stops being in sync", true},
		{"", "maxmemory 3600000", replica, "up to 10% of the data", true},
		{"maxmemory-policy noeviction", "maxmemory 1000000", replica, "This replica refuses writes", false},
		{"", "maxmemory 1000000", backed, "", false},
		{"maxmemory-policy noeviction", "maxmemory 1000000", nil, "so writes fail", false},
		{"", "maxmemory 4000000", nil, "", false},
		{"", "maxmemory 0", nil, "", false},

		{"", "keep-flushed off", nil, "up to 1 saved state", false},
		{"", "keep-flushed 2m", nil, "up to 1 saved state", false},
		{"", "keep-flushed 6h,max=2", nil, "up to 1 saved state", false},
		{"", "keep-flushed 2h", nil, "", false},
		{"", "backup-every 6h", nil, "only 42 hours instead of 30 days", false},
		{"backup-every 6h", "backup-every 6m", nil, "only 42 minutes instead of 42 hours", false},
		{"", "backup-every 1d,keep=3", nil, "has passed for 1 backup,", false},
		{"backup-every off", "backup-every 1s", nil, "only 7 seconds instead of 4 days", false},
		{"backup-every off", "backup-every 1d", nil, "", false},
		{"", "backup-every 6h,keep=120", nil, "", false},
		{"", "backup-every 1s", func(h *Host) { h.Points = nil }, "", false},
		{"", "min-replicas-to-write 2", nil, "All writes fail", false},
		{"", "min-replicas-to-write 1", nil, "", false},
		{"min-replicas-to-write 2 min-replicas-max-lag 0", "min-replicas-max-lag 10", nil, "All writes fail", false},
		{"min-replicas-to-write 1", "min-replicas-max-lag 5", nil, "", false},
		{"", "maxclients 10", nil, "refuses new clients", false},
		{"", "maxclients 50", nil, "", false},
	} {
		h := Host{Now: now, Settings: pairs(defaults + c.before), UsedMemory: 2e6, DataLimit: func(limit int64) int64 { return limit / 2 },
			Databases:      []Database{{Region: "RespDB0", Numbers: []int{0}, Keys: 1000, Bytes: 952000}, {Region: "RespDB1", Numbers: []int{1}}},
			InSyncReplicas: 1, Clients: 20, Points: points}
		if c.adjust != nil {
			c.adjust(&h)
		}
		impact := Assess(h, pairs(c.change))
		effects := strings.Join(impact.Effects, " ")
		if !strings.Contains(effects, c.effect) || (effects == "") != (c.effect == "") {
			t.Errorf("effects of %s after %q = %q, want %q", c.change, c.before, effects, c.effect)
		}
		if slices.Equal(impact.Regions, []string{"RespDB0"}) != c.dropsKeys {
			t.Errorf("%s after %q saves %v, want RespDB0 saved = %v", c.change, c.before, impact.Regions, c.dropsKeys)
		}
		if name := strings.Fields(c.change)[0]; !Watches(name) || (c.dropsKeys && !MayEvict(name)) {
			t.Errorf("Watches or MayEvict is false for %s, want true", name)
		}
	}
}
