// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/settingstore"
	"lateral/internal/ops/health"
	"lateral/internal/redis/setting"
)

// ownProfile returns what other nodes compare with their own configuration.
func (n *Node) ownProfile() *cache.Profile {
	if n.profile.Load() == nil {
		n.profile.Store(n.buildProfile())
	}
	return n.profile.Load()
}

func (n *Node) buildProfile() *cache.Profile {
	c := n.local.CCF
	p := &cache.Profile{Host: n.local.Host, Service: n.local.Service, Node: n.local.Clock.Node.String(),
		Witness:  slices.ContainsFunc(c.Regions, func(r ccf.Region) bool { return r.Witness }),
		Settings: []cache.ComparedSetting{{Name: "host", Rule: string(cache.MustDiffer), Setting: cache.Setting{Value: n.local.Host}}}}
	light, isShared := false, map[string]bool{}
	for _, a := range c.Auxiliaries {
		if a.Lateral == nil {
			continue
		}
		light, p.Witness = light || a.Lateral.Light, p.Witness || a.Lateral.Witness
		e := cache.EndpointProfile{Name: a.Name, Cluster: endpoints.ClusterOf(a.Lateral), Group: a.Lateral.Group(), Settings: c.ComparedKeys(a)}
		for _, r := range append([]ccf.Region{c.Default}, c.Regions...) {
			if slices.Contains(r.Auxiliaries, a.Name) {
				e.Regions, isShared[r.Name] = append(e.Regions, r.Name), true
			}
		}
		slices.Sort(e.Regions)
		p.Endpoints = append(p.Endpoints, e)
	}
	for _, r := range c.Regions {
		if !isShared[r.Name] {
			p.LocalRegions = append(p.LocalRegions, r.Name)
		}
	}
	slices.Sort(p.LocalRegions)
	if len(c.Databases) > 0 && len(c.Directives) > 0 { // the node is a service with Redis clients
		p.Settings = append(p.Settings, setting.Compared(c.Directives, !light && !p.Witness)...)
		p.Flags = map[string]string{}
		for name, flag := range c.Flags {
			p.Flags[name] = flag.Value
		}
	}
	return p
}

// differencesInForce returns the value of cache.Status.Differences.
func (n *Node) differencesInForce() (list []cache.HostDifference) {
	e := n.orderedEndpoint()
	if e == nil {
		return nil
	}
	own, peers := e.gossip.Reported()
	for _, p := range peers {
		for _, d := range health.CompareInForce(own, p.Settings, settingstore.Source) {
			d.Peer, d.There = p.Peer, cache.Setting{Value: mesh.Clean(d.There.Value, mesh.MaxName), Where: mesh.Clean(d.There.Where, mesh.MaxName)}
			list = append(list, d)
		}
	}
	return list
}

// profiles returns the value of cache.Status.Profiles.
func (n *Node) profiles() []*cache.Profile {
	list := []*cache.Profile{n.ownProfile()}
	for _, e := range n.endpoints {
		earlier := list // a peer may be linked through several endpoints
		for _, l := range e.mesh.MemberList().Links() {
			p := l.Profile()
			if p != nil && !slices.ContainsFunc(earlier, func(o *cache.Profile) bool { return o.Node == p.Node }) {
				list = append(list, p)
			}
		}
	}
	return list
}
