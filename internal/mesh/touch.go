// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/valuecodec"
)

// Limits and timing of touches.
const (
	touchDelay   = 100 * time.Millisecond // how long touches are collected
	maxTouches   = 1 << 16                // touches queued for sending; further ones are dropped
	touchFrame   = 4 << 10                // size at which a frame is sent: the longest key still fits maxGet
	maxTouchWait = 64                     // frames queued on a link up to which touches are added
	maxTouchAge  = 1 << 40                // ms, 35 years: prevents an overflow by a peer's number
)

// touches are reads on this node to report to peers.
type touches struct {
	poke chan struct{} // signals new touches

	mu sync.Mutex // guards what follows
	of map[string][]touched
	n  int
}

type touched struct {
	key string
	at  int64 // ms
}

// A Toucher is a Region that uses the touches of its peers.
type Toucher interface {
	Touched(now int64, key string, at int64) bool
}

// Touch reports a read to the peers that replicate the region. If the queue is full it is
// dropped: the next eighth of the idle time brings another.
func (m *Mesh) Touch(region, key string, at int64) {
	t := &m.touches
	t.mu.Lock()
	first := t.n == 0
	if t.n >= maxTouches {
		t.mu.Unlock()
		m.counters.touchesDropped.Add(1)
		return
	}
	if t.of == nil {
		t.of = map[string][]touched{}
	}
	t.of[region] = append(t.of[region], touched{key, at})
	t.n++
	t.mu.Unlock()
	if first {
		select {
		case t.poke <- struct{}{}:
		default:
		}
	}
}

// publishTouches sends the collected touches until ctx ends.
func (m *Mesh) publishTouches(ctx context.Context) error {
	wait := time.NewTimer(touchDelay)
	wait.Stop()
	defer wait.Stop()
	for {
		select {
		case <-m.touches.poke:
			wait.Reset(touchDelay)
		case <-wait.C:
			m.touches.mu.Lock()
			of := m.touches.of
			m.touches.of, m.touches.n = nil, 0
			m.touches.mu.Unlock()
			for region, list := range of {
				m.sendTouches(region, list)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *Mesh) sendTouches(region string, list []touched) {
	var to []*Link
	for _, p := range m.roster.Linked() {
		p.mu.Lock()
		if l := p.active; l != nil && l.peerHello.Receive && p.shares[region].Replicated() {
			to = append(to, l)
		}
		p.mu.Unlock()
	}
	now := m.c.Now().UnixMilli()
	for len(list) > 0 && len(to) > 0 {
		p := valuecodec.AppendText(nil, region)
		n := 0
		for n < len(list) && len(p) < touchFrame {
			p = binary.AppendUvarint(valuecodec.AppendText(p, list[n].key), uint64(max(now-list[n].at, 0)))
			n++
		}
		list = list[n:]
		f := AppendFrame(nil, frameTouches, p)
		for _, l := range to {
			if l.offer(f) {
				m.counters.touchesOut.Add(int64(n))
			} else {
				m.counters.touchesDropped.Add(int64(n))
			}
		}
	}
}

// offer queues a frame that may be lost, unless many are queued already.
func (l *Link) offer(f []byte) bool {
	l.mu.Lock()
	few := len(l.queue.frames) < maxTouchWait && l.queue.push(f)
	l.mu.Unlock()
	if few {
		l.Wake()
	}
	return few
}

// takeTouches merges the touches of a peer.
func (l *Link) takeTouches(s *Payload) error {
	name := s.TextUpTo(cache.MaxRegion)
	if err := s.Err(); err != nil {
		return err
	}
	r, wants := l.m.Held(name).(Toucher) // a touch creates no region
	now := l.m.c.Now().UnixMilli()
	for s.Rest != "" {
		key, age := s.TextUpTo(cache.MaxKey), s.Uvarint64()
		if err := s.Err(); err != nil {
			return err
		}
		l.m.counters.touchesIn.Add(1)
		if wants && l.m.c.Receive && age < maxTouchAge {
			r.Touched(now, key, now-int64(age))
		}
	}
	return nil
}
