// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"lateral/cache"
	"lateral/internal/base/coherence"
)

// adopt makes a link whose hellos are exchanged the only link to its peer, or returns
// errDuplicate. Both sides decide by the same rule (prefer), so that of two links dialled at
// once the same one survives on both.
func (m *Mesh) adopt(l *Link) error {
	p := m.memberList.ensure(cache.NodeID(l.peerHello.ID))
	// A link that loses does not wait for its turn: the adoption under way may wait for the peer, and the peer for this link.
	refused := m.isDuplicate(l, p.Link())
	if refused {
		return errDuplicate
	}
	p.adopting <- struct{}{}
	defer func() { <-p.adopting }()
	old := p.Link()
	refused = m.isDuplicate(l, old)
	if refused {
		return errDuplicate
	}
	if old != nil {
		m.counters.duplicates.Add(1)
		old.goaway(goaway{Reason: errDuplicate.Error(), Duplicate: true})
		<-old.done // its last change is applied before the new link's resume is sent
	}
	if err := m.addToFrontier(l); err != nil {
		return err
	}
	for _, r := range l.peerHello.Regions {
		if m.c.Offered != nil && m.c.Offered(r.Name) {
			l.sharesDue.Store(true)
		}
	}
	meeting := p.meeting(old)
	forgot := m.endSilence(p, &l.peerHello)
	if m.c.Linking != nil {
		m.c.Linking(forgot, meeting)
	}
	if meeting == First {
		m.On.FirstMeeting.emit(l)
	}
	if meeting == AfterGap {
		p.excludeIfBehind()
	}
	m.mu.Lock()
	defer m.mu.Unlock() // so that farewell sees every link adopted before closing was set
	if m.closing || m.switchingID || l.ownHello.ID != id(m.ID()) {
		return cache.ErrClosed
	}
	m.memberList.keep(p)
	l.peer, l.replaces = p, meeting == Instead
	for _, create := range m.linkStates {
		l.states = append(l.states, create(l))
	}
	m.On.Adopted.emit(l)
	p.setLink(l)
	l.sharesDue.Store(true) // a region may have been created, or put in force, since the hello
	return nil
}

// isDuplicate reports whether a new link loses to the present one, which may be nil, and counts that.
func (m *Mesh) isDuplicate(l, old *Link) bool {
	loses := old != nil && !old.ended() && !mayReplace(l, old)
	if loses {
		m.counters.duplicates.Add(1)
	}
	return loses
}

// A Meeting says how a new link relates to earlier links with the same peer.
type Meeting uint8

const (
	First    Meeting = iota // there was no earlier link
	Instead                 // it replaces a link that was still up
	AfterGap                // there was an earlier link, but none for a while
)

// meeting returns the Meeting of a new link; old is the link that it replaces, or nil.
func (p *Member) meeting(old *Link) Meeting {
	switch {
	case old != nil:
		return Instead
	case p.wasLinked():
		return AfterGap
	}
	return First
}

// mayReplace is prefer, except that a listener refuses a dial that only finds out which member answers. What is
// under way on the old link would be lost. The dialler need not decide that too, as it gets no hello then.
func mayReplace(l, old *Link) bool {
	if !l.outbound && l.dialNumber() == 0 {
		return false
	}
	return isPreferredLink(l, old)
}

// isPreferredLink reports whether a new link replaces the old one. The link dialled by the smaller id
// is kept; of two dialled by the same side, the later one.
func isPreferredLink(l, old *Link) bool {
	if l.dialledBySmallerID() != old.dialledBySmallerID() {
		return l.dialledBySmallerID()
	}
	return l.dialNumber() > old.dialNumber()
}

// setLink makes l (or nil) the peer's link and wakes the goroutines that wait for a change of it.
func (p *Member) setLink(l *Link) {
	p.mu.Lock()
	p.m.legacyLinks.Add(l.legacyCount() - p.active.legacyCount())
	p.active = l
	if l != nil {
		p.lastHello, p.left, p.dialAddr = l.peerHello, false, l.dialable()
		p.shares = map[string]coherence.Mode{}
		p.learnSharesLocked(l.peerHello.Regions)
		if l.peerHello.Version < extensionVersion {
			p.m.outdated.begun.Add(1)
		}
	}
	p.notifyLocked()
	p.mu.Unlock()
	p.m.ackNotifier.Wake()
}
