// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// A knownPeer is what the recorder remembers about a peer that has been linked, so that it can say
// why the peer has disappeared.
type knownPeer struct {
	downSamples int // consecutive samples in which no link to the peer worked
	light       bool
}

// goodbyeSamples is the number of samples for which the links of a stopping peer may be down before
// its goodbye message removes it from the list of peers.
const goodbyeSamples = 2

// recordDepartures adds an event for each peer that was linked once, and is no longer known.
func (r *recorder) recordDepartures(endpoints []Endpoint, st *cache.Status) {
	peers := make(map[string]knownPeer, len(r.peers))
	for e, l := range links(endpoints) {
		before, wasLinked := r.peers[l.Peer]
		_, seen := peers[l.Peer] // through another endpoint
		switch {
		case l.Down == "" && !e.stalled(l):
			peers[l.Peer] = knownPeer{light: l.LightPeer}
		case wasLinked && !seen:
			before.downSamples++
			peers[l.Peer] = before
		}
	}
	for name, p := range r.peers {
		if _, known := peers[name]; !known {
			r.findings = append(r.findings, Finding{Kind: kindLeft, Subject: name, Saw: textfmt.Host(name) + " " + p.departure(hasLink(st, name))})
		}
	}
	r.peers = peers
}

// departure says why the peer has disappeared. linked is set if the node's status still lists a
// link to the peer.
func (p knownPeer) departure(linked bool) string {
	switch {
	case linked: // a Source leaves out the links of removed hosts
		return "was removed from the cluster"
	case p.light: // a light host is forgotten immediately, whether it has stopped or crashed
		return "disconnected"
	case p.downSamples > goodbyeSamples:
		return "was unreachable, and is no longer a known peer"
	}
	return "stopped"
}

func hasLink(st *cache.Status, member string) bool {
	leadsThere := func(l cache.LinkStatus) bool { return l.To.Host+"/"+l.To.Service == member }
	return slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return slices.ContainsFunc(e.Links, leadsThere) })
}
