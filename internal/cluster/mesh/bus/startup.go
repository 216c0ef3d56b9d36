// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"slices"
	"time"
)

// A process serves clients before it has linked with all peers, and until then the older processes
// do not know that it exists. So when two processes first link, the younger one makes up for that
// period. It sends the messages that it has published so far, or a gap if it no longer has them. It
// also reports a loss to its own Server if a client has already subscribed.

// A startupLog records what this process has done that an older peer may have missed before their
// first link.
type startupLog struct {
	published uint64
	// kept holds every message published so far, or nil once gracePeriod or maxBacklog is exceeded.
	kept []record
	size int

	// subscribed is set once a client has subscribed. Subscribers taken over from the previous
	// process do not count, because the peers record the topics that those miss.
	subscribed bool
	restoring  bool // the subscribers of the previous process are being restored
}

// recordStartupMessage counts a message that this node publishes, and keeps it for peers that link
// later, as long as all earlier messages are still kept.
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

// prepareFirstLink queues the startup messages for a new peer whose process is older than this one.
func (b *Bus) prepareFirstLink(p *peer, l *link) {
	if l.Link.PeerIsOlder() && l.Link.Permits(frameBus) {
		p.published, p.queue = b.startup.published, slices.Clone(b.startup.kept)
		p.missedSubscription = b.startup.subscribed && !p.lightPeer
	}
}

// Inherit runs restore, which registers the subscribers handed over by the previous process. These
// subscribers are not treated as new subscriptions.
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
