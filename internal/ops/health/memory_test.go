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
