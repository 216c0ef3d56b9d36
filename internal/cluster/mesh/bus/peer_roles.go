// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"slices"

	"lateral/internal/cluster/mesh"
)

// Messages, channel names, scripts and backups may all contain keys, so witnesses and removed hosts
// take no part in the bus. Their streams stay open but carry no data.

// isExcluded reports whether the peer's role bars it from the bus. The result stays true after the
// peer's links have closed.
func (p *peer) isExcluded() bool {
	p.excluded = p.excluded || slices.ContainsFunc(p.links, func(l *link) bool { return !l.Link.Permits(frameBus) })
	return p.excluded
}

// refuse handles a bus frame from an excluded peer. It acknowledges the records, but ignores all
// except replies, and answers requests with an empty text.
func (l *link) refuse(in *mesh.Payload) error { return l.read(in, l.refuseRecord) }

func (l *link) refuseRecord(r *record) error {
	switch {
	case r.kind == replyRecord: // The request was sent before the peer was removed.
		return l.handle(r)
	case r.kind == requestRecord && r.number != 0:
		l.send(record{kind: replyRecord, number: r.number})
	}
	return nil
}

// notifyExcluded is called instead of sending a message to an excluded peer. A peer that took part
// in the bus before is sent one loss notice, so that it disconnects its subscribers.
func (b *Bus) notifyExcluded(p *peer) {
	if p.complete {
		p.complete, p.subscribers = false, subscriberCounts{}
		p.published++
		b.send(p, record{kind: messageRecord, name: lossTopic.encode()})
	}
}
