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
	MemoryLow      = "memory-low"
	MemoryFull     = "memory-full"
	MemoryRefusing = "memory-refusing"
)

const memoryRemedy = "delete keys, give them shorter TTLs, or give every host more memory: raise LATERAL_MAXMEMORY, " +
	"or the memory limit of the container or pod, and restart the hosts one at a time"

// makeCacheRemedy is the remedy if most of the memory that cannot be evicted is in a Redis database.
const makeCacheRemedy = "delete keys, or raise the limit: LATERAL_MAXMEMORY or the container's limit on every host, " +
	"or maxmemory-db{number} if that is set. If database {number} holds only a cache, let it evict keys " +
	"(with allkeys-lru instead, if the cache has no tags and stores keys without a TTL):\n    lateral config set maxmemory-policy-db{number} volatile-lru"

// lowMemoryPercent is the share of a limit from which data that cannot be evicted causes a warning.
const lowMemoryPercent = 80

var memoryConditions = []*Condition{
	{
		Code: MemoryLow, Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "Memory is low", Check: "memory", OneCause: true,
		Sentence:    "{node}: {value}",
		Why:         "when the limit is reached, writes that need memory are refused",
		Remedy:      memoryRemedy,
		RedisRemedy: makeCacheRemedy,
		Find:        EachNode(findLowMemory),
		Delay:       5 * time.Minute,
	},
	{
		Code: MemoryFull, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Memory is full", Check: "memory", OneCause: true,
		Sentence: "{node}: {value}",
		Why:      "maxmemory-policy decides which keys are evicted",
		Remedy:   memoryRemedy,
		Find:     findMemoryProblems(isUnexpectedlyFull),
		Delay:    5 * time.Minute,
	},
	{
		Code: MemoryRefusing, Level: Failure, Topic: TopicSpeed, Headline: "Out of memory", Check: "memory", Unsettled: true, OneCause: true,
		Sentence:    "{node}: {value}",
		Why:         "writes that need memory are refused",
		Remedy:      memoryRemedy,
		RedisRemedy: makeCacheRemedy,
		Find:        findMemoryProblems(func(n *cache.Status) bool { return refusesWrites(&n.Memory) && !echoesPeer(n) }),
		Delay:       time.Minute,
	},
}

func refusesWrites(m *cache.MemoryStatus) bool { return m.Refusing || m.RefusedLately }

// findLowMemory reports a node, and any database with a limit of its own, that is close to refusing writes.
// MemoryRefusing and RegionFull take over once writes are refused.
func findLowMemory(n *cache.Status, report func(Problem)) {
	m := &n.Memory
	if percent := unevictablePercent(m); percent >= lowMemoryPercent && !refusesWrites(m) {
		report(Problem{Subject: largestUnevictable(m), Why: MemoryUse(m) + "; most of it is in " + LargestRegions(m),
			Value: fmt.Sprintf("keys that may not be evicted fill %d%% of the memory, so writes will soon be refused", percent)})
	}
	for _, r := range m.Regions {
		if r.Limit > 0 && r.Evictable == 0 && r.Size <= r.Limit && 100*r.Size/r.Limit >= lowMemoryPercent {
			report(Problem{Region: r.Region, Value: fmt.Sprintf("%s fills %d%% of its own limit, and may not evict keys", textfmt.Region(r.Region), 100*r.Size/r.Limit)})
		}
	}
}

// unevictablePercent returns how much of the memory for data is taken by data that may not be evicted. It
// returns 0 if there is no limit, or if a backing tier holds the keys.
func unevictablePercent(m *cache.MemoryStatus) int64 {
	if m.Limit == 0 || m.DataLimit == 0 || m.Backed {
		return 0
	}
	return 100 * (m.Used() - evictableBytes(m)) / m.DataLimit
}

func evictableBytes(m *cache.MemoryStatus) (bytes int64) {
	for _, r := range m.Regions {
		bytes += r.Evictable
	}
	return bytes
}

// largestUnevictable returns the region with the most data that may not be evicted, or "" if there is none.
// It also returns "" if caches hold more, so that nobody is advised to evict a few sessions next to a large cache.
func largestUnevictable(m *cache.MemoryStatus) (region string) {
	most := evictableBytes(m)
	for _, r := range m.Regions {
		if kept := r.Data - r.Evictable; kept > most {
			region, most = r.Region, kept
		}
	}
	return region
}

// isUnexpectedlyFull reports whether a node is at its memory limit although it is not configured as
// a cache. For a cache, full memory is normal. It returns false if the node refuses writes or is
// about to, because those are separate conditions.
func isUnexpectedlyFull(n *cache.Status) bool {
	makesRoom := func(r cache.RegionStatus) bool { return HasEvictingPolicy(&r) && r.Elements > 0 }
	m := &n.Memory
	return m.Full && !echoesPeer(n) && !refusesWrites(m) && unevictablePercent(m) < lowMemoryPercent && !isCache(m) && !slices.ContainsFunc(n.Regions, makesRoom)
}

// echoesPeer reports whether a node is a witness or light host that is far below its own limit. If it counts as full,
// a peer is full. The report is left to the hosts with a replica, which can tell whether there are keys to evict.
func echoesPeer(n *cache.Status) bool {
	return lacksReplica(n) && n.Memory.Used() < n.Memory.DataLimit/2
}

func findMemoryProblems(troubled func(*cache.Status) bool) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if m := &n.Memory; troubled(n) {
			report(Problem{Subject: largestUnevictable(m), Value: MemoryTrouble(m), Why: MemoryUse(m) + "; most of it is in " + LargestRegions(m)})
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
	case m.RefusedLately && !m.Refusing && evictableBytes(m) > m.Used()/2:
		return "writes were refused a few seconds ago, because memory was full"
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
	case m.Policy == "noeviction" && evictableBytes(m) > 0:
		return "the keys of caches are evicted"
	case m.Policy == "noeviction":
		return "writes will be refused unless a database has a policy that evicts"
	}
	return "keys with a TTL are evicted"
}
