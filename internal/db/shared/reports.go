// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"encoding/json"
	"maps"
	"slices"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// Hosts report to each other the settings that they have in force, so that differences caused by
// their flags can be shown.

const frameInForce mesh.FrameType = 73

// Report sets the settings in force on this host, and sends them to all peers if they have changed.
// It retains the map.
func (g *Gossip) Report(settings map[string]cache.Setting) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	if maps.Equal(settings, g.own) {
		return
	}
	g.own = settings
	for _, l := range g.mesh.MemberList().Links() {
		g.sendReport(l)
	}
}

// sendReport sends this host's settings over l. The caller holds g.reporting.
func (g *Gossip) sendReport(l *mesh.Link) {
	if g.own != nil && g.stateOf(l).up {
		text, _ := json.Marshal(g.own) // strings cannot fail
		send(l, frameInForce, text)
	}
}

func (g *Gossip) beginReports(l *mesh.Link) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	g.stateOf(l).up = true
	g.sendReport(l)
}

func (g *Gossip) receiveReport(l *mesh.Link, p *mesh.Payload) error {
	var settings map[string]cache.Setting
	err := p.JSON(&settings)
	g.reporting.Lock()
	defer g.reporting.Unlock()
	g.stateOf(l).reported = settings
	return err
}

// Differences returns the settings whose values differ between this host and a connected peer.
func (g *Gossip) Differences() (list []cache.HostDifference) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	for _, l := range g.mesh.MemberList().Links() {
		for _, name := range slices.Sorted(maps.Keys(g.own)) {
			here := g.own[name]
			there, reported := g.stateOf(l).reported[name]
			// A value set for the whole cluster differs only while it is still propagating.
			underWay := here.Where == Source || there.Where == Source
			// Defaults may be derived from the machine, and so may differ.
			derived := here.Where == "default" && there.Where == "default"
			if reported && l.Permits(frameInForce) && here.Value != there.Value && !underWay && !derived {
				there = cache.Setting{Value: mesh.Clean(there.Value, mesh.MaxName), Where: mesh.Clean(there.Where, mesh.MaxName)}
				list = append(list, cache.HostDifference{Name: name, Peer: l.Party(), Here: here, There: there})
			}
		}
	}
	return list
}
