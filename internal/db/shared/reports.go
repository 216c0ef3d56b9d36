// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"encoding/json"
	"maps"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// Hosts report to each other the settings that they have in force, so that differences caused by
// their flags can be shown.

const frameInForce mesh.FrameType = 73

// PeerSettings holds the settings in force on one peer, by name.
type PeerSettings struct {
	Peer     cache.Party
	Settings map[string]cache.Setting
}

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

// Reported returns the settings in force on this host and on its connected peers. The caller must not change
// the maps.
func (g *Gossip) Reported() (own map[string]cache.Setting, peers []PeerSettings) {
	g.reporting.Lock()
	defer g.reporting.Unlock()
	for _, l := range g.mesh.MemberList().Links() {
		if l.Permits(frameInForce) {
			peers = append(peers, PeerSettings{l.Party(), g.stateOf(l).reported})
		}
	}
	return g.own, peers
}
