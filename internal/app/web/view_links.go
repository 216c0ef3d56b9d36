// SPDX-License-Identifier: Apache-2.0

package web

import (
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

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
func (d linkReports) grid(g health.Group) Grid {
	out := Grid{Cluster: g.Cluster, Group: g.Group, Expected: g.Expected, Present: g.Present, Members: []GridMember{}}
	for i, m := range g.Members {
		row := make([]Cell, len(g.Members))
		gm := GridMember{Name: health.PartyName(health.MemberParty(m)), Addr: m.Addr, PID: m.PID, Stale: m.Stale, Asked: d.answered[m.ID] && m.ID != ""}
		for j, o := range g.Members {
			row[j] = d.cell(g, m, o, i == j)
			switch row[j].State {
			case CellUp:
				gm.Up++
				gm.Want++
			case CellMissing:
				gm.Want++
			}
		}
		out.Members = append(out.Members, gm)
		if len(g.Members) <= MaxGrid {
			out.Rows = append(out.Rows, row)
		}
	}
	return out
}

func (d linkReports) cell(g health.Group, from, to cache.Member, self bool) Cell {
	switch {
	case self:
		return Cell{State: CellSelf}
	case g.Lacks(from, to):
		return Cell{State: CellMissing}
	case health.NeedNoLink(from, to):
		return Cell{State: CellNone}
	}
	c := Cell{State: CellUp, Protocol: "mesh"}
	way := [2]string{from.ID, to.ID}
	if l, ok := d.sent[way]; ok {
		c.Protocol, c.Lag, c.Changes = l.Protocol, &l.Lag.Millis, l.Lag.Changes
	} else if l, ok := d.received[way]; ok && l.Behind.Heard >= 0 {
		c.Protocol, c.Lag, c.Most = l.Protocol, &l.Behind.Heard, true
	}
	return c
}
