// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// compareRegions reports the regions that two nodes share, although no endpoints connect them for it.
// Regions that are split for the same reason become one problem.
func (c *comparison) compareRegions(p nodePair) {
	if p.here.Witness || p.there.Witness || p.isWiredAlike() {
		return
	}
	byCause := map[string][]string{}
	for _, region := range sharedRegions(p.here, p.there) {
		if cause := p.whySplit(region); cause != "" {
			byCause[cause] = append(byCause[cause], cmp.Or(region, "jcs.default"))
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		regions := byCause[cause]
		last := regions[len(regions)-1] // jcs.default comes first, and means less to the reader
		text := textfmt.Region(last)
		if len(regions) > 1 {
			text += fmt.Sprintf(" and %d more", len(regions)-1)
		}
		c.add(Problem{Code: RegionSplit, Subject: bothNames(profileName(p.here), profileName(p.there)), Key: last, Value: text + ": " + cause})
	}
}

// isWiredAlike is a shortcut for the usual case, in which both nodes have the same regions on endpoints
// that meet. A service compares itself with every peer twice a second.
func (p nodePair) isWiredAlike() bool {
	return slices.EqualFunc(p.here.Endpoints, p.there.Endpoints, func(a, b cache.EndpointProfile) bool {
		onlyLink := p.linked && len(p.here.Endpoints) == 1
		return slices.Equal(a.Regions, b.Regions) && (onlyLink || p.meet(&a, &b))
	})
}

// sharedRegions returns the sorted names of the regions for which any of the nodes has an endpoint.
func sharedRegions(nodes ...*cache.Profile) (names []string) {
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			names = append(names, e.Regions...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// endpointsFor returns the endpoints that a node uses for a region. An undeclared region gets those of
// jcs.default.
func endpointsFor(n *cache.Profile, region string) (list []*cache.EndpointProfile, declared bool) {
	for i := range n.Endpoints {
		if _, uses := slices.BinarySearch(n.Endpoints[i].Regions, region); uses {
			list = append(list, &n.Endpoints[i])
		}
	}
	_, isLocal := slices.BinarySearch(n.LocalRegions, region)
	if len(list) > 0 || isLocal || region == "" {
		return list, true
	}
	list, _ = endpointsFor(n, "")
	return list, false
}

// whySplit says why the changes of a region cannot get from one node to the other. It returns "" if
// they can, or if the nodes are not meant to share the region.
func (p nodePair) whySplit(region string) string {
	here, declaredHere := endpointsFor(p.here, region)
	there, declaredThere := endpointsFor(p.there, region)
	bothShare := declaredHere && declaredThere && len(here) > 0 && len(there) > 0
	// Every node has databases and a jcs.default, so having those shows no intent to share them.
	isCommon := region == "" || textfmt.IsDatabase(region)
	switch twins := p.linked && p.here.Service == p.there.Service; {
	case p.anyMeet(here, there):
		return ""
	case twins && isCommon && !bothShare:
		return ""
	case twins: // one service on two hosts needs the same regions on both
	case !bothShare, isCommon, !takesPeers(here[0]), !takesPeers(there[0]):
		return ""
	case !p.linked && here[0].Cluster != there[0].Cluster:
		return "" // this is how a host runs separate clusters
	}
	if bothShare {
		return p.whyApart(here[0], there[0])
	}
	lacking, declared := p.there, declaredThere
	if !declaredHere || len(here) == 0 {
		lacking, declared = p.here, declaredHere
	}
	switch {
	case !declared:
		return "no file of " + profileName(lacking) + " declares it"
	// The link of the region's endpoint reports a local region as a difference in Mode.
	case p.anyMeet(here, allEndpoints(p.there)), p.anyMeet(allEndpoints(p.here), there):
		return ""
	}
	return "it has no lateral auxiliary on " + profileName(lacking)
}

func allEndpoints(n *cache.Profile) (list []*cache.EndpointProfile) {
	for i := range n.Endpoints {
		list = append(list, &n.Endpoints[i])
	}
	return list
}

func takesPeers(e *cache.EndpointProfile) bool {
	return !slices.ContainsFunc(e.Settings, func(s cache.ComparedSetting) bool {
		return s.Value == "true" && (s.Name == "Standalone" || s.Name == "ListenOnly")
	})
}

func (p nodePair) anyMeet(here, there []*cache.EndpointProfile) bool {
	for _, a := range here {
		if slices.ContainsFunc(there, func(b *cache.EndpointProfile) bool { return p.meet(a, b) }) {
			return true
		}
	}
	return false
}

// meet reports whether two endpoints expect a link with each other. If that link is down, the
// condition Down reports it.
func (p nodePair) meet(here, there *cache.EndpointProfile) bool {
	if here.Group != "" && here.Group == there.Group && here.Cluster == there.Cluster {
		return takesPeers(here) == takesPeers(there)
	}
	isThere := func(m cache.Member) bool { return m.Node == p.there.Node && m.Endpoint == there.Name }
	for i := range p.status.Endpoints {
		if e := &p.status.Endpoints[i]; e.Endpoint == here.Name {
			return slices.ContainsFunc(e.Members, isThere)
		}
	}
	return false
}

// whyApart lists the keys that keep two endpoints from finding each other.
func (p nodePair) whyApart(here, there *cache.EndpointProfile) string {
	var causes []string
	undiscovered := here.Group == "" && there.Group == ""
	if undiscovered {
		causes = append(causes, "UdpDiscoveryEnabled is false, and neither has reached the other through its list of peers")
	}
	for _, a := range here.Settings {
		b, found := settingNamed(there.Settings, a.Name)
		isList := undiscovered && a.Name == "TcpServers" && a.Value != ""
		if found && cache.AgreementRule(a.Rule) == cache.MustMeet && (a.Value != b.Value || isList) {
			causes = append(causes, p.describe(a, b))
		}
	}
	return cmp.Or(strings.Join(causes, "; "), "their endpoints "+bothNames(here.Name, there.Name)+" are not linked")
}
