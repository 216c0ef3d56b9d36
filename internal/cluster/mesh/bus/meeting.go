// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"slices"
	"time"
)

// A process serves its clients before it has met all peers, and those that ran before it know nothing of it meanwhile.
// So the younger of two processes makes up for the time before their first link. It sends the messages that it has
// published so far, or a gap if it has not kept them. And it tells its Server of a loss if a client has subscribed already.

// A startupLog has what this process did that an older peer may not have seen.
type startupLog struct {
	published uint64
	kept      []record // all that were published, or else none
	size      int

	subscribed bool // a client has; not counting those of the last process, for which the peers keep records
	restoring  bool // those are being restored
}

// recordStartupMessage is called for each message that this node publishes.
func (b *Bus) recordStartupMessage(t Topic, text string) {
	d := &b.startup
	d.published++
	if !b.Attached() || d.published != uint64(len(d.kept))+1 {
		return
	}
	if d.published == 1 {
		time.AfterFunc(gracePeriod, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			d.kept = nil
		})
	}
	r := record{kind: messageRecord, name: t.encode(), body: text}
	d.kept, d.size = append(d.kept, r), d.size+recordWeight+r.size()
	if d.size > maxBacklog {
		d.kept = nil
	}
}

// prepareFirstLink prepares a peer for its first link.
func (b *Bus) prepareFirstLink(p *peer, l *link) {
	if l.Link.PeerIsOlder() && l.Link.Permits(frameBus) {
		p.published, p.queue = b.startup.published, slices.Clone(b.startup.kept)
		p.missedSubscription = b.startup.subscribed && !p.lightPeer
	}
}

// Inherit runs restore, which reports the subscribers that the last process has handed over.
func (b *Bus) Inherit(restore func()) {
	b.setInherits(true)
	defer b.setInherits(false)
	restore()
}

func (b *Bus) setInherits(inherits bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.startup.restoring = inherits
}
