// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"time"

	"lateral/internal/base/cache"
)

// A healthReport is the payload of a health frame. Each report replaces the previous one.
type healthReport struct {
	// Excluded says why the sender's writes do not wait for the receiver; "" if they do.
	Excluded string `json:"excluded,omitempty"`
	// Overruled is set if the receiver has excluded the sender, but the sender has found that the
	// receiver is the unhealthy node. The receiver must then block its own clients.
	Overruled bool `json:"overruled,omitempty"`
	// Others is the number of the sender's other peers that keep up. It is set only while either
	// side excludes the other.
	Others int  `json:"others,omitempty"`
	Paused bool `json:"paused,omitempty"` // the sender's process was paused within the last repeatWindow
	// Deaf reports that the sender missed heartbeats from the receiver within the last
	// repeatWindow. It is set only while either side excludes the other.
	Deaf     bool `json:"deaf,omitempty"`
	Stopping bool `json:"stopping,omitempty"`
	// The sender increases Ask to request a confirmation. The peer returns the same number in
	// Confirmed once the sender has acknowledged every change that the peer had logged when the Ask
	// arrived.
	Ask       uint64 `json:"ask,omitempty"`
	Confirmed uint64 `json:"confirmed,omitempty"`
	// The sender increases Ping to request an immediate reply, with the same number in Pong.
	Ping uint64 `json:"ping,omitempty"`
	Pong uint64 `json:"pong,omitempty"`
	// Copied grows while the sender receives elements. It is sent to a peer that is shutting down,
	// to show the progress of its handover.
	Copied uint64 `json:"copied,omitempty"`
	Memory Memory `json:"memory,omitzero"`
}

// A loadedRegion is an entry of a loaded frame.
type loadedRegion struct {
	Name  string `json:"name"`
	Empty bool   `json:"empty,omitempty"`
}

// peerHealth holds the state that decides whether writes wait for a peer. It survives reconnects,
// and is guarded by Member.mu.
type peerHealth struct {
	// in is the last report received from the peer, and out is the current report for the peer.
	in, out  healthReport
	reported time.Time // when in arrived
	unsent   bool      // out was changed outside a reconcile pass, and has yet to be sent
	// loaded has an entry for each region of which the peer has a full copy. The value is the
	// number of this node's first sync round that can see that full copy.
	loaded    map[string]uint64
	exclusion exclusion
	verdict   exclusionVerdict // this node's response to in.Excluded
	// the end of our log at pendingAt; the next position that the peer must acknowledge
	pending      uint64
	pendingAt    time.Time
	confirmation confirmationWait
	evidence     linkEvidence
	// the number of the peer's latest confirmation request (healthReport.Ask)
	asked   uint64
	askedAt uint64    // the end of our log when that request arrived
	frames  uint64    // Link.framesIn at the last reconcile pass
	heard   time.Time // when a new frame from the peer was last noticed
	deaf    time.Time // when a heartbeat was last overdue
	// failed counts the consecutive links that broke without having proven to work; see
	// Link.isProven.
	failed int
}

// appendHealth appends a loaded frame for newly loaded regions, followed by the health frame. The
// order matters: the health frame may ask the peer to confirm that its writes wait for this node,
// and they wait only for regions announced as loaded.
func (w *Writer) appendHealth(buf []byte) []byte {
	l := w.l
	l.peer.mu.Lock()
	r := l.peer.health.out
	l.peer.mu.Unlock()
	return appendJSON(w.appendLoaded(buf), frameHealth, r)
}

// appendLoaded announces the regions of which this node has a full copy, unless the peer has
// already been told. The first call on a link sends a frame even if there are no such regions.
func (w *Writer) appendLoaded(buf []byte) []byte {
	l := w.l
	first := w.loaded == nil
	if first {
		w.loaded = map[string]bool{}
	}
	list, room := []loadedRegion{}, maxHello/2
	for _, r := range l.m.supervisor.filledRegions() {
		if w.loaded[r.Name()] {
			continue
		}
		if room < maxInfoSize(r) {
			buf = appendJSON(buf, frameLoaded, list)
			list, room = list[:0], maxHello/2
		}
		room -= maxInfoSize(r)
		w.loaded[r.Name()] = true
		list = append(list, loadedRegion{Name: r.Name(), Empty: r.Empty()})
	}
	if len(list) == 0 && !first {
		return buf
	}
	return appendJSON(buf, frameLoaded, list)
}

// handleLoaded records the regions of which the peer has a full copy, and requests a sync round if
// this node still needs their data.
func (l *Link) handleLoaded(s *Payload) error {
	var list []loadedRegion
	if err := s.JSON(&list); err != nil {
		return err
	}
	late := l.peer.learnLoaded(list, l.heardLoaded)
	compare := false
	for _, r := range list {
		if r.Empty || (l.m.supervisor.IsOrdered(r.Name) && !l.peer.Replicates(r.Name)) {
			continue
		}
		compare = l.m.repairs.NoteDonor(r.Name, l.peer) || compare
	}
	if compare && late {
		l.RequestRound()
	}
	l.heardLoaded = true
	l.m.supervisor.wake()
	return nil
}

// learnLoaded records that the peer has a full copy of the listed regions. repeated is true if this
// link has delivered a loaded frame before. The result is true if a sync round may already have run
// while the peer's copy was incomplete, so that another round is needed.
func (p *Member) learnLoaded(list []loadedRegion, repeated bool) (late bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// If a round has ever completed, a new link starts no further round by default.
	late = repeated || p.rounds.done > 0
	h := &p.health
	if h.loaded == nil {
		h.loaded = map[string]uint64{}
	}
	for _, r := range list {
		if h.loaded[r.Name] != 0 || len(h.loaded) >= MaxNames || len(r.Name) > cache.MaxRegion {
			continue
		}
		h.loaded[r.Name] = p.rounds.done + 1
		if late && !r.Empty {
			h.loaded[r.Name] = p.rounds.begun + 1
		}
	}
	return late
}

// hasCopyLocked reports whether the peer has a full copy of a region.
func (p *Member) hasCopyLocked(region string) bool {
	return p.replicatesLocked(region) && p.lastHello.Receive && p.health.loaded[region] != 0
}

func (l *Link) handleHealth(s *Payload) error {
	var r healthReport
	if err := s.JSON(&r); err != nil {
		return err
	}
	r.Excluded = Clean(r.Excluded, maxCause)
	logged := l.m.Logged()
	p := l.peer
	p.mu.Lock()
	donorChanged := p.health.in.Paused != r.Paused
	memoryChanged := p.health.in.Memory != r.Memory
	p.health.in, p.health.reported = r, time.Now()
	if r.Ask > p.health.asked {
		p.health.asked, p.health.askedAt = r.Ask, logged
	}
	p.mu.Unlock()
	l.m.supervisor.wake()
	if memoryChanged && l.m.c.MemoryChanged != nil {
		l.m.c.MemoryChanged()
	}
	if donorChanged {
		l.m.memberList.WakeSyncs() // a loading region prefers to sync from a peer that was not paused
	}
	return nil
}

// noteSilenceLocked records whether a heartbeat from the peer is overdue. The supervisor calls it
// periodically. running is false if this process was just paused, in which case the silence is not
// held against the peer.
func (p *Member) noteSilenceLocked(now time.Time, running bool) {
	h, l := &p.health, p.active
	if l == nil {
		return
	}
	frames := l.framesIn.Load()
	if frames != h.frames || h.heard.Before(l.since) || !running {
		h.frames, h.heard = frames, now
	}
	if now.Sub(h.heard) > p.m.c.Heartbeat+maxPause {
		h.deaf = now
	}
}

// overdueLocked reports whether the peer has left a change unacknowledged for longer than maxPause.
// It runs in each reconcile pass.
func (p *Member) overdueLocked(now time.Time, logged uint64) bool {
	h := &p.health
	if p.caughtUpLocked(h.pending) {
		h.pending, h.pendingAt = logged, now
	}
	return now.Sub(h.pendingAt) > maxPause
}

// caughtUpLocked reports whether the peer is linked and has acknowledged the log up to the given
// change, either in order or through priority frames. If changes were skipped for the peer, a sync
// round must also have delivered them.
func (p *Member) caughtUpLocked(change uint64) bool {
	l := p.active
	if l == nil || p.m.c.Receive && p.healed < p.lost.to {
		return false
	}
	return p.acked.Load() >= change || l.hasAhead(change)
}

// flapsAfter is the number of consecutive broken links after which a peer counts as flapping, until
// a link has proven to work.
const flapsAfter = 2

// isProven reports whether the link has shown that it works. It has either completed a sync round,
// or lasted longer than a link that drops large packets would.
func (l *Link) isProven() bool { return l.proven.Load() || time.Since(l.since) > 2*l.m.c.LinkTimeout }

// broke reports whether the link closed without a goaway from either side.
func (l *Link) broke() bool {
	return !l.Out.hasGoaway() && !errors.As(l.endReason(), &errGoodbye{})
}

// noteEndLocked updates the count of consecutive broken links after l has closed.
func (p *Member) noteEndLocked(l *Link, broke bool) {
	if l.isProven() {
		p.health.failed = 0
	}
	if broke {
		p.health.failed++
		p.health.evidence.broken = time.Now()
	}
}

// flappingLocked reports whether the peer's links keep breaking.
func (p *Member) flappingLocked() bool { return p.active != nil && p.flapsLocked(p.active) }

func (p *Member) flapsLocked(l *Link) bool { return p.health.failed >= flapsAfter && !l.isProven() }
