// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// Unstored is the code for writes that a disk or remote tier has dropped.
const Unstored = "tier"

// RemoteTier is the code for a remote tier that sends no invalidations.
const RemoteTier = "remote-tier"

// remoteLagLimit is how long a change may wait to be written to a working remote tier.
const remoteLagLimit = 10 * time.Second

var tierConditions = []*Condition{
	{
		Code: "disk-tier", Level: Warning, Topic: TopicLoss, Headline: "Disk tier fails", Check: "disk-tier",
		Sentence: "{region} of {service} has no disk: {value}",
		Why:      "it continues in memory: evicted elements are lost, and nothing survives a restart",
		Remedy:   "check {arg}; it is tried again every 5 s",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			for _, d := range r.Disks {
				if !d.Works {
					report(Problem{Subject: d.Path, Value: d.Why})
				}
			}
		}),
		Delay: 5 * time.Minute, AlertName: "LateralDiskFails",
	},
	{
		Code: "tier-master", Level: Failure, Topic: TopicLoss, Headline: "Tier master disputed", Delay: time.Minute,
		Sentence: "{node} stays with the known master of the tier: {value}",
		Why:      "the reported master may lack keys, and Valkey will not fail over from the known master",
		Remedy: "if the known master still has its keys, point the Sentinels at it or reconnect it to its Cluster, and make the other server its replica. " +
			"If it is gone for good, lateral tier accept continues with the keys of the reported master",
		Find: findInBacking(func(t *cache.RemoteStatus) string { return t.RejectedMaster }),
	},
	{
		Code: "backing-tier", Level: Failure, Topic: TopicLoss, Headline: "Tier unavailable", Delay: time.Minute,
		Sentence: "{node} cannot use the tier that has the keys: {value}",
		Why:      "while that host is the primary, the keys of that Valkey master cannot be written, and can be read only if they are in memory",
		Remedy:   "check {subject}; it is tried again every second. If it is gone for good, lateral tier off --force continues without its keys",
		Find:     findInBacking(whyBackingFails),
	},
	{
		Code: "tier-loss", Level: Failure, Topic: TopicLoss, Headline: "Tier has lost keys",
		Sentence: "Valkey has lost keys: {value}",
		Why:      "the hosts have written the keys in their memory to Valkey again, but other keys may be missing or have older values",
		Remedy:   "restore a backup unless the keys are a cache, and give Valkey appendonly yes and maxmemory-policy noeviction. " + acknowledgeRemedy,
		Find:     EachNode(findTierLoss),
	},
	{
		Code: "tier-evicts", Level: Warning, Topic: TopicLoss, Headline: "Tier may evict",
		Sentence: "the Valkey at {value}",
		Why:      "Valkey has the only copy of most keys",
		Remedy:   "set maxmemory-policy noeviction on every server of the tier",
		Find:     findInBacking(func(t *cache.RemoteStatus) string { return t.Evicts }),
	},
	{
		Code: "tier-replica", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Tier lacks a replica", Delay: time.Minute,
		Sentence: "a replica of the Valkey at {value} is down or stuck",
		Why:      "writes no longer wait for it, so a failover or crash of that master can lose keys",
		Remedy:   "bring the replica back; if it was removed on purpose, this warning clears after a day",
		Find:     findInBacking(func(t *cache.RemoteStatus) string { return strings.Join(t.LacksReplica, ", ") }),
	},
	{
		Code: "tier-acl", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Tier lacks rights", Delay: time.Minute,
		Sentence: "the user of the Valkey tier lacks {value}",
		Why: "without +info evictions go unnoticed and a failover can lose writes, without +wait heavy writing is slower, without +eval trimming " +
			"frees no memory in a full Valkey, without +asking the keys of a moving slot fail, and without +persist every key has a TTL there",
		Remedy: "add these rules with ACL SETUSER on every server of the tier",
		Find:   findInBacking(func(t *cache.RemoteStatus) string { return strings.Join(t.Denied, " ") }),
	},
	{
		Code: RemoteTier, Level: Failure, Topic: TopicAgreement, Headline: "Remote tier unavailable", Check: "remote-tier",
		Sentence: "{region} of {service} has had no invalidations from {value}",
		Why:      "memory may be stale: WhenLinkDown applies",
		Remedy:   "check {subject}; it is tried again every second",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			for _, d := range r.Remotes {
				if !d.Works && d.Stage == "" {
					report(Problem{Subject: d.Servers, Value: fmt.Sprintf("%s for %s: %s", d.Name, d.Missing.Round(time.Second), d.Why)})
				}
			}
		}),
		Delay: time.Minute, AlertName: "LateralRemoteAway",
	},
	{
		Code: "remote-refusing", Level: Warning, Topic: TopicLoss, Headline: "Remote tier refuses", Delay: time.Minute,
		Sentence: "the remote tier of {region} refuses writes: {value}",
		Why:      "writes are queued or refused, and other readers of the tier get older values",
		Remedy:   "check the role, memory and ACL of {subject}",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			for _, d := range r.Remotes {
				if d.Refuses != "" && d.Stage == "" {
					report(Problem{Subject: d.Servers, Value: d.Refuses})
				}
			}
		}),
	},
	{
		Code: Unstored, Level: Failure, Topic: TopicLoss, Headline: "Writes dropped", Sampled: true, Linger: 5 * time.Second,
		Sentence:  "{region} cannot write to its disk or remote tier",
		Why:       "the disk or remote tier is failing or cannot keep up",
		Remedy:    "lateral doctor checks the tiers; lateral stats shows their queues",
		AlertName: "LateralTierDropsWrites",
	},
	{
		Code: "remote-behind", Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "Remote tier lags", Delay: 5 * time.Minute,
		Sentence: "the remote tier of {region} lags by {value}",
		Why:      "other readers of the tier get older values",
		Remedy:   "check the load and the network of {subject}",
		Find: EachRegion(func(r *cache.RegionStatus, report func(Problem)) {
			for _, d := range r.Remotes {
				if d.Works && d.Refuses == "" && d.Lag > remoteLagLimit {
					report(Problem{Subject: d.Servers, Value: d.Lag.Round(time.Second).String()})
				}
			}
		}),
	},
}

// findInBacking returns a Finder that calls describe for each backing tier, which is a Valkey
// server or cluster that stores the keys of a node's databases. It reports only the first non-empty
// description for each node, instead of one per database.
func findInBacking(describe func(*cache.RemoteStatus) string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for _, r := range n.Regions {
			for _, t := range r.Remotes {
				if text := describe(&t); t.Stage != "" && text != "" {
					report(Problem{Subject: t.Servers, Value: text})
					return
				}
			}
		}
	})
}

// whyBackingFails returns why the backing tier is unreachable or refuses writes, or "". It ignores
// a short outage, which is normal when Valkey changes masters.
func whyBackingFails(t *cache.RemoteStatus) string {
	const usualGap = 3 * time.Second
	if !t.Works && t.Missing > usualGap {
		return t.Why
	}
	return t.Refuses
}

func findTierLoss(n *cache.Status, report func(Problem)) {
	if n.Order != nil && n.Order.TierLoss != "" {
		report(Problem{Subject: "tier", Value: n.Order.TierLoss})
	}
}
