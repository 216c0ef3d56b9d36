// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// Limits and timing of touches, the messages that report reads to peers.
const (
	touchDelay = 100 * time.Millisecond // how long touches are collected
	maxTouches = 1 << 16                // touches queued for sending; further ones are dropped
	// touchFrame is the payload size at which a frame is ended. One more key of maximum length
	// still fits within the frame limit.
	touchFrame   = 4 << 10
	maxTouchWait = 64 // touches are dropped if this many frames are already queued on a link
	// maxTouchAge limits the age of a read that a peer reports, in ms (about 35 years), so that the
	// age cannot cause an overflow.
	maxTouchAge = 1 << 40
)

// A touchQueue collects the reads on this node that have yet to be reported to peers.
type touchQueue struct {
	wake             chan struct{} // signals new touches
	in, out, dropped atomic.Int64

	mu       sync.Mutex // guards the fields below
	byRegion map[string][]touchRecord
	n        int
}

type touchRecord struct {
	key string
	at  int64 // time of the read (Unix ms)
}

// A Toucher is a region that records the reads reported by its peers.
type Toucher interface {
	Touched(now int64, key string, at int64) bool
}

// Touch queues a read to be reported to the peers that replicate the region. If the queue is full,
// the touch is dropped; a later read of the key produces another.
func (f *Fetcher) Touch(region, key string, at int64) {
	t := &f.touches
	t.mu.Lock()
	first := t.n == 0
	if t.n >= maxTouches {
		t.mu.Unlock()
		f.touches.dropped.Add(1)
		return
	}
	if t.byRegion == nil {
		t.byRegion = map[string][]touchRecord{}
	}
	t.byRegion[region] = append(t.byRegion[region], touchRecord{key, at})
	t.n++
	t.mu.Unlock()
	if first {
		sleep.Wake(t.wake)
	}
}

// publishTouches sends the collected touches until ctx ends.
func (f *Fetcher) publishTouches(ctx context.Context) error {
	for {
		select {
		case <-f.touches.wake:
		case <-ctx.Done():
			return nil
		}
		sleep.For(ctx, touchDelay)
		if ctx.Err() != nil {
			return nil
		}
		f.touches.mu.Lock()
		of := f.touches.byRegion
		f.touches.byRegion, f.touches.n = nil, 0
		f.touches.mu.Unlock()
		for region, list := range of {
			f.sendTouches(region, list)
		}
	}
}

func (f *Fetcher) sendTouches(region string, list []touchRecord) {
	var to []*mesh.Link
	for _, l := range f.memberList.Links() {
		if l.Receives() && l.Member().Mode(region).Replicated() && l.MayHoldReplica(f.mesh.ExistingRegion(region)) {
			to = append(to, l)
		}
	}
	now := f.c.Now().UnixMilli()
	for len(list) > 0 && len(to) > 0 {
		p := valuecodec.AppendText(nil, region)
		n := 0
		for n < len(list) && len(p) < touchFrame {
			p = binary.AppendUvarint(valuecodec.AppendText(p, list[n].key), uint64(max(now-list[n].at, 0)))
			n++
		}
		list = list[n:]
		frame := mesh.AppendFrame(nil, frameTouches, p)
		for _, l := range to {
			if l.Out.Offer(frame, maxTouchWait) {
				f.touches.out.Add(int64(n))
			} else {
				f.touches.dropped.Add(int64(n))
			}
		}
	}
}

// receiveTouches merges the touches of a peer.
func (f *Fetcher) receiveTouches(l *mesh.Link, s *mesh.Payload) error {
	name := s.TextUpTo(cache.MaxRegion)
	if err := s.Err(); err != nil {
		return err
	}
	r, wants := f.mesh.ExistingRegion(name).(Toucher) // a touch creates no region
	now := f.c.Now().UnixMilli()
	for s.Rest != "" {
		key, age := s.TextUpTo(cache.MaxKey), s.Uvarint64()
		if err := s.Err(); err != nil {
			return err
		}
		f.touches.in.Add(1)
		if wants && f.c.Receive && age < maxTouchAge {
			r.Touched(now, key, now-int64(age))
		}
	}
	return nil
}

func (t *touchQueue) export(st *cache.EndpointStatus) {
	st.Counters["touches_in"] = t.in.Load()
	st.Counters["touches_out"] = t.out.Load()
	st.Counters["touches_dropped"] = t.dropped.Load()
}
