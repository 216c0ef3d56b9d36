// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// Light hosts (called light peers in package mesh) have no links to each other. A light host
// therefore queries the other light hosts with a single request to its hub, a full host that
// forwards the request and relays the answers.

const (
	// otherLightPeers stands in for the names of all other light hosts in the list of missing
	// answers, if the full host that should relay their answers does not respond.
	otherLightPeers = "the other light hosts"
	// maxRelayedBytes limits the total size of the answers that a full host relays to a light host,
	// so that the response fits in one frame.
	maxRelayedBytes = 3 << 20
	// relaySlack is the extra time that a light host waits for a forwarded request. It lets the
	// forwarding host time out first, and still return the answers that it has.
	relaySlack = 500 * time.Millisecond
)

var errAnswerTooLarge = errors.New("the combined responses are too large; ask the primary or a replica")

// A relayedAnswer is one light host's answer, as a full host relays it to the light host that
// asked.
type relayedAnswer struct {
	Peer     string          `json:"peer"`
	Node     cache.NodeID    `json:"node"`
	Response json.RawMessage `json:"response,omitempty"`
	Error    string          `json:"error,omitempty"`
	Overdue  bool            `json:"overdue,omitempty"`
}

// askLightPeers runs on a full host, on behalf of the light host that sent r. It forwards r to all
// other linked light hosts, and returns their answers.
func (m *Monitor) askLightPeers(ctx context.Context, r request) (out []relayedAnswer) {
	lightPeers := slices.DeleteFunc(m.peers(), func(p peer) bool { return !p.LightPeer || p.Node == r.OnwardFrom })
	r.OnwardFrom = 0
	room := maxRelayedBytes
	for i, a := range askAll(ctx, lightPeers, r) {
		o := relayedAnswer{Peer: lightPeers[i].Peer, Node: lightPeers[i].Node, Overdue: a.overdue}
		// The light host that asked has no link to the light host that answered, and so does not
		// know its address.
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

// askViaHub queries the light hosts that this light host has no link to. It sends r to this node's
// hub, the full host that forwards such requests, and returns those light hosts with their answers.
// linked lists this node's direct peers. It returns nothing if none of them is a hub.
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

// askCluster sends r to the linked peers. On a light host, it also has a full host forward r to the
// other light hosts. It returns all peers that were asked, and their answers in the same order.
func (m *Monitor) askCluster(ctx context.Context, linked []peer, r request) ([]peer, []peerAnswer) {
	direct := make(chan []peerAnswer, 1)
	go func() { direct <- askAll(ctx, linked, r) }()
	peers, answers := m.askViaHub(ctx, linked, r)
	return slices.Concat(linked, peers), append(<-direct, answers...)
}

// clusterSize counts this node, its linked peers, and the light hosts that the last forwarded
// request reached; see askViaHub.
func (m *Monitor) clusterSize(linked []peer) int {
	return 1 + len(linked) + int(m.indirectPeers.Load())
}

// askLiveStatusesViaHub has a full host fetch the live status of the other light hosts, and stores
// the answers in m.relayed.
func (m *Monitor) askLiveStatusesViaHub(ctx context.Context, linked []peer) {
	peers, answers := m.askViaHub(ctx, linked, liveStatusRequest)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.relayed = relayedLiveStatuses{at: time.Now()}
	for i, p := range peers {
		m.relayed.list = append(m.relayed.list, &peerLiveStatus{peerAnswer: answers[i], name: p.Peer, at: m.relayed.at})
	}
}

// relayedLiveStatuses holds, on a light host, the latest live status of the other light hosts.
type relayedLiveStatuses struct {
	list     []*peerLiveStatus
	at       time.Time
	inFlight bool
}
