// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/setting"
)

// Only this package compares the settings of hosts. A row in the table of package setting or ccf declares an
// cache.AgreementRule, so a new setting needs no code here. The values arrive in three forms, each of which has a
// released field in the status:
//
//   - Profiles hold what is fixed when a node starts. They are compared for nodes that know each other, either
//     through a link or because they run on one host (compareProfiles).
//   - The Redis settings in force can change while a host runs (CompareInForce).
//   - The settings of regions belong to an endpoint, and are compared for each link (CompareLinkEnds).

// Codes of the conditions that the comparison of profiles finds.
const (
	RegionSplit   = "region-split"
	sameIdentity  = "same-identity"
	configDiffers = "config-differs"
)

var comparisonConditions = []*Condition{
	{
		Code: RegionSplit, Level: Failure, Topic: TopicMesh, Headline: "Region split", Fault: true, Delay: time.Minute,
		Sentence: "{subject} exchange no changes of {value}",
		Why:      "what one node writes or removes is missing or stale on the other",
		Remedy: "give both nodes the same files and discovery settings, without TcpServers, and restart the changed node. " +
			"If two services on one host belong to separate clusters, give them different values of ClusterName",
		Find: compared(RegionSplit),
	},
	{
		Code: sameIdentity, Level: Warning, Advisory: true, Topic: TopicAgreement, Headline: "Cloned host", Delay: 15 * time.Minute,
		Sentence: "{value}",
		Why:      "the value identifies a host, so commands, peers or clients may take one machine for the other",
		Remedy:   "give each machine its own value, and restart it. The name of a host is its hostname, unless --host sets another",
		Find:     compared(sameIdentity),
	},
}

// CompareInForce lists the Redis settings whose values in force on two hosts break their rules. ofCluster is the
// Where of a value that was set for the whole cluster. The caller fills in each Peer.
func CompareInForce(here, there map[string]cache.Setting, ofCluster string) (list []cache.HostDifference) {
	for _, name := range slices.Sorted(maps.Keys(here)) {
		a := here[name]
		switch b, reported := there[name]; {
		case !reported:
		case a.Where == ofCluster, b.Where == ofCluster: // it differs only while it is still propagating
		case a.Where == "default" && b.Where == "default": // a default may be derived from the machine
		case setting.RuleOf(name).IsBrokenBy(a.Value, b.Value):
			list = append(list, cache.HostDifference{Name: name, Here: a, There: b})
		}
	}
	return list
}

// compared returns a Finder for the results of the comparison that have the given code.
func compared(code string) Finder {
	return func(c *Cluster, report func(Problem)) {
		if c.comparison == nil {
			c.comparison = compareProfiles(c.Nodes)
		}
		for _, p := range c.comparison.problems {
			if p.Code == code {
				report(p)
			}
		}
	}
}

// allOf returns a Finder that reports the results of several Finders.
func allOf(finders ...Finder) Finder {
	return func(c *Cluster, report func(Problem)) {
		for _, find := range finders {
			find(c, report)
		}
	}
}

type comparison struct{ problems []Problem }

// add records a problem, unless another pair of nodes has shown it already. It escapes the text,
// which may come from a peer.
func (c *comparison) add(p Problem) {
	p.Subject, p.Key, p.Value = withoutControls(p.Subject), withoutControls(p.Key), withoutControls(p.Value)
	if !slices.ContainsFunc(c.problems, p.isSame) {
		c.problems = append(c.problems, p)
	}
}

func withoutControls(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// A nodePair is a node whose status is known, and another node that it knows.
type nodePair struct {
	status      *cache.Status
	here, there *cache.Profile
	linked      bool // false if the nodes merely run on the same host
}

func compareProfiles(nodes []cache.Status) *comparison {
	c := &comparison{}
	for i := range nodes {
		n := &nodes[i]
		if len(n.Profiles) == 0 {
			continue
		}
		for _, peer := range n.Profiles[1:] {
			pair := nodePair{n, n.Profiles[0], peer, true}
			c.compareNodeSettings(pair)
			c.compareRegions(pair)
		}
		for j := range nodes[:i] {
			others := nodes[j].Profiles
			if len(others) > 0 && !slices.ContainsFunc(n.Profiles, func(p *cache.Profile) bool { return p.Node == others[0].Node }) {
				c.compareRegions(nodePair{n, n.Profiles[0], others[0], false})
			}
		}
	}
	return c
}

// compareNodeSettings applies the rule of each setting. Services with different names do different
// jobs, so their settings are not compared.
func (c *comparison) compareNodeSettings(p nodePair) {
	if p.here.Service != p.there.Service {
		return
	}
	c.applyRules(p, p.here.Settings, p.there.Settings, configDiffers)
	for _, a := range p.here.Endpoints {
		for _, b := range p.there.Endpoints {
			if a.Name == b.Name {
				c.applyRules(p, a.Settings, b.Settings, cache.FaultSettings)
			}
		}
	}
}

// applyRules checks the settings that both nodes have. code is the condition for values that should
// agree and do not.
func (c *comparison) applyRules(p nodePair, here, there []cache.ComparedSetting, code string) {
	for _, a := range here {
		b, found := settingNamed(there, a.Name)
		switch rule := cache.AgreementRule(a.Rule); {
		case !found, !rule.IsBrokenBy(a.Value, b.Value):
		case rule != cache.MustDiffer:
			c.add(Problem{Code: code, Subject: a.Name, Key: a.Name, Value: p.describe(a, b)})
		case p.machines() != "":
			c.add(Problem{Code: sameIdentity, Subject: a.Name, Key: a.Value, Value: fmt.Sprintf("%s is %s on both %s", a.Name, a.Value, p.machines())})
		}
	}
}

func settingNamed(list []cache.ComparedSetting, name string) (cache.ComparedSetting, bool) {
	for i := range list {
		if list[i].Name == name {
			return list[i], true
		}
	}
	return cache.ComparedSetting{}, false
}

// describe says which value a setting has on each node, and where it is set.
func (p nodePair) describe(here, there cache.ComparedSetting) string {
	conflict := settingConflict{key: here.Name, places: map[string][]string{}}
	here.Value, there.Value = cmp.Or(here.Value, "unset"), cmp.Or(there.Value, "unset")
	conflict.add(cache.Party{Host: p.here.Host, Service: p.here.Service}, here.Setting)
	conflict.add(cache.Party{Host: p.there.Host, Service: p.there.Service}, there.Setting)
	return conflict.String()
}

// machines returns the IP addresses of the two nodes, or "" if they run on one machine.
func (p nodePair) machines() string {
	for i := range p.status.Endpoints {
		e := &p.status.Endpoints[i]
		for _, l := range e.Links {
			if LeavesHost(l) && MemberOf(e, l.PeerID).Node == p.there.Node {
				local, remote := linkIPs(l)
				return bothNames(local.String(), remote.String())
			}
		}
	}
	return ""
}

// bothNames joins two names in an order that is the same on both nodes.
func bothNames(a, b string) string { return min(a, b) + " and " + max(a, b) }

func profileName(p *cache.Profile) string { return textfmt.Host(p.Host + "/" + p.Service) }
