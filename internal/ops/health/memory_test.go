// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

func TestMemoryTexts(t *testing.T) {
	m := &cache.MemoryStatus{Limit: 100 << 20, DataLimit: 60 << 20, Data: 50 << 20, Tombstones: 10 << 20,
		Regions: []cache.RegionMemory{{Region: "Jobs", Data: 40 << 20, Tombstones: 10 << 20}, {Region: "Pages", Data: 10 << 20}, {Region: "Few", Data: 9}}}
	expect := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	expect(MemoryUse(m), "data takes 60.0 MiB of the 60.0 MiB that maxmemory 100.0 MiB leaves for it")
	expect(LargestRegions(m), "Jobs 50.0 MiB, Pages 10.0 MiB; of all that, tombstones 10.0 MiB")
	expect(MemoryTrouble(m), "")
	m.Full, m.SessionEvictions = true, 2
	expect(MemoryTrouble(m), "memory is full, and keys with a TTL are evicted, among them 2 sessions")
	expect(MemoryTrouble(&cache.MemoryStatus{Full: true, Backed: true}), "memory is full, and the least recently used keys are kept only in the tier")
	m.Refusing, m.Peer = true, "b/web"
	expect(MemoryTrouble(m), "memory is full at b/web, so writes are refused")
}

func TestFullMemoryIsDescribedByItsPolicy(t *testing.T) {
	for policy, want := range map[string]string{"volatile-ttl": "with a TTL", "allkeys-lfu": "by allkeys-lfu", "noeviction": "refused"} {
		if got := MemoryTrouble(&cache.MemoryStatus{Full: true, Policy: policy}); !strings.Contains(got, want) {
			t.Errorf("%s: MemoryTrouble = %s, want %q", policy, got, want)
		}
	}
}

func TestHostWithoutACopyLeavesFullMemoryToItsPeers(t *testing.T) {
	witness := &cache.OrderStatus{Hosts: []cache.HostStatus{{Self: true, Witness: true}}}
	light := &cache.OrderStatus{Light: &cache.LightStatus{}}
	for name, x := range map[string]struct {
		order *cache.OrderStatus
		data  int64
		warns bool
	}{
		"witness":                  {witness, 0, false},
		"light":                    {light, 10, false},
		"light that is full":       {light, 100, true},
		"copy beside a small peer": {&cache.OrderStatus{}, 10, true},
	} {
		n := cache.Status{Order: x.order, Memory: cache.MemoryStatus{Full: true, Policy: "noeviction", Data: x.data, DataLimit: 100}}
		if got := isUnexpectedlyFull(&n); got != x.warns {
			t.Errorf("%s: warns is %t, want %t", name, got, x.warns)
		}
	}
}

// Status warns while writes still succeed, and gives the command that makes the largest database a cache.
// The keys of caches do not count, because they can be evicted.
func TestLowMemoryIsReportedBeforeWritesFail(t *testing.T) {
	const command = "lateral config set maxmemory-policy-db1 volatile-lru"
	sessions := cache.RegionMemory{Region: "RespDB0", Data: 10}
	for name, x := range map[string]struct {
		pages cache.RegionMemory
		warns bool
	}{
		"79% full":                 {cache.RegionMemory{Data: 69}, false},
		"80% full":                 {cache.RegionMemory{Data: 70}, true},
		"a full cache":             {cache.RegionMemory{Data: 90, Evictable: 90}, false},
		"a cache without TTLs":     {cache.RegionMemory{Data: 90, Evictable: 5}, true},
		"near its own limit":       {cache.RegionMemory{Data: 20, Size: 17, Limit: 20}, true},
		"a cache at its own limit": {cache.RegionMemory{Data: 20, Size: 20, Limit: 20, Evictable: 20}, false},
		"far below its own limit":  {cache.RegionMemory{Data: 20, Size: 17, Limit: 40}, false},
	} {
		x.pages.Region = "RespDB1"
		m := cache.MemoryStatus{Limit: 200, DataLimit: 100, Data: sessions.Data + x.pages.Data, Regions: []cache.RegionMemory{x.pages, sessions}}
		warnings := evaluateHosts([]string{"a"}, []cache.Status{{Memory: m}}).Warnings
		if warns := len(warnings) == 1 && warnings[0].Code == MemoryLow; warns != x.warns || warns && !strings.HasSuffix(warnings[0].Remedy, command) {
			t.Errorf("%s: warnings = %+v; want a warning that ends in %q: %t", name, warnings, command, x.warns)
		}
	}
}

// Right after a large database has become a cache, the advice must not be to evict the sessions too.
func TestSmallDatabaseIsNotBlamedNextToACache(t *testing.T) {
	m := cache.MemoryStatus{Regions: []cache.RegionMemory{{Region: "RespDB1", Data: 1000}, {Region: "RespDB0", Data: 10}}}
	if got := largestUnevictable(&m); got != "RespDB1" {
		t.Errorf("without a cache, the region to blame = %q, want RespDB1", got)
	}
	m.Regions[0].Evictable = 1000
	if got := largestUnevictable(&m); got != "" {
		t.Errorf("with a cache, the region to blame = %q, want none", got)
	}
}
