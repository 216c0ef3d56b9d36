// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// A publishing client waits for acknowledgements from all peers that have a subscriber, and the mesh
// would keep the link to a silent peer for LinkTimeout. The bus shortens that wait in two steps:
//
//   - After Config.DownAfter, which is as long as a write would wait, the peer is suspected. Clients no
//     longer wait for it, but its records stay queued, so a peer that was only paused misses nothing.
//   - After AnswerTimeout, the bus closes the link.

const (
	// checksPerTimeout is the number of silence checks per DownAfter. The bus counts checks instead
	// of measuring time, so that a pause of this process counts as only one check.
	checksPerTimeout = 8
	// maxUnawaited limits the bytes that are queued for a suspected peer. Beyond that, clients wait
	// for the peer again.
	maxUnawaited = 16 << 20
)

// These request verbs are part of the wire format.
const (
	verbPing = "ping" // only causes an acknowledgement
	// verbUnsent asks how many nanoseconds ago the receiver last published a message without sending it to the asker.
	verbUnsent = "unsent"
)

// watchSilence schedules a silence check. Checks repeat for as long as a linked peer has
// unacknowledged records, or owes a reply.
func (b *Bus) watchSilence() {
	if !b.watching && b.Attached() {
		b.watching = true
		time.AfterFunc(b.downAfter()/checksPerTimeout, b.reconcileSilence)
	}
}

func (b *Bus) answerTimeout() time.Duration { return b.meshes[0].Config().AnswerTimeout() }

func (b *Bus) downAfter() time.Duration {
	if b.config.DownAfter != nil {
		if d := b.config.DownAfter(); d > 0 {
			return min(d, b.answerTimeout())
		}
	}
	return b.answerTimeout()
}

func (b *Bus) reconcileSilence() {
	why := fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", b.answerTimeout())
	for _, l := range b.checkSilence() {
		l.Link.Abandon(why)
	}
}

// checkSilence suspects the peers that have been silent for DownAfter, and returns the links to close.
func (b *Bus) checkSilence() (dead []*link) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watching = false
	downAfter := b.downAfter()
	for _, p := range b.peers {
		// The peer may have acknowledged a request, and died before its reply. Its silence alone does not show that,
		// because an idle link is silent too.
		if p.linked() && len(p.queue) == 0 && b.awaitsPromptReply(p) {
			b.send(p, record{kind: requestRecord, name: verbPing})
		}
		if !p.linked() || len(p.queue) == 0 {
			p.unackedFor = 0
			continue
		}
		b.watchSilence()
		p.unackedFor += downAfter / checksPerTimeout
		// The link may have been silent for a while before the records were sent, as when their client has first waited
		// for a failover. The peer then gets only a short time to acknowledge them.
		switch silence := p.links[0].Link.Silence(); {
		case min(silence, p.unackedFor) >= b.answerTimeout():
			dead = append(dead, p.links[0])
		case silence >= downAfter && p.unackedFor >= downAfter/4 && !p.suspected:
			b.suspect(p)
		}
	}
	return dead
}

// isSilent reports whether the peer may have stopped waiting for this node.
func (l *link) isSilent() bool { return l.Link.Silence() >= l.bus.downAfter() }

func (b *Bus) awaitsPromptReply(p *peer) bool {
	for _, q := range b.requests {
		if q.skipsSuspected && q.awaited[p.node] {
			return true
		}
	}
	return false
}

// suspect lets the clients continue that are waiting for a peer. The peer's next acknowledgement ends the suspicion.
func (b *Bus) suspect(p *peer) {
	p.suspected, p.unawaitedBytes = true, 0
	b.abandonedWaits++
	if slices.ContainsFunc(p.queue, func(r record) bool { return !isControl(r) }) {
		b.markOwed(p)
	}
	if p.subscription != 0 {
		b.checkForUnsent(p)
	}
	for _, q := range b.requests {
		if q.skipsSuspected && q.awaited[p.node] {
			b.stopAwaiting(q, p.node)
		}
	}
	b.wake()
}

// isAwaited reports whether clients wait for the peer's acknowledgements.
func (p *peer) isAwaited() bool { return !p.suspected || p.unawaitedBytes > maxUnawaited }

// checkForUnsent is called when a subscription is confirmed to its client before a suspected peer has learned of it. If
// that peer publishes in the meantime, it does not send the message here. So the peer is asked, right after it has read
// the subscription, whether it has published anything since this call. A peer that was paused has not.
func (b *Bus) checkForUnsent(p *peer) {
	if !p.mayPublish() || p.isExcluded() {
		return
	}
	confirmed := time.Now()
	q := b.newRequest()
	b.addRecipient(q, p, verbUnsent, "")
	b.whenAnswered(q, func() {
		if len(q.replies) == 0 {
			p.missedSubscription = true
			return
		}
		age, err := strconv.ParseInt(q.replies[0].Text, 10, 64)
		if server := b.server; server != nil && (err != nil || time.Duration(age) <= time.Since(confirmed)) {
			go server.Missed(p.host)
		}
	})
}

// unsentAge returns the reply to verbUnsent.
func (p *peer) unsentAge() string { return strconv.FormatInt(int64(time.Since(p.unsentAt)), 10) }
