// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/binary"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// A keyLock is a hold requested by this node. It keeps a key out of every member's memory while its
// data source changes. Without it, one node could load the new value while another still serves the
// old one.
type keyLock struct {
	region, key string
	held        map[cache.NodeID]bool // members that have confirmed it
}

// maxHolds limits how many keys one node may hold at a time, which bounds the state that a peer can
// create here.
const maxHolds = 4096

// A Holder is a region that supports holds on its keys; see region.Region.Hold.
type Holder interface {
	Hold(now int64, key string)
	Release(now int64, key string)
}

// Hold keeps the other members from caching a key until release is called. It returns once each
// member has confirmed the hold or its lease has expired. If it returns an error, the key is not
// held. The error wraps cache.ErrUnsettled, or is cache.ErrClosed during shutdown.
func (s *Leases) Hold(ctx context.Context, region, key string) (release func(), err error) {
	s.mu.Lock()
	if s.refusingHolds {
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
		s.ackers.Wake()
		s.sendHolds()
	}
	s.sendHolds()
	// waitForMembers calls the callback with s.mu held.
	err = s.waitForMembers(ctx, granted, func(id cache.NodeID, _ *mesh.Member) bool { return h.held[id] })
	if err != nil {
		release()
		return nil, fmt.Errorf("%w: nothing was changed, since %w", cache.ErrUnsettled, err)
	}
	return release, nil
}

// endHolds refuses new holds and waits until all are released, or ctx ends.
func (s *Leases) endHolds(ctx context.Context) {
	s.mu.Lock()
	s.refusingHolds = true
	s.mu.Unlock()
	s.ackers.Subscribe()
	defer s.ackers.Unsubscribe()
	for {
		news := s.ackers.Next()
		if !s.Holding() {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
			return
		}
	}
}

// sendHolds wakes the write loop of every link to send new holds and releases.
func (s *Leases) sendHolds() {
	for _, l := range s.memberList.Links() {
		s.linkOf(l).holdDue.Store(true)
		l.Out.Wake()
	}
}

// appendHolds appends the holds and releases that the peer has not been sent yet.
func (l *leaseLink) appendHolds(buf []byte) []byte {
	if !l.Link.Receives() {
		return buf
	}
	s := l.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, h := range s.holds {
		if !l.sentHolds[n] {
			p := binary.BigEndian.AppendUint64(nil, n)
			buf = mesh.AppendFrame(buf, frameHold, valuecodec.AppendText(valuecodec.AppendText(p, h.region), h.key))
			l.sentHolds[n] = true
		}
	}
	for n := range l.sentHolds {
		if s.holds[n] == nil {
			buf = binary.BigEndian.AppendUint64(mesh.AppendHeader(buf, frameRelease, 8), n)
			delete(l.sentHolds, n)
		}
	}
	return buf
}

func (l *leaseLink) receiveHold(s *mesh.Payload) error {
	n, region, key := s.Uint64(), s.TextUpTo(cache.MaxRegion), s.TextUpTo(cache.MaxKey)
	if err := s.Err(); err != nil {
		return err
	}
	if _, twice := l.held[n]; twice || len(l.held) >= maxHolds {
		return mesh.ProtocolErrorf("hold %d, of %d", n, len(l.held))
	}
	release := func() {}
	if r, ok := l.leases.c.Region(region); ok && l.leases.c.Receive {
		if h, ok := r.(Holder); ok {
			h.Hold(l.leases.c.Now().UnixMilli(), key)
			release = func() { h.Release(l.leases.c.Now().UnixMilli(), key) }
		}
	}
	l.held[n] = release
	l.Link.Out.Queue(binary.BigEndian.AppendUint64(mesh.AppendHeader(nil, frameHeld, 8), n))
	return nil
}

func (l *leaseLink) receiveHeld(s *mesh.Payload) error {
	n := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	l.leases.mu.Lock()
	if h := l.leases.holds[n]; h != nil {
		h.held[l.Link.Member().ID()] = true
	}
	l.leases.mu.Unlock()
	l.leases.ackers.Wake()
	return nil
}

func (l *leaseLink) receiveRelease(s *mesh.Payload) error {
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

// releaseAll releases all holds that the peer requested over this link. It is called once the link
// has been detached, which voids the lease from that peer. The lease must end first: the peer may
// still be updating the held keys, so this node must not serve them from memory.
func (l *leaseLink) releaseAll() {
	for n, release := range l.held {
		release()
		delete(l.held, n)
	}
}

// Holding reports whether this node has an active hold on any key.
func (s *Leases) Holding() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.holds) > 0
}
