// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

const raiseLimitRemedy = "delete keys, or raise that limit on all hosts"

// Codes of conditions of regions.
const (
	RegionFull = "region-full"
	Differ     = "differ"
	Evicting   = "evicting"
	Dropped    = "dropped"
	Colliding  = "colliding"
)

var regionConditions = []*Condition{
	{
		Code: cache.FaultUnwritable, Level: Failure, Topic: TopicSpeed, Headline: "Writes refused", Fault: true,
		Check:    "regions",
		Sentence: "{region} refuses writes on {node}: {value}",
		Why:      "every write to it fails on that host",
		Remedy:   "follow the message; lateral status lists unreachable hosts and missing links",
		Find:     EachRegion(findUnwritable),
		Delay:    time.Minute, AlertName: "LateralRegionUnwritable",
	},
	{
		Code: RegionFull, Level: Failure, Topic: TopicSpeed, Headline: "Limit reached", Unsettled: true, Delay: time.Minute,
		Sentence:    "{region} is full: {value}",
		Why:         "writes that need more memory are refused",
		Remedy:      raiseLimitRemedy,
		RedisRemedy: makeCacheRemedy,
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			switch {
			case r.Full == "":
			case r.Mode == coherence.ExactName: // no eviction policy applies, even to a Redis database
				report(Problem{Value: r.Full, Remedy: raiseLimitRemedy})
			default:
				report(Problem{Value: r.Full})
			}
		}),
	},
	{
		Code: "java-has-database", Level: Failure, Topic: TopicAgreement, Headline: "Not shared with Java",
		Delay:    time.Minute,
		Sentence: "{region} is a database on {node}, but {value} uses it too",
		Why:      "a database is never shared with Java nodes, so neither side sees the other's writes and removals",
		Remedy:   "give it Mode=replicate on all nodes, or remove it from the Java node's cache.ccf",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			if r.JavaNode == "" {
				return
			}
			remedy := "to share it, set jcs.region." + r.Region + ".cacheattributes.Mode=replicate on all nodes"
			if r.ModeAt != "" {
				remedy += " (the present Mode is set at " + r.ModeAt + ")"
			}
			report(Problem{Value: r.JavaNode, Remedy: remedy + "; otherwise remove the region from the Java node's cache.ccf"})
		}),
	},
	{
		Code: "partly-loaded", Level: Warning, Topic: TopicAgreement, Headline: "Partly loaded",
		Delay:    5 * time.Minute,
		Sentence: "{region} on {node} is incomplete: {value}",
		Why:      "it is served, and may lack keys that peers hold",
		Remedy:   "lateral verify {number} lists the keys; --repair resyncs them",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			if r.Incomplete != "" {
				report(Problem{Value: r.Incomplete})
			}
		}),
	},
	{
		Code: "unleased", Level: Failure, Topic: TopicMesh, Headline: "Lease missing", Check: CheckLinks,
		Sentence: "{node} {subject}: strict regions bypass memory: no lease from {value}",
		Why:      "every get of a strict region goes to the source",
		Remedy:   "restart that node, or remove it with lateral forget",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			for _, l := range e.Leases {
				if l.Why != "" {
					report(Problem{Subject: e.Endpoint, Value: LeaseName(l) + ": " + l.Why})
				}
			}
		}),
		Delay: time.Minute, AlertName: "LateralStrictUnserved",
	},
	{
		Code: Differ, Level: Failure, Topic: TopicAgreement, Headline: "Replicas differ", Sampled: true,
		Delay:    time.Minute,
		Sentence: "{region} differs in {value}",
		Why:      "clients get different answers from different hosts",
		Remedy:   "lateral verify {number} lists the keys; --repair resyncs them",
	},
	{
		Code: Evicting, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Evicting",
		Sentence:    "{region} is evicting",
		Why:         evictionWhy,
		Remedy:      evictionRemedy,
		RedisRemedy: evictionRedisRemedy,
		// Linger is long, because a full region evicts only when it is written to, which may be
		// rare.
		Sampled: true, Linger: time.Minute,
		Delay: 15 * time.Minute, AlertName: "LateralReplicaFull",
	},
	{
		Code: "evicted", Level: OK, Topic: TopicLoss, Headline: "Has evicted",
		Sentence:    "{node}: {region} has been full: {value}",
		Why:         evictionWhy,
		Remedy:      evictionRemedy,
		RedisRemedy: evictionRedisRemedy,
		Find:        EachRegion(findEvicted),
	},
	{
		Code: Dropped, Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Region cleared", Sampled: true, Linger: 5 * time.Second,
		Sentence:  "{region} was cleared",
		Why:       "invalidations may have been missed, so the region was emptied rather than served stale; reads miss until it has filled again",
		Remedy:    "look for a crashed node or a missing link at that time; a larger LogBytes covers longer outages",
		AlertName: "LateralRegionEmptied",
	},
	{
		Code: Colliding, Level: Failure, Topic: TopicLoss, Headline: "Writes collide",
		Sentence: "{region} has keys that two nodes {value} concurrently",
		Why:      "in a replicated region each node decides alone, so counters, locks and queues go wrong",
		Remedy:   "set " + cache.OrderedLine("{subject}") + " on all nodes, and restart them",
		Sampled:  true, Harmful: true, Linger: time.Hour, // long enough for an operator to notice
		AlertName: "LateralWritesCollide",
	},
}

const (
	acknowledgeRemedy   = "To clear this alert, on any host:\n    lateral acknowledge"
	evictionWhy         = "a limit in the cache.ccf is reached, so keys are evicted before they expire; an evicted session is a logged-out user"
	evictionRemedy      = "raise MaxObjects or MaxBytes of {subject} on all nodes, or shorten the TTLs of its elements"
	evictionRedisRemedy = "raise or remove MaxObjects and MaxBytes in the cache.ccf of all hosts. To refuse writes at those limits instead:\n    lateral config set maxmemory-policy-db{number} noeviction"
)

func findUnwritable(r *cache.RegionStatus, report func(Problem)) {
	switch {
	case strings.HasPrefix(r.Unwritable, "an interrupted import"): // see bulkload.WhyMarked
		report(Problem{Value: r.Unwritable,
			Text: textfmt.Region(r.Region) + " refuses reads and writes, because an interrupted import or restore has loaded only some of its keys",
			Why:  "every command on it fails with LOADING, even after a restart",
			Remedy: "repeat the restore, or repeat the import with --flush or --merge. If the loading host is only disconnected, it continues when it is back. " +
				"To go back instead, restore the latest before-restore or before-import in this list:\n    lateral restore"})
	case r.Unwritable != "":
		report(Problem{Value: r.Unwritable})
	}
}

func findEvicted(r *cache.RegionStatus, report func(Problem)) {
	if !coherence.Mode(r.Mode).Replicated() || HasEvictingPolicy(r) || r.Stats.Evictions == 0 {
		return
	}
	text := fmt.Sprintf("%d keys were evicted since the start", r.Stats.Evictions)
	if r.MaxObjects >= 0 {
		text += fmt.Sprintf(" (MaxObjects=%d)", r.MaxObjects)
	}
	report(Problem{Value: text})
}

// LeaseName returns the name of the member that grants a lease.
func LeaseName(l cache.LeaseStatus) string {
	return PartyName(cache.Party{Host: l.Host, Service: l.Service, Endpoint: l.Endpoint, Addr: l.Addr})
}

// HasEvictingPolicy reports whether the operator has made a region a cache, by giving it one of
// Redis's allkeys-* or volatile-* eviction policies.
func HasEvictingPolicy(r *cache.RegionStatus) bool {
	return strings.HasPrefix(r.Policy, "allkeys-") || strings.HasPrefix(r.Policy, "volatile-")
}
