// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"runtime/metrics"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
)

// This file measures memory for INFO and MEMORY STATS.

// heapSizes describes the memory of the Go runtime, in bytes. Each size includes the previous one.
type heapSizes struct {
	objects  uint64 // live objects, and garbage that has not been collected yet
	active   uint64 // the pages that hold objects
	retained uint64 // also the free pages that have not been returned to the system
	resident uint64 // also stacks and the runtime's own tables
}

// readHeap measures the heap. It avoids runtime.ReadMemStats, which stops the world, because
// WordPress sends INFO for every page.
func readHeap() heapSizes {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/total:bytes"},
	}
	metrics.Read(samples)
	n := func(i int) uint64 { return samples[i].Value.Uint64() }
	return heapSizes{objects: n(0), active: n(0) + n(1), retained: n(0) + n(1) + n(2), resident: n(4) - n(3)}
}

// writeFragmentation reports the heap under the names that Redis uses for its allocator.
func (h heapSizes) writeFragmentation(r *infoReport) {
	compare := func(ratio, difference string, outer, inner uint64) {
		r.line(ratio, float64(outer)/float64(inner))
		r.line(difference, outer-inner)
	}
	r.line("allocator_allocated", h.objects)
	r.line("allocator_active", h.active)
	r.line("allocator_resident", h.retained)
	compare("allocator_frag_ratio", "allocator_frag_bytes", h.active, h.objects)
	compare("allocator_rss_ratio", "allocator_rss_bytes", h.retained, h.active)
	compare("rss_overhead_ratio", "rss_overhead_bytes", h.resident, h.retained)
	compare("mem_fragmentation_ratio", "mem_fragmentation_bytes", h.resident, h.objects)
}

// writeScriptMemory reports the size of the script cache. A script's interpreter state is garbage
// once the script has returned, so the cache is also all the memory that Lua retains. SpamAssassin
// uses scripts only if the field used_memory_lua exists.
func writeScriptMemory(scripts *command.Scripts, r *infoReport) {
	bytes := uint64(scripts.Bytes())
	r.size("used_memory_lua", bytes)
	r.line("used_memory_vm_eval", bytes)
	r.size("used_memory_vm_total", bytes)
	r.size("used_memory_scripts", bytes)
	r.line("used_memory_scripts_eval", bytes)
	r.line("number_of_cached_scripts", scripts.Len())
}

// A percent is an INFO value that is printed with a percent sign.
type percent float64

func percentage(part, whole uint64) percent {
	return percent(100 * float64(part) / float64(max(whole, 1)))
}

// A memoryPeak tracks used_memory_peak, the largest value that used_memory has had.
type memoryPeak struct {
	mu sync.Mutex // guards the fields below; no other lock is taken under it
	// The largest samples since the last call of usedMemory. They are converted only then, because
	// the conversion needs the node's memory status, which is too expensive to take every second.
	counted int64
	heap    uint64

	reported uint64
}

// samplePeakMemory is called every second, so that used_memory_peak includes the time between two
// INFO commands.
func (s *Server) samplePeakMemory() {
	counted, heap := s.space.Budget().Used(), readHeap().objects
	p := &s.peakMemory
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counted, p.heap = max(p.counted, counted), max(p.heap, heap)
}

// usedMemory returns INFO's used_memory and used_memory_peak.
func (s *Server) usedMemory(st *cache.MemoryStatus, heap uint64) (used, peak uint64) {
	// The budget also counts the records of keys cached by light hosts.
	used = scaleToLimit(st, max(st.Used(), s.space.Budget().Used()), heap)
	p := &s.peakMemory
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reported = max(p.reported, used, scaleToLimit(st, p.counted, p.heap))
	p.counted, p.heap = 0, 0
	return used, p.reported
}

// scaleToLimit converts the counted size of the data to used_memory. It multiplies the size by
// maxmemory divided by the part of maxmemory that data may take. The result therefore reaches
// maxmemory when evictions or refusals begin, which alerts written for Redis rely on. Without a
// limit, the result is the heap size.
func scaleToLimit(st *cache.MemoryStatus, counted int64, heap uint64) uint64 {
	if st.DataLimit == 0 {
		return heap
	}
	return uint64(float64(max(counted, 1)) * float64(st.Limit) / float64(st.DataLimit))
}
