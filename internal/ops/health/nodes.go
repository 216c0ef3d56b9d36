// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// Codes of conditions of whole nodes.
const (
	TooFewNodes  = "too-few-nodes"
	NoAnswer     = "no-answer"
	Loading      = "loading"
	SlowRequests = "requests"
)

const unreadyWhy = "the host is not ready, so a load balancer sends it no clients"

var nodeConditions = []*Condition{
	{
		Code: TooFewNodes, Level: Failure, Relative: true, Topic: TopicMesh, Headline: "Too few nodes", Unsettled: true,
		Sentence: "{value} are known",
		Why:      "the cluster is smaller than --nodes requires",
		Remedy:   "run lateral doctor here and on the missing host",
		Find:     findTooFew,
	},
	{
		Code: "stopping", Level: Warning, Topic: TopicMesh, Headline: "Stopping", Unready: cache.ReasonStopping,
		Delay:    5 * time.Minute,
		Sentence: "{node}: {value}",
		Why:      unreadyWhy,
		Remedy:   "use another host",
		Find:     reasonsNamed(cache.ReasonStopping), brief: true,
	},
	{
		Code: "separated", Level: Failure, Topic: TopicMesh, Headline: "Disconnected", Unready: cache.ReasonMesh, Check: CheckLinks,
		Delay:    time.Minute,
		Sentence: "{node}: {value}",
		Why:      unreadyWhy,
		Remedy:   "run lateral doctor on {subject}",
		Find:     reasonsNamed(cache.ReasonMesh), brief: true,
	},
	{
		Code: Loading, Level: Warning, Topic: TopicAgreement, Headline: "Loading", Unready: cache.ReasonRegion,
		Delay: 5 * time.Minute, AlertName: "LateralNotReady",
		Sentence: "{node}: {region}: {value}",
		Why:      unreadyWhy,
		Remedy:   "wait; if the host stays unready, look for unreachable hosts and missing links in lateral status",
		Find:     reasonsNamed(cache.ReasonRegion), brief: true,
	},
	{
		Code: NoAnswer, Level: Failure, Relative: true, Topic: TopicMesh, Headline: "No answer", Unsettled: true,
		Sentence: "service {subject} does not answer: {value}",
		Why:      "the process hangs or has exited, so its state is unknown",
		Remedy:   "read the service's log, and restart the service",
		Find: func(c *Cluster, report func(Problem)) {
			for _, service := range slices.Sorted(maps.Keys(c.Unanswered)) {
				report(Problem{Subject: service, Value: c.Unanswered[service].Error()})
			}
		},
		Delay: time.Minute,
	},
	{
		Code: SlowRequests, Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "Slow requests",
		Sentence: "requests to {subject} take {value} (p99)",
		Why:      "requests wait for acknowledgements, a disk, a remote tier or the CPU",
		Remedy:   "look for a slow peer first, then at the load of {subject}",
		Sampled:  true, Linger: 5 * time.Second,
	},
}

// reasonsNamed returns a Finder that reports the nodes that are unready for one kind of reason,
// such as cache.ReasonStopping. It takes the reasons from cache.Status.Reasons.
func reasonsNamed(name string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for _, r := range n.Reasons() {
			if r.Name == name {
				report(Problem{Region: r.Region, Value: r.Why})
			}
		}
	})
}

// findTooFew reports a problem if fewer than c.Wanted nodes are known. Nodes that have no peer at
// all do not count towards that number if the mesh otherwise looks complete.
func findTooFew(c *Cluster, report func(Problem)) {
	links, node := c.Links(), NounsOf(c.Nodes...).Node()
	links.Nodes += links.JavaNodes
	switch {
	case links.Nodes < c.Wanted:
		report(Problem{Value: fmt.Sprintf("%d of %d %ss", links.Nodes, c.Wanted, node)})
	case links.Complete && max(links.Nodes-c.Isolated, 1) < c.Wanted:
		report(Problem{Text: fmt.Sprintf("%d of %d %ss have no peer: compare ClusterName, the discovery group and TcpServers", c.Isolated, links.Nodes, node)})
	}
}
