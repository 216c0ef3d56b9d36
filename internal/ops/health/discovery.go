// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

const peerMissing = "peer-missing"

// discoveryConditions are about whether a cluster that relies on multicast stays together.
var discoveryConditions = []*Condition{
	{
		Code: "no-multicast-route", Level: Failure, Topic: TopicMesh, Headline: "No multicast route", Check: CheckLinks,
		Sentence: "{node} has no multicast route to {value}",
		Why:      "discovery finds only the nodes of that host, so new hosts miss its changes",
		Remedy:   "add the route that lateral doctor prints, or in the ccf set Interface, or turn discovery off with UdpDiscoveryEnabled=false",
		Find:     EachNode(findMissingRoute), Delay: time.Minute,
	},
	{
		Code: "no-multicast-interface", Level: Failure, Topic: TopicMesh, Headline: "No interface for discovery", Check: CheckLinks,
		Sentence: "discovery on {node} has no usable interface: {value}",
		Why:      "that node finds no new host, and no new host finds it",
		Remedy:   "correct Interface or UdpDiscoveryAddr in the ccf, and restart the service; or bring the interface up. To list the interfaces:\n    lateral doctor",
		Delay:    time.Minute,
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			if e.NoInterface != "" {
				report(Problem{Key: e.NoInterface, Value: e.NoInterface})
			}
		}),
	},
	{
		Code: "multicast-lost", Level: Warning, Topic: TopicMesh, Headline: "Multicast lost", Delay: 5 * time.Minute,
		Sentence: "{node} no longer hears the multicast of {value}",
		Why:      "the links still work, and return after a restart, but a new host would not find the cluster",
		Remedy: "let the firewalls and switches pass multicast again; a switch with IGMP snooping needs a querier. Or list some hosts in TcpServers on all hosts. To see which direction fails:\n" +
			"    lateral doctor --cluster",
		Find: EachNode(findLostMulticast),
	},
	{
		Code: "peers-unreadable", Level: Failure, Topic: TopicMesh, Headline: "Former peers unknown", Delay: time.Minute,
		Sentence: "{node} has found no other host, and cannot read its remembered peers: {value}",
		Why:      "it has had peers before, and exchanges no changes with them",
		Remedy:   "if there should be no other host, remove the file, and restart the service. Otherwise find out why multicast fails:\n    lateral doctor",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, e := range n.Endpoints {
				if e.PeersUnreadable != "" && OnOneHost(cache.Status{Endpoints: []cache.EndpointStatus{e}}) {
					report(Problem{Key: e.Endpoint, Value: e.PeersUnreadable})
				}
			}
		}),
	},
	{
		Code: peerMissing, Level: Failure, Topic: TopicMesh, Headline: "Peer missing", Delay: time.Minute,
		Sentence: "{subject} has been unreachable since {value}",
		Why:      "it may be running behind a partition, so invalidated regions keep their values only for LinkTimeout, or for StaleMax if that is set",
		Remedy:   "restore its links. If it is gone for good:\n    lateral forget {hostarg}",
		Find:     EachNode(findMissingPeers),
	},
}

// findMissingRoute reports a node that has no multicast route. It reports only the first affected
// endpoint, because one route usually serves all of a node's groups.
func findMissingRoute(n *cache.Status, report func(Problem)) {
	for _, e := range n.Endpoints {
		if e.MissingRoute != "" {
			report(Problem{Value: e.Group, Remedy: "in the ccf set Interface or turn discovery off with UdpDiscoveryEnabled=false, or add the route on " +
				n.Host + ":\n    " + e.MissingRoute})
			return
		}
	}
}

// findLostMulticast reports the hosts that a node no longer hears, as one problem. It skips an endpoint whose
// missing route or interface is a problem of its own.
func findLostMulticast(n *cache.Status, report func(Problem)) {
	var hosts, groups []string
	cause := ""
	for _, e := range n.Endpoints {
		if len(e.Unheard) == 0 || e.MissingRoute != "" || e.NoInterface != "" {
			continue
		}
		for _, name := range e.Unheard {
			host, _, _ := strings.Cut(name, "/")
			hosts = append(hosts, host)
		}
		groups, cause = append(groups, e.Group), cmp.Or(cause, e.UnheardCause)
	}
	if len(hosts) == 0 {
		return
	}
	slices.Sort(hosts)
	p := Problem{Value: HostList(slices.Compact(hosts)) + " in " + strings.Join(groups, " and ")}
	if cause != "" {
		p.Value += ": " + cause
	}
	report(p)
}

// findMissingPeers reports each missing process once, even if several of its endpoints are missing.
func findMissingPeers(n *cache.Status, report func(Problem)) {
	var reported []string
	for _, e := range n.Endpoints {
		for _, p := range e.MissingPeers {
			name := p.Name
			if !p.Java {
				name = name[:max(0, strings.LastIndexByte(name, '.'))]
			}
			if slices.Contains(reported, name) {
				continue
			}
			reported = append(reported, name)
			problem := Problem{Subject: name, Value: p.Since.UTC().Format("2006-01-02 15:04:05 UTC")}
			if p.Java {
				problem.Text = "the Java node at " + textfmt.Host(name) + " has been unreachable since " + problem.Value
			}
			report(problem)
		}
	}
}
