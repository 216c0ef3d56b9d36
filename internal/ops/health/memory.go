// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Codes of conditions of memory.
const (
	MemoryFull     = "memory-full"
	MemoryRefusing = "memory-refusing"
)

const memoryRemedy = "delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, " +
	"or the memory limit of the container or pod, and restart the hosts one at a time"

var memoryConditions = []*Condition{
	{
		Code: MemoryFull, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Memory is full", Check: "memory", Only: InDoctor | InAlerts, OneCause: true,
		Sentence: "{node}: {value}",
		Why:      "maxmemory-policy decides which keys are evicted",
		Remedy:   memoryRemedy,
		Find:     findMemoryProblems(isUnexpectedlyFull),
		Delay:    5 * time.Minute, Alert: Alert{"LateralMemoryFull", `(lateral_memory_full == 1 or rate(lateral_memory_evictions_total[5m]) > 0) unless on (instance) lateral_region_info{policy=~"(allkeys|volatile)-.*"}`,
			"{{ $labels.instance }} is at its memory limit",
			`Keys with a TTL are evicted, caches before sessions. The largest region is {{ with printf "topk(1, lateral_region_memory_bytes{instance='%s'})" $labels.instance | query }}{{ . | first | label "region" }} with {{ . | first | value | humanize1024 }}B{{ else }}shown by lateral stats{{ end }}.`},
	},
	{
		Code: MemoryRefusing, Level: Failure, Topic: TopicSpeed, Headline: "Out of memory", Check: "memory", Unsettled: true, OneCause: true,
		Sentence: "{node}: {value}",
		Why:      "writes that need memory are refused",
		Remedy:   memoryRemedy,
		Find:     findMemoryProblems(func(n *cache.Status) bool { return refusesWrites(&n.Memory) }),
		Delay:    time.Minute, Alert: Alert{"LateralMemoryRefusing", `lateral_memory_refusing == 1 or max without (code) (lateral_health_problems{code="memory-refusing"}) > 0`,
			"{{ $labels.instance }} refuses writes for lack of memory",
			"Nothing is left to evict; lateral stats shows what fills the memory. Delete keys, or raise maxmemory on all nodes."},
	},
}

func refusesWrites(m *cache.MemoryStatus) bool { return m.Refusing || m.RefusedLately }

// isUnexpectedlyFull reports whether a node is at its memory limit although it is not configured as
// a cache. For a cache, full memory is normal. It returns false if the node refuses writes, which
// is a separate condition.
func isUnexpectedlyFull(n *cache.Status) bool {
	makesRoom := func(r cache.RegionStatus) bool { return HasEvictingPolicy(&r) && r.Elements > 0 }
	m := &n.Memory
	if lacksReplica(n) && m.Used() < m.DataLimit/2 {
		// This witness or light host is far below its own limit, so m.Full is set because a peer is
		// full. Leave the report to the hosts with a replica, which can tell whether there are keys
		// to evict.
		return false
	}
	return m.Full && !refusesWrites(m) && !isCache(m) && !slices.ContainsFunc(n.Regions, makesRoom)
}

func findMemoryProblems(troubled func(*cache.Status) bool) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if m := &n.Memory; troubled(n) {
			report(Problem{Value: MemoryTrouble(m), Why: MemoryUse(m) + "; most of it is in " + LargestRegions(m)})
		}
	})
}

// maxFillers is how many of the largest regions LargestRegions lists.
const maxFillers = 3

// MemoryUse returns a sentence that compares the size of the data with the part of maxmemory that
// is available for data.
func MemoryUse(m *cache.MemoryStatus) string {
	if m.Limit == 0 {
		return fmt.Sprintf("data takes %s, and there is no limit", textfmt.Bytes(m.Used()))
	}
	return fmt.Sprintf("data takes %s of the %s that maxmemory %s leaves for it",
		textfmt.Bytes(m.Used()), textfmt.Bytes(m.DataLimit), textfmt.Bytes(m.Limit))
}

// LargestRegions lists up to maxFillers of the largest regions with their sizes, omitting any
// region with less than 1% of the memory in use. It adds the tombstones if they take a tenth or
// more of that memory.
func LargestRegions(m *cache.MemoryStatus) string {
	var parts []string
	for _, r := range m.Regions[:min(len(m.Regions), maxFillers)] {
		if size := r.Data + r.Tombstones; size > 0 && size >= m.Used()/100 {
			parts = append(parts, textfmt.Escape(textfmt.Database(r.Region))+" "+textfmt.Bytes(countedBytes(r)))
		}
	}
	text := strings.Join(parts, ", ")
	if m.Tombstones > 0 && m.Tombstones >= m.Used()/10 {
		text += "; of all that, tombstones " + textfmt.Bytes(m.Tombstones)
	}
	return cmp.Or(text, "-")
}

// MemoryTrouble returns a sentence that says how the full memory affects writes, or "" if the
// memory is not full.
func MemoryTrouble(m *cache.MemoryStatus) string {
	switch {
	case m.Refusing && m.Peer != "":
		return "memory is full at " + textfmt.Escape(textfmt.Host(m.Peer)) + ", so writes are refused"
	case m.RefusedLately && !m.Refusing && !m.Full:
		return "memory is full here or on another host, so writes are refused"
	case refusesWrites(m):
		return "memory is full and nothing can be evicted, so writes are refused"
	case m.Full && m.SessionEvictions > 0 && !isCache(m):
		return "memory is full, and " + WhenFull(m) + ", among them " + textfmt.Count(int(m.SessionEvictions), "session")
	case m.Full:
		return "memory is full, and " + WhenFull(m)
	}
	return ""
}

// isCache reports whether full memory is the node's normal state, because it has a backing tier or
// an allkeys eviction policy.
func isCache(m *cache.MemoryStatus) bool { return m.Backed || strings.HasPrefix(m.Policy, "allkeys-") }

// WhenFull describes what the node does when it reaches its memory limit.
func WhenFull(m *cache.MemoryStatus) string {
	switch {
	case m.Backed:
		return "the least recently used keys are kept only in the tier"
	case isCache(m):
		return "keys are evicted by " + m.Policy
	case m.Policy == "noeviction":
		return "writes will be refused unless a database has a policy that evicts"
	}
	return "keys with a TTL are evicted"
}
