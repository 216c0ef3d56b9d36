// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strconv"
	"time"

	"lateral/cache"
)

// Codes of conditions about the hosts in the member list.
const (
	HostMissing  = "host-missing"
	TooFewCopies = "too-few-copies"
	HostBehind   = "host-behind"
	HostSlow     = "host-slow"
)

const obstacleWhy = "it is not ready, and serves no data"

var hostConditions = []*Condition{
	{
		Code: HostMissing, Level: Failure, Relative: true, Topic: TopicMesh, Headline: "Host missing", Fault: true, Delay: 2 * time.Minute,
		Sentence: "host {subject} is missing",
		Why:      "the cluster has one copy or vote less, and may not survive another failure",
		Remedy:   "start it, or restore its network. If it is gone for good, on a ready host:\n    lateral remove {hostarg}",
		Find:     hostsInState(cache.HostMissing),
	},
	{
		Code: HostBehind, Level: Warning, Relative: true, Topic: TopicAgreement, Headline: "Host behind", Unsettled: true, Delay: 10 * time.Minute,
		Sentence: "host {subject} is behind",
		Why:      "writes go on without it, so it cannot take over until it has caught up",
		Remedy:   "wait; if it lasts, run lateral doctor on {subject}, and check its CPU, memory and network",
		Find:     hostsInState(cache.HostBehind),
	},
	{
		Code: HostSlow, Level: Warning, Relative: true, Topic: TopicSpeed, Headline: "Host slow", Delay: 2 * time.Minute,
		Sentence: "host {subject} is slow",
		Why:      "its own clients wait. Writes go on without it if another copy is prompt, and otherwise they wait too",
		Remedy:   "check the CPU load and quota, swap, disk and network of {subject}; once it has been prompt for a while, it counts again",
		Find:     hostsMatching(func(h cache.HostStatus) bool { return h.Slow }),
	},
	{
		Code: "light-unleased", Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "No local reads", Delay: 5 * time.Minute,
		Sentence: "{node} sends all its reads to the primary",
		Why:      "a light host keeps no key while it is slow, or beside a host of an earlier release, a node that merges, or a primary that cannot write the list of hosts",
		Remedy:   "unless it is slow, upgrade all hosts, witnesses too, or remove those that are gone",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if o := n.Order; o != nil && o.Light != nil && !o.Light.Leased && o.Primary != "" {
				report(Problem{})
			}
		}),
	},
	{
		Code: "host-unadmitted", Level: Failure, Topic: TopicMesh, Headline: "Not admitted", Fault: true, Delay: 2 * time.Minute,
		Sentence: "{node} has not reached the cluster that invited it",
		Why:      obstacleWhy,
		Remedy:   "start the other hosts, and open the firewall between them. If their addresses have changed, paste a new line of lateral invite. If the cluster is gone for good:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleUnadmitted), obstacle: true,
	},
	{
		Code: "host-refused", Level: Failure, Topic: TopicMesh, Headline: "Host refused", Fault: true, Delay: time.Minute,
		Sentence: "{node} is refused: {value}",
		Why:      obstacleWhy,
		Remedy:   "give it the maxmemory of the other hosts, and restart it. Or let it keep only the keys that it reads: run lateral leave, and join with --light",
		Find:     obstacleIs(cache.ObstacleRefused), obstacle: true,
	},
	{
		Code: "host-removed", Level: Failure, Topic: TopicMesh, Headline: "Host removed", Fault: true, Delay: time.Minute,
		Sentence: "{node} was removed from its cluster; lateral join --again brings it back",
		Why:      obstacleWhy,
		Remedy:   "on that host, run lateral join --again, or lateral leave to use it for something else",
		Find:     obstacleIs(cache.ObstacleRemoved), obstacle: true,
	},
	{
		Code: "host-outdated", Level: Failure, Topic: TopicMesh, Headline: "Host outdated", Fault: true, Delay: time.Minute,
		Sentence: "{node} is outdated, and waits for the hosts that went on without it",
		Why:      obstacleWhy,
		Remedy:   "start the missing hosts. If their data is gone for good:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleOutdated), obstacle: true,
	},
	{
		Code: "host-lacks-writes", Level: Failure, Topic: TopicMesh, Headline: "Files behind", Fault: true, Delay: time.Minute,
		Sentence: "{node} has started from files that lack writes, and waits for the hosts that may have them",
		Why:      obstacleWhy,
		Remedy:   "start the missing hosts. If their data is gone for good, or only an ephemeral host has the writes:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleLacksWrites), obstacle: true,
	},
	{
		Code: "host-unrelated", Level: Failure, Topic: TopicMesh, Headline: "Two clusters", Fault: true, Delay: time.Minute,
		Sentence: "{node} belongs to a second cluster of the same name, with other data",
		Why:      obstacleWhy,
		Remedy: "if the other hosts were started by mistake, stop them. Otherwise join them, which sets the keys of this host aside " +
			"for lateral restore. On that host:\n    lateral join --again",
		Find: obstacleIs(cache.ObstacleUnrelated), obstacle: true,
	},
	{
		Code: "no-majority", Level: Failure, Topic: TopicMesh, Headline: "No majority", Fault: true, Delay: time.Minute,
		Sentence: "{node} reaches neither a primary nor enough votes to choose one",
		Why:      obstacleWhy,
		Remedy:   "start the missing hosts, or restore the network. If they have ended, on one host with data:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleNoMajority), obstacle: true,
	},
	{
		Code: TooFewCopies, Level: Failure, Topic: TopicMesh, Headline: "Too few copies", Unsettled: true, Delay: time.Minute,
		Sentence: "writes are refused: {subject} is {value}, and fewer hosts follow the primary",
		Why:      "clients get NOREPLICAS",
		Remedy:   "start or add a host, or accept fewer copies:\n    lateral config set {subject} 0",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.UnmetMinReplicas > 0 {
				report(Problem{Subject: "min-replicas-to-write", Value: strconv.Itoa(n.Order.UnmetMinReplicas)})
			}
		}),
	},
	{
		Code: hostsUnsaved, Level: Failure, Topic: TopicLoss, Headline: "Hosts not saved", Fault: true, Delay: time.Minute,
		Sentence: "{node} cannot write the list of hosts: {value}",
		Why:      "a change of the primary or of the hosts depends on that file",
		Remedy:   "make room in its state directory, or repair the disk",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.Unsaved != "" {
				report(Problem{Value: n.Order.Unsaved})
			}
		}),
	},
}

func hostsInState(state string) Finder {
	return hostsMatching(func(h cache.HostStatus) bool { return h.State == state })
}

// hostsMatching returns a Finder that reports each listed host for which match is true. A host is
// reported once, even if several nodes list it.
func hostsMatching(match func(cache.HostStatus) bool) Finder {
	return func(c *Cluster, report func(Problem)) {
		seen := map[string]bool{}
		for _, n := range c.Nodes {
			if n.Order == nil {
				continue
			}
			for _, h := range slices.Concat(n.Order.Hosts, n.Order.LightHosts) {
				// If the node itself is not serving (Obstacle is set), another condition already
				// reports why. Do not report the node a second time as missing or behind.
				explained := h.Self && n.Order.Obstacle != ""
				if match(h) && !seen[h.ID] && !explained {
					seen[h.ID] = true
					report(Problem{Subject: h.Name, About: h.Addrs})
				}
			}
		}
	}
}

// obstacleIs returns a Finder that reports each node that does not serve its databases for the
// given reason, such as cache.ObstacleRemoved.
func obstacleIs(obstacle string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if n.Order != nil && n.Order.Obstacle == obstacle {
			report(Problem{Value: n.Order.Problem})
		}
	})
}
