// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Spokes have no links with each other (package mesh). A spoke therefore publishes nothing itself: its Server passes
// messages to the primary. Its requests and its reports of a loss reach the other spokes through a peer.

// verbOnward is a wire name. Its text is a verb, as a text, and the text of that request up to the end. The reply is a
// text with what has failed, and for each spoke that has replied its uint64 node, and texts with its host and its reply.
const verbOnward = "onward"

// IsLightPeer reports whether this node is one.
func (b *Bus) IsLightPeer() bool { return b.Attached() && b.meshes[0].Config().LightPeer }

// Hub returns the peer through which a spoke reaches the others, or 0.
func (b *Bus) Hub() cache.NodeID {
	if !b.IsLightPeer() {
		return 0
	}
	return b.config.Hub()
}

// isBeyondHub reports whether a peer gets the requests of this node through the hub. Two spokes have a link only if
// one was given the address of the other.
func (b *Bus) isBeyondHub(p *peer) bool { return p.lightPeer && b.IsLightPeer() }

// mayPublish reports whether messages may come from the peer.
func (p *peer) mayPublish() bool { return p.serves && !p.lightPeer }

// askOnward sends a request to the other spokes. It returns nil if there is no link with the hub.
func (b *Bus) askOnward(hub *peer, verb, text string) *pendingRequest {
	if hub == nil || !hub.linked() {
		return nil
	}
	request := string(valuecodec.AppendText(nil, verb)) + text
	return b.ask(verbOnward, request, func(p *peer) bool { return p == hub })
}

// requestOnward is askOnward without replies. The receipt lasts until the other spokes have handled the request.
func (b *Bus) requestOnward(hub *peer, verb, text string) Receipt {
	q := b.askOnward(hub, verb, text)
	if q == nil {
		return Receipt{}
	}
	serial := b.lastSerial
	hub.onward = append(hub.onward, serial)
	b.whenAnswered(q, func() {
		hub.onward = slices.DeleteFunc(hub.onward, func(other uint64) bool { return other == serial })
	})
	return Receipt{serial, hub.bit}
}

// passOnward carries out such a request on the hub.
func (b *Bus) passOnward(from *peer, r *record) {
	in := valuecodec.Reader{Rest: strings.Clone(r.body)}
	verb, id := in.Text(), r.number
	q := b.ask(verb, in.Rest, func(p *peer) bool { return p.lightPeer && p != from && verb != verbOnward })
	b.whenAnswered(q, func() { b.send(from, record{kind: replyRecord, number: id, body: encodeReplies(q)}) })
}

// passLossOn follows a loss of which a spoke could tell only the peers that it is linked with.
func (b *Bus) passLossOn(from *peer) {
	if !from.lightPeer || b.IsLightPeer() {
		return
	}
	for _, p := range b.peers {
		if p.lightPeer && p != from {
			b.sendMessage(p, lossTopic, "")
		}
	}
}

func encodeReplies(q *pendingRequest) string {
	failure := ""
	if q.err != nil {
		failure = q.err.Error()
	}
	out := valuecodec.AppendText(nil, failure)
	for _, r := range q.replies {
		out = binary.BigEndian.AppendUint64(out, uint64(r.Node))
		out = valuecodec.AppendText(valuecodec.AppendText(out, r.Host), r.Text)
	}
	return string(out)
}

// onwardReplies returns those of the spokes, from the answered question of askOnward.
func onwardReplies(q *pendingRequest) (replies []Reply, err error) {
	if len(q.replies) == 0 {
		return nil, q.err
	}
	in := valuecodec.Reader{Rest: q.replies[0].Text}
	if failure := in.Text(); failure != "" {
		err = errors.New(failure)
	}
	for in.Rest != "" && in.Bad == "" {
		replies = append(replies, Reply{cache.NodeID(in.Uint64()), in.Text(), in.Text()})
	}
	if in.Bad != "" {
		return nil, errors.New("a malformed reply of " + q.replies[0].Host)
	}
	return replies, err
}
