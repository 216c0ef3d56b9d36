// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/cache"

type memory = cache.MemoryStatus

var memoryFamilies = []family[memory]{
	gauge("memory_limit_bytes", "The memory limit of the process (maxmemory); 0 is none.", sum,
		func(m *memory) float64 { return float64(m.Limit) }),
	gauge("memory_data_limit_bytes", "The part of that limit which elements and tombstones may take; 0 is no limit.", sum,
		func(m *memory) float64 { return float64(m.DataLimit) }),
	gauge("memory_data_bytes", "Memory of all elements, with their overhead.", sum,
		func(m *memory) float64 { return float64(m.Data) }),
	gauge("memory_tombstone_bytes", "Memory of all tombstones.", sum,
		func(m *memory) float64 { return float64(m.Tombstones) }),
	boolGauge("memory_full", "1 if the data has reached its limit, here or at a peer, so that writes evict or are refused.",
		func(m *memory) bool { return m.Full }),
	boolGauge("memory_refusing", "1 if nothing can be evicted, so that writes which need memory are refused.",
		func(m *memory) bool { return m.Refusing }),
	count("memory_evictions_total", "Elements evicted for the memory limit.", func(m *memory) uint64 { return m.Evictions }),
	count("memory_session_evictions_total", "Of these, the sessions.", func(m *memory) uint64 { return m.SessionEvictions }),
	count("memory_refusals_total", "Writes refused for the memory limit.", func(m *memory) uint64 { return m.Refusals }),
}

var regionMemoryFamilies = []family[cache.RegionMemory]{
	gauge("region_memory_bytes", "What a region counts towards memory_data_limit_bytes.", sum,
		func(r *cache.RegionMemory) float64 { return float64(r.Data + r.Tombstones) }),
}
