// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"slices"

	"lateral/internal/cluster/mesh"
)

// Messages, the names of channels, scripts and backups may all contain keys, so a witness and a removed host take no
// part in the bus. Their streams go on, empty, because a peer of 7ef80dee waits for acknowledgements in any role.

// isExcluded reports whether the peer's role keeps it from the bus. That lasts when its links end.
func (p *peer) isExcluded() bool {
	p.excluded = p.excluded || slices.ContainsFunc(p.links, func(l *link) bool { return !l.Link.Permits(frameBus) })
	return p.excluded
}

// refuse takes a frame of such a peer.
func (l *link) refuse(in *mesh.Payload) error { return l.read(in, l.refuseRecord) }

func (l *link) refuseRecord(r *record) error {
	switch {
	case r.kind == replyRecord: // it was asked before its removal
		return l.handle(r)
	case r.kind == requestRecord && r.number != 0:
		l.send(record{kind: replyRecord, number: r.number})
	}
	return nil
}

// notifyExcluded takes the place of a message for such a peer. One that has had messages before is sent a loss, once, so
// that it disconnects its subscribers.
func (b *Bus) notifyExcluded(p *peer) {
	if p.complete {
		p.complete, p.subscribers = false, subscriberCounts{}
		p.published++
		b.send(p, record{kind: messageRecord, name: lossTopic.encode()})
	}
}
