// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// NodeView builds a View from what a single node knows: its members, the links that they report,
// and its own regions. It is for programs that embed a node; the lateral program instead combines
// all services of a host. m is the result of lateral.Node.Mesh.
//
//	Look: func(context.Context) web.View { return web.NodeView(n.Status(), n.Mesh()) }
func NodeView(st cache.Status, m cache.MeshStatus) View { return ViewOf(health.Of(st), m) }

// ViewOf builds a View from the services of a host, of which the first serves the dashboard. m is
// their mesh.
func ViewOf(host *health.Cluster, m cache.MeshStatus) View {
	own := &host.Nodes[0]
	v := View{Now: own.Now.UTC(), Host: own.Host, Service: own.Service, Version: own.Version, Order: own.Order,
		Expected: m.Expected, Present: m.Present, Nodes: m.Nodes, JavaNodes: m.JavaNodes, Problems: host.Problems(),
		Redis: health.NounsOf(host.Nodes...) == textfmt.Redis, Standalone: health.AllStandalone(host.Nodes),
		Grids: []Grid{}, Missing: []MissingView{}, Java: []JavaView{}, Losses: []LossView{}, Disputes: []DisputeView{}, Regions: []RegionView{}, Stable: []string{}}
	v.Complete = m.Complete && !slices.ContainsFunc(v.Problems, func(p health.Problem) bool { return p.Condition().Unsettled })
	reports := newLinkReports(host.Nodes)
	for _, g := range host.Groups() {
		v.addGroup(g, reports.grid(g))
	}
	for _, l := range m.Missing {
		v.Missing = append(v.Missing, MissingView{From: health.PartyName(l.From), To: health.PartyName(l.To), Reason: l.Reason,
			Remedy: "check that both ends are running. " + health.LinkRemedy})
	}
	for _, l := range m.Links {
		if l.Protocol != "mesh" {
			v.Java = append(v.Java, JavaView{From: health.PartyName(l.From), To: health.PartyName(l.To), Protocol: l.Protocol, Direction: l.Direction, Changes: l.Lag.Changes, Lag: l.Lag.Millis})
		}
	}
	for i := range host.Nodes {
		v.addNode(&host.Nodes[i], i == 0)
	}
	for _, name := range slices.Sorted(maps.Keys(host.Unanswered)) {
		v.service(own.Host, name, anyPID).Error = host.Unanswered[name].Error()
	}
	return v
}

// addGroup adds the link matrix of a group, and adds up each member's links in the table of hosts.
func (v *View) addGroup(g health.Group, grid Grid) {
	if !g.Standalone {
		v.Grids = append(v.Grids, grid)
	}
	for i, m := range g.Members {
		s := v.service(cmp.Or(m.Host, m.Addr), cmp.Or(m.Service, "?"), m.PID)
		s.Node, s.Stale = m.Node, s.Stale || m.Stale
		s.Endpoints = append(s.Endpoints, strings.TrimSpace(m.Endpoint+" "+m.Addr))
		s.Up += grid.Members[i].Up
		s.Want += grid.Members[i].Want
		if m.Heard.After(s.Heard) {
			s.Heard = m.Heard.UTC()
		}
	}
}

// addNode adds what only a service itself knows. here is set for the service that serves the dashboard.
func (v *View) addNode(st *cache.Status, here bool) {
	s := v.service(st.Host, st.Service, st.PID)
	s.Asked, s.Version, s.Started, s.Unready = true, st.Version, st.Started.UTC(), health.Unready(st)
	v.AddJava(st)
	v.Loopback = v.Loopback || slices.ContainsFunc(st.Endpoints, reliesOnLoopback)
	for i := range st.Regions {
		v.Regions = append(v.Regions, regionView(st, &st.Regions[i], here))
	}
}

// reliesOnLoopback reports whether an endpoint has no secret, and admits only the processes of this machine.
func reliesOnLoopback(e cache.EndpointStatus) bool {
	s := e.Security
	return !e.ListenOnly && !e.Standalone && s.Open == "" && len(s.Secrets) == 0 && s.CertFile == "" && s.Java == ""
}

func regionView(st *cache.Status, r *cache.RegionStatus, here bool) RegionView {
	x := r.Stats
	v := RegionView{Region: r.Region, Service: st.Host + "/" + st.Service, Here: here, Mode: r.Mode, Elements: r.Elements, MaxObjects: r.MaxObjects, Bytes: r.Bytes,
		Hits: x.Hits + x.AuxHits, Gets: history.Reads(&x), Evictions: x.Evictions, Expired: x.Expired + x.Shrunk,
		StaleMost: r.StaleMost, StaleNow: r.StaleNow, Unready: r.Unready}
	v.Trouble, v.Remarkable = strings.Join(health.RegionTrouble(r), ", "), health.Remarkable(r)
	v.Size, v.Limit = health.SizeOf(st, r)
	if kept := st.Persistence; kept != nil {
		v.Persists = slices.Contains(kept.Regions, r.Region)
	}
	for _, d := range r.Disks {
		v.Disks++
		v.OnDisk += d.Elements
		v.DiskBytes += d.FileBytes
	}
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			lag := l.Lag.Regions[r.Region]
			v.Lag, v.Changes = max(v.Lag, lag.Millis), max(v.Changes, lag.Changes)
		}
	}
	return v
}

// anyPID matches any process. It is used for a service that did not answer, whose PID is unknown.
const anyPID = -1

// service returns the entry for a process in v.Hosts, adding the host and the process if necessary.
func (v *View) service(host, name string, pid int) *ServiceView {
	i, found := slices.BinarySearchFunc(v.Hosts, host, func(h HostView, name string) int { return strings.Compare(h.Name, name) })
	if !found {
		v.Hosts = slices.Insert(v.Hosts, i, HostView{Name: host})
	}
	h := &v.Hosts[i]
	k := slices.IndexFunc(h.Services, func(s ServiceView) bool { return s.Name == name && (s.PID == pid || pid == anyPID) })
	if k < 0 {
		k = len(h.Services)
		h.Services = append(h.Services, ServiceView{Name: name, PID: max(pid, 0), Endpoints: []string{}})
	}
	return &h.Services[k]
}
