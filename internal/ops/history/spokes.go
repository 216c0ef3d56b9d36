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

// Spokes have no links with each other (package mesh), so one asks the others through its hub, in a single request.

const (
	// otherLightPeers stands for all of them when the hub does not answer.
	otherLightPeers = "the other light hosts"
	// maxRelayedBytes leaves room in the frame of the hub's answer.
	maxRelayedBytes = 3 << 20
	// relaySlack is how much longer than the hub a spoke waits.
	relaySlack = 500 * time.Millisecond
)

var errAnswerTooLarge = errors.New("its answer does not fit beside those of the others; ask a host with all keys")

// An relayedAnswer is that of one spoke, as the hub passes it on.
type relayedAnswer struct {
	Peer     string          `json:"peer"`
	Node     cache.NodeID    `json:"node"`
	Response json.RawMessage `json:"response,omitempty"`
	Error    string          `json:"error,omitempty"`
	Overdue  bool            `json:"overdue,omitempty"`
}

// askLightPeers is the hub's part.
func (m *Monitor) askLightPeers(ctx context.Context, r request) (out []relayedAnswer) {
	lightPeers := slices.DeleteFunc(m.peers(), func(p peer) bool { return !p.LightPeer || p.Node == r.OnwardFrom })
	r.OnwardFrom = 0
	room := maxRelayedBytes
	for i, a := range askAll(ctx, lightPeers, r) {
		o := relayedAnswer{Peer: lightPeers[i].Peer, Node: lightPeers[i].Node, Overdue: a.overdue}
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

// askViaHub asks the spokes that are not among some peers of this one. It returns nothing on other nodes.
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

// askCluster is askAll with the other spokes, which it adds to the peers.
func (m *Monitor) askCluster(ctx context.Context, linked []peer, r request) ([]peer, []peerAnswer) {
	direct := make(chan []peerAnswer, 1)
	go func() { direct <- askAll(ctx, linked, r) }()
	peers, answers := m.askViaHub(ctx, linked, r)
	return slices.Concat(linked, peers), append(<-direct, answers...)
}

// clusterSize counts this node, its peers, and the other spokes as of the last request.
func (m *Monitor) clusterSize(linked []peer) int {
	return 1 + len(linked) + int(m.indirectPeers.Load())
}

// askLiveStatusesViaHub replaces the pulses of the other spokes.
func (m *Monitor) askLiveStatusesViaHub(ctx context.Context, linked []peer) {
	peers, answers := m.askViaHub(ctx, linked, liveStatusRequest)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.relayed = relayedLiveStatuses{at: time.Now()}
	for i, p := range peers {
		m.relayed.list = append(m.relayed.list, &peerLiveStatus{peerAnswer: answers[i], name: p.Peer, at: m.relayed.at})
	}
}

// relayedLiveStatuses are the latest answers of the other spokes.
type relayedLiveStatuses struct {
	list     []*peerLiveStatus
	at       time.Time
	inFlight bool
}
