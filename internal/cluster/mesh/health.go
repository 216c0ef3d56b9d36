// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"time"

	"lateral/cache"
)

// HealthVersion is the first protocol version with loaded and health frames. An older peer
// counts as loaded, and is never excluded, because it would not hold its clients back.
const HealthVersion = 8

// A healthReport is the payload of a health frame. It replaces the previous one.
type healthReport struct {
	// Excluded says why the sender's writes do not wait for the receiver; "" if they do.
	Excluded string `json:"excluded,omitempty"`
	// Overruled rejects the receiver's exclusion of the sender: the receiver is the sick one.
	Overruled bool `json:"overruled,omitempty"`
	// Others counts the sender's other peers that keep up. It is set while one excludes the other.
	Others int  `json:"others,omitempty"`
	Paused bool `json:"paused,omitempty"` // the sender's process stood still within repeatWindow
	// Deaf says that heartbeats of the receiver failed to arrive within repeatWindow. It is set
	// while one excludes the other.
	Deaf     bool `json:"deaf,omitempty"`
	Stopping bool `json:"stopping,omitempty"`
	// A larger Ask requests Confirmed with that number, once the receiver of that has the changes
	// that were logged before.
	Ask       uint64 `json:"ask,omitempty"`
	Confirmed uint64 `json:"confirmed,omitempty"`
	// A larger Ping requests Pong with that number at once.
	Ping uint64 `json:"ping,omitempty"`
	Pong uint64 `json:"pong,omitempty"`
	// Copied grows while the sender receives elements. It is sent to a peer that stops.
	Copied uint64 `json:"copied,omitempty"`
	Memory Memory `json:"memory,omitzero"`
}

// A loadedRegion is an entry of a loaded frame.
type loadedRegion struct {
	Name  string `json:"name"`
	Empty bool   `json:"empty,omitempty"`
}

// peerHealth is what decides whether writes wait for a peer. It outlasts links, and is guarded
// by peer.mu.
type peerHealth struct {
	in, out  healthReport
	reported time.Time // when in arrived
	unsent   bool      // out was changed outside of a review
	// loaded has the regions of which the peer has a full copy, each with the first of our rounds
	// that began after that.
	loaded       map[string]uint64
	exclusion    exclusion
	verdict      exclusionVerdict // on in.Excluded
	refused      bool             // its refusal has been logged; see reconcileRefusalLocked
	pending      uint64           // the end of our log when the peer last had caught up
	pendingAt    time.Time
	confirmation confirmationWait
	evidence     linkEvidence
	asked        uint64    // the last Ask of the peer
	askedAt      uint64    // the last change of our log when it arrived
	frames       uint64    // link.framesIn at the last review
	heard        time.Time // when that last changed
	deaf         time.Time // when a heartbeat was last overdue
	failed       int       // links in a row that broke before they had proven to work
}

// appendHealth appends the regions that are newly loaded and the report. The regions come first,
// so that the peer waits for this node before it confirms an Ask.
func (w *Writer) appendHealth(buf []byte) []byte {
	l := w.l
	if l.peerHello.Version < HealthVersion {
		return buf
	}
	l.peer.mu.Lock()
	r := l.peer.health.out
	l.peer.mu.Unlock()
	return appendJSON(w.appendLoaded(buf), frameHealth, r)
}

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

// handleLoaded records the regions of which the peer has a full copy.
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

// learnLoaded adds to the peer's loaded regions. repeated says that the link has brought such a list before. They are
// late if a round that has begun may have met an incomplete copy.
func (p *Member) learnLoaded(list []loadedRegion, repeated bool) (late bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	late = repeated || p.rounds.done > 0 // a link that resumes begins no round by itself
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
	if !p.replicatesLocked(region) || !p.lastHello.Receive {
		return false
	}
	return p.lastHello.Version < HealthVersion || p.health.loaded[region] != 0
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
		l.m.memberList.WakeSyncs() // a fill prefers a peer that has not stood still
	}
	return nil
}

// noteSilenceLocked records at each review whether anything has arrived from the peer.
func (p *Member) noteSilenceLocked(now time.Time, watched bool) {
	h, l := &p.health, p.active
	if l == nil {
		return
	}
	frames := l.framesIn.Load()
	if frames != h.frames || h.heard.Before(l.since) || !watched {
		h.frames, h.heard = frames, now
	}
	if now.Sub(h.heard) > p.m.c.Heartbeat+maxPause {
		h.deaf = now
	}
}

// overdueLocked reports at each review whether a change has waited too long for the peer.
func (p *Member) overdueLocked(now time.Time, logged uint64) bool {
	h := &p.health
	if p.caughtUpLocked(h.pending) {
		h.pending, h.pendingAt = logged, now
	}
	return now.Sub(h.pendingAt) > maxPause
}

// caughtUpLocked reports whether the peer has the changes up to a number that writers can wait
// for, and whatever a gap has kept from it.
func (p *Member) caughtUpLocked(change uint64) bool {
	l := p.active
	if l == nil || p.m.c.Receive && p.healed < p.lost.to {
		return false
	}
	return p.acked.Load() >= change || l.hasAhead(change)
}

// flapsAfter is the number of broken links in a row from which on the next must prove itself.
const flapsAfter = 2

// isProven reports whether a link has carried a whole round of syncs, or has lasted longer than
// one whose large packets are dropped.
func (l *Link) isProven() bool { return l.proven.Load() || time.Since(l.since) > 2*l.m.c.LinkTimeout }

// broke reports whether a link has ended without a goodbye of either side.
func (l *Link) broke() bool {
	return !l.Out.hasGoaway() && !errors.As(l.endReason(), &errGoodbye{})
}

// noteEndLocked counts a link that has ended.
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
