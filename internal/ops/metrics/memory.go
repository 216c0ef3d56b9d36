// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/internal/base/cache"

type memory = cache.MemoryStatus

var memoryFamilies = []family[memory]{
	gauge("memory_limit_bytes", "Memory limit of the process (maxmemory); 0 means no limit.", sum,
		func(m *memory) float64 { return float64(m.Limit) }),
	gauge("memory_data_limit_bytes", "Part of maxmemory that is available for keys and tombstones; 0 means no limit.", sum,
		func(m *memory) float64 { return float64(m.DataLimit) }),
	gauge("memory_data_bytes", "Memory used by all keys, including their overhead.", sum,
		func(m *memory) float64 { return float64(m.Data) }),
	gauge("memory_tombstone_bytes", "Memory used by all tombstones.", sum,
		func(m *memory) float64 { return float64(m.Tombstones) }),
	boolGauge("memory_full", "1 if the data has reached its limit, here or at a peer, so that writes evict or are refused.",
		func(m *memory) bool { return m.Full }),
	boolGauge("memory_refusing", "1 if nothing can be evicted, so that writes which need memory are refused.",
		func(m *memory) bool { return m.Refusing }),
	count("memory_evictions_total", "Keys evicted because of the memory limit.", func(m *memory) uint64 { return m.Evictions }),
	count("memory_session_evictions_total", "Sessions evicted because of the memory limit.", func(m *memory) uint64 { return m.SessionEvictions }),
	count("memory_refusals_total", "Writes refused because of the memory limit.", func(m *memory) uint64 { return m.Refusals }),
}

var regionMemoryFamilies = []family[cache.RegionMemory]{
	gauge("region_memory_bytes", "Memory of a region that counts towards memory_data_limit_bytes.", sum,
		func(r *cache.RegionMemory) float64 { return float64(r.Data + r.Tombstones) }),
}
