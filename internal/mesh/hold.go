// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"fmt"

	"lateral/cache"
	"lateral/internal/valuecodec"
)

// A keyLock keeps a key out of the memory of every member while its source changes. Without it
// one node could load the new value while another still serves the old one.
type keyLock struct {
	region, key string
	held        map[cache.NodeID]bool // members that have confirmed it
}

// maxHolds bounds how many keys one node may lock at a time.
const maxHolds = 4096

// A Holder is a Region whose keys can be locked; see region.Region.
type Holder interface {
	Hold(now int64, key string)
	Release(now int64, key string)
}

// Hold returns when no other member has the key in memory, or will have it until release is
// called: each has confirmed that, or its lease has expired. On an error, which wraps
// cache.ErrUnsettled, the key is not locked.
func (m *Mesh) Hold(ctx context.Context, region, key string) (release func(), err error) {
	s := &m.leases
	s.mu.Lock()
	if s.ending {
		s.mu.Unlock()
		return nil, cache.ErrClosed
	}
	if len(s.holds) >= maxHolds {
		s.mu.Unlock()
		return nil, fmt.Errorf("%w: %d keys are being updated already", cache.ErrUnsettled, maxHolds)
	}
	s.lastHold++
	n, h := s.lastHold, &keyLock{region: region, key: key, held: map[cache.NodeID]bool{}}
	s.holds[n] = h
	granted := s.grantedLocked()
	s.mu.Unlock()
	release = func() {
		s.mu.Lock()
		delete(s.holds, n)
		s.mu.Unlock()
		m.ackers.wake()
		m.tellHolds()
	}
	m.tellHolds()
	// settle calls this with mu held.
	if err = m.settle(ctx, granted, func(id cache.NodeID, _ *Member) bool { return h.held[id] }); err != nil {
		release()
		return nil, fmt.Errorf("%w: nothing was changed, since %w", cache.ErrUnsettled, err)
	}
	return release, nil
}

// endHolds refuses new key locks and waits until all are released, or ctx ends.
func (m *Mesh) endHolds(ctx context.Context) {
	m.leases.mu.Lock()
	m.leases.ending = true
	m.leases.mu.Unlock()
	m.ackers.waiting.Add(1)
	defer m.ackers.waiting.Add(-1)
	for {
		news := m.ackers.wait()
		if !m.holding() {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
			return
		}
	}
}

func (m *Mesh) tellHolds() {
	for _, p := range m.roster.Linked() {
		if l := p.Link(); l != nil {
			l.holdDue.Store(true)
			l.Wake()
		}
	}
}

// holds appends the locks and releases that the peer has not been sent yet.
func (l *Link) holds(buf []byte) []byte {
	if l.peerHello.Version < leaseVersion || !l.peerHello.Receive {
		return buf
	}
	s := &l.m.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, h := range s.holds {
		if !l.toldHolds[n] {
			p := binary.BigEndian.AppendUint64(nil, n)
			buf = AppendFrame(buf, frameHold, valuecodec.AppendText(valuecodec.AppendText(p, h.region), h.key))
			l.toldHolds[n] = true
		}
	}
	for n := range l.toldHolds {
		if s.holds[n] == nil {
			buf = binary.BigEndian.AppendUint64(AppendHeader(buf, frameRelease, 8), n)
			delete(l.toldHolds, n)
		}
	}
	return buf
}

func (l *Link) takeHold(s *Payload) error {
	n, region, key := s.Uint64(), s.TextUpTo(cache.MaxRegion), s.TextUpTo(cache.MaxKey)
	if err := s.Err(); err != nil {
		return err
	}
	if _, twice := l.held[n]; twice || len(l.held) >= maxHolds {
		return ProtocolErrorf("hold %d, of %d", n, len(l.held))
	}
	release := func() {}
	if r, ok := l.m.c.Region(region); ok && l.m.c.Receive {
		if h, ok := r.(Holder); ok {
			h.Hold(l.m.c.Now().UnixMilli(), key)
			release = func() { h.Release(l.m.c.Now().UnixMilli(), key) }
		}
	}
	l.held[n] = release
	l.Queue(binary.BigEndian.AppendUint64(AppendHeader(nil, frameHeld, 8), n))
	return nil
}

func (l *Link) takeHeld(s *Payload) error {
	n := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	m := &l.m.leases
	m.mu.Lock()
	if h := m.holds[n]; h != nil {
		h.held[l.peer.id] = true
	}
	m.mu.Unlock()
	l.m.ackers.wake()
	return nil
}

func (l *Link) takeRelease(s *Payload) error {
	n := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	if release := l.held[n]; release != nil {
		release()
		delete(l.held, n)
	}
	return nil
}

// releaseAll is called when the link is no longer the peer's and the peer's lease no longer
// counts: the locked keys may be changing.
func (l *Link) releaseAll() {
	for n, release := range l.held {
		release()
		delete(l.held, n)
	}
}
