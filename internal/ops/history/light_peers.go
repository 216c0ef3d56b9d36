// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"lateral/cache"
)

// Light peers have no links to each other (see package mesh). A light peer therefore queries the
// other light peers with a single request to its hub, a full host that forwards the request and
// relays the answers.

const (
	// otherLightPeers is the name under which all other light peers are reported as missing if the
	// hub does not answer.
	otherLightPeers = "the other light hosts"
	// maxRelayedBytes limits the total size of the relayed answers, so that the hub's response fits
	// in one frame.
	maxRelayedBytes = 3 << 20
	// relaySlack is how much longer a light peer waits for its hub than the hub waits for the other
	// light peers.
	relaySlack = 500 * time.Millisecond
)

var errAnswerTooLarge = errors.New("its answer does not fit beside those of the others; ask a host with all keys")

// A relayedAnswer is one light peer's answer, as the hub passes it on.
type relayedAnswer struct {
	Peer     string          `json:"peer"`
	Node     cache.NodeID    `json:"node"`
	Response json.RawMessage `json:"response,omitempty"`
	Error    string          `json:"error,omitempty"`
	Overdue  bool            `json:"overdue,omitempty"`
}

// askLightPeers runs on the hub. It forwards r to all linked light peers except the sender, and
// returns their answers.
func (m *Monitor) askLightPeers(ctx context.Context, r request) (out []relayedAnswer) {
	lightPeers := slices.DeleteFunc(m.peers(), func(p peer) bool { return !p.LightPeer || p.Node == r.OnwardFrom })
	r.OnwardFrom = 0
	room := maxRelayedBytes
	for i, a := range askAll(ctx, lightPeers, r) {
		o := relayedAnswer{Peer: lightPeers[i].Peer, Node: lightPeers[i].Node, Overdue: a.overdue}
		// The sender has no link to this light peer, and so does not know its address.
		if a.Report != nil {
			a.Report.Host.Address = lightPeers[i].Address
		}
		data, err := json.Marshal(a.response)
		switch {
		case a.err != nil:
			o.Error = a.err.Error()
		case err != nil, len(data) > room:
			o.Error = errAnswerTooLarge.Error()
		default:
			o.Response, room = data, room-len(data)
		}
		out = append(out, o)
	}
	return out
}

func (o *relayedAnswer) decode() (a peerAnswer) {
	switch o.Error {
	case "":
		a.err = json.Unmarshal(o.Response, &a.response)
	case errDisabled.Error():
		a.err = errDisabled
	default:
		a.err, a.overdue = errors.New(clipText(o.Error)), o.Overdue
	}
	return a
}

// askViaHub sends r through the hub to the light peers that are not in linked, and returns them
// with their answers. It returns nothing if this node has no hub.
func (m *Monitor) askViaHub(ctx context.Context, linked []peer, r request) (peers []peer, answers []peerAnswer) {
	hub := slices.IndexFunc(linked, func(p peer) bool { return p.HubOf != 0 })
	if hub < 0 {
		return nil, nil
	}
	r.OnwardFrom = linked[hub].HubOf
	all := linked[hub].ask(ctx, r)
	if all.err != nil {
		return []peer{{Link: &Link{Peer: otherLightPeers}}}, []peerAnswer{{err: all.err}}
	}
	for _, o := range all.Onward {
		if !slices.ContainsFunc(linked, func(p peer) bool { return p.Node == o.Node }) {
			peers, answers = append(peers, peer{Link: &Link{Peer: clipText(o.Peer), Node: o.Node}}), append(answers, o.decode())
		}
	}
	m.indirectPeers.Store(int64(len(peers)))
	return peers, answers
}

// askCluster sends r to the linked peers and, if this node is a light peer, to the other light
// peers through its hub. It returns all peers that were asked, and their answers in the same order.
func (m *Monitor) askCluster(ctx context.Context, linked []peer, r request) ([]peer, []peerAnswer) {
	direct := make(chan []peerAnswer, 1)
	go func() { direct <- askAll(ctx, linked, r) }()
	peers, answers := m.askViaHub(ctx, linked, r)
	return slices.Concat(linked, peers), append(<-direct, answers...)
}

// clusterSize counts this node, its linked peers, and the light peers that the last request through
// the hub reached.
func (m *Monitor) clusterSize(linked []peer) int {
	return 1 + len(linked) + int(m.indirectPeers.Load())
}

// askLiveStatusesViaHub fetches the live status of the other light peers through the hub, and
// stores it in m.relayed.
func (m *Monitor) askLiveStatusesViaHub(ctx context.Context, linked []peer) {
	peers, answers := m.askViaHub(ctx, linked, liveStatusRequest)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.relayed = relayedLiveStatuses{at: time.Now()}
	for i, p := range peers {
		m.relayed.list = append(m.relayed.list, &peerLiveStatus{peerAnswer: answers[i], name: p.Peer, at: m.relayed.at})
	}
}

// relayedLiveStatuses holds the latest live status of the other light peers.
type relayedLiveStatuses struct {
	list     []*peerLiveStatus
	at       time.Time
	inFlight bool
}
