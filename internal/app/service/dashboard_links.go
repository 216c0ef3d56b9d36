// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// missing lists the missing links of a discovery group, each with a reason and a remedy.
func (d linkReports) missing(g inspect.Group, grid web.Grid, nodes []cache.Status) []web.MissingView {
	var part []cache.Status
	for _, n := range nodes {
		n.Endpoints = slices.DeleteFunc(slices.Clone(n.Endpoints), func(e cache.EndpointStatus) bool { return e.Cluster != g.Cluster || e.Group != g.Group })
		part = append(part, n)
	}
	var out []web.MissingView
	for _, m := range health.Of(part...).Links().Missing {
		end := func(p cache.Party) linkEnd {
			i := slices.IndexFunc(g.Members, func(o cache.Member) bool { return inspect.MemberKey(o) == inspect.PartyKey(p) })
			if i < 0 {
				return linkEnd{Party: p, processLinked: true}
			}
			return linkEnd{Party: p, known: g.Members[i].ID != "", alive: d.answered[g.Members[i].ID], links: grid.Members[i].Up}
		}
		out = append(out, web.MissingView{From: health.PartyName(m.From), To: health.PartyName(m.To), Reason: m.Reason, Remedy: linkRemedy(end(m.From), end(m.To), refusedPeers(part))})
	}
	return out
}

// A linkEnd describes one end of a missing link.
type linkEnd struct {
	cache.Party
	known bool // the endpoint has been connected at some time
	alive bool // its service answered the status request
	// processLinked is set if this endpoint was not discovered, although another endpoint of the
	// same process is connected.
	processLinked bool
	links         int // number of its links that are up
}

func (e linkEnd) host() string { return cmp.Or(e.Host, e.Addr) }

// refusedPeers lists the unauthenticated peers that services of this host
// refused.
func refusedPeers(nodes []cache.Status) (all []cache.Stranger) {
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			all = append(all, e.Security.Strangers...)
		}
	}
	return all
}

// linkRemedy returns advice for a missing link. It is based on what is known about both ends, and
// not on the text of the reason.
func linkRemedy(a, b linkEnd, refused []cache.Stranger) string {
	// First check whether an end was refused for failing authentication.
	for _, e := range []linkEnd{a, b} {
		ip, _, _ := net.SplitHostPort(e.Addr)
		for _, s := range refused {
			if at, _, err := net.SplitHostPort(s.Addr); ip != "" && (s.Addr == ip || err == nil && at == ip) {
				return fmt.Sprintf("%s was refused here: %s. Give both hosts the same cluster.secret; lateral doctor compares fingerprints", e.host(), s.Why)
			}
		}
	}
	// Then check for an end that was never discovered or never reached.
	for _, e := range []linkEnd{a, b} {
		if e.processLinked {
			return fmt.Sprintf("%s is running, but this group's multicast does not work in both directions: run lateral doctor on %s and on this host", health.PartyText(e.Party), e.host())
		}
		if !e.known && !e.alive {
			return fmt.Sprintf("check that a service listens at %s (run lateral mesh and lateral ports on that host); if the address is obsolete, remove it from TcpServers", cmp.Or(e.Addr, health.PartyText(e.Party)))
		}
	}
	// An end without any link that also did not answer is probably down. If both ends are up,
	// suspect the network.
	lonely := func(e linkEnd) bool { return e.links == 0 && !e.alive }
	switch {
	case lonely(a) && lonely(b):
		return fmt.Sprintf("no peer is linked with either of them: check that %s and %s are running and connected to the network (run lateral doctor on both)", health.PartyText(a.Party), health.PartyText(b.Party))
	case lonely(a):
		return restartRemedy(a)
	case lonely(b):
		return restartRemedy(b)
	}
	to := b
	if b.alive && !a.alive {
		to = a
	}
	return fmt.Sprintf("both are running, so check the network between %s and %s: is TCP %s allowed? Run lateral doctor on both", a.host(), b.host(), cmp.Or(to.Addr, "of the listener"))
}

func restartRemedy(e linkEnd) string {
	return fmt.Sprintf("no peer is linked with %s: check on %s whether it is running (lateral status). If so, run lateral doctor there; "+
		"if not, %s. It reconnects automatically", textfmt.Host(e.host()+"/"+e.Service), e.host(), inspect.StartAdvice(e.Service))
}

// linkReports holds what each end reports about a link, indexed by the IDs of the sender and the
// receiver.
type linkReports struct {
	sent     map[[2]string]cache.LinkStatus // as reported by the sender
	received map[[2]string]cache.LinkStatus // as reported by the receiver
	answered map[string]bool                // by endpoint ID: whether its service answered
}

func newLinkReports(nodes []cache.Status) linkReports {
	d := linkReports{map[[2]string]cache.LinkStatus{}, map[[2]string]cache.LinkStatus{}, map[string]bool{}}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			d.answered[e.ID] = true
			for _, l := range e.Links {
				d.sent[[2]string{e.ID, l.PeerID}], d.received[[2]string{l.PeerID, e.ID}] = l, l
			}
		}
	}
	return d
}

// grid returns the matrix of links between the members of a discovery group.
func (d linkReports) grid(g inspect.Group) web.Grid {
	out := web.Grid{Cluster: g.Cluster, Group: g.Group, Expected: g.Expected, Present: g.Present, Members: []web.GridMember{}}
	for i, m := range g.Members {
		row := make([]web.Cell, len(g.Members))
		gm := web.GridMember{Name: health.PartyName(health.MemberParty(m)), Addr: m.Addr, PID: m.PID, Stale: m.Stale, Asked: d.answered[m.ID] && m.ID != ""}
		for j, o := range g.Members {
			row[j] = d.cell(g, m, o, i == j)
			switch row[j].State {
			case web.CellUp:
				gm.Up++
				gm.Want++
			case web.CellMissing:
				gm.Want++
			}
		}
		out.Members = append(out.Members, gm)
		if len(g.Members) <= web.MaxGrid {
			out.Rows = append(out.Rows, row)
		}
	}
	return out
}

func (d linkReports) cell(g inspect.Group, from, to cache.Member, self bool) web.Cell {
	switch {
	case self:
		return web.Cell{State: web.CellSelf}
	case g.Missing[[2]string{inspect.MemberKey(from), inspect.MemberKey(to)}]:
		return web.Cell{State: web.CellMissing}
	case !from.Receive && !to.Receive && from.ID != "" && to.ID != "":
		return web.Cell{State: web.CellNone}
	}
	c := web.Cell{State: web.CellUp, Protocol: "mesh"}
	way := [2]string{from.ID, to.ID}
	if l, ok := d.sent[way]; ok {
		c.Protocol, c.Lag, c.Changes = l.Protocol, &l.Lag.Millis, l.Lag.Changes
	} else if l, ok := d.received[way]; ok && l.Behind.Heard >= 0 {
		c.Protocol, c.Lag, c.Most = l.Protocol, &l.Behind.Heard, true
	}
	return c
}
