// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/mutant"
	"lateral/internal/order"
	"lateral/internal/valuecodec"
)

// A stream is what this node holds of a peer's log apart from its regions. It outlasts links.
//
// Changes of ordered regions between two marks are staged, and applied together. They count as
// received, so an acknowledgement covers them; a writer waits for one that covers the end mark.
type stream struct {
	kept    atomic.Uint64 // the first change of tail; 0 if that is empty
	holding atomic.Bool   // early is not empty

	mu      sync.Mutex // held while changes are applied, so it comes before the order's gate; guards what follows
	open    bool       // a group has begun
	staged  []staged
	newest  uint64 // the time of the newest version that has been applied
	early   []staged
	callers map[string]uint64 // from notes, by the key of a change that has not arrived yet

	names     []string // of the log's regions
	keeps     bool     // the peer has asked for a tail
	tail      []piece  // what another member may lack; contiguous, up to the last change received
	tailBytes int
}

// A staged change waits to be applied.
type staged struct {
	region Region
	change cache.Change
	caller uint64
	link   *Link     // that has brought an early element
	at     time.Time // likewise
}

// A piece is the records of one frame.
type piece struct {
	first, last uint64
	records     string
}

// maxTail bounds a tail. Members that are further apart compare their regions instead.
const maxTail = 16 << 20

// A gapRecord is what this node has skipped of a peer's log.
type gapRecord struct {
	count uint64
	after uint64 // the last change before the first gap that is not repaired
	to    uint64 // the first change after the last gap
	round uint64 // of ours that repairs it
}

// isIntactLocked reports whether a comparison has brought all that was skipped.
func (p *Member) isIntactLocked() bool {
	return p.gap.count == 0 || p.rounds.done >= p.gap.round || p.rounds.through >= p.gap.to
}

// noteGap is called before the changes up to next count as received.
func (l *Link) noteGap(next uint64) {
	p := l.peer
	l.m.follow(p)
	p.stream.mu.Lock()
	defer p.stream.mu.Unlock()
	p.mu.Lock()
	if p.isIntactLocked() {
		p.gap.after = p.received.Load()
	}
	p.gap.count++
	p.gap.to, p.gap.round = next, p.rounds.begun+1
	p.mu.Unlock()
	s := &p.stream
	s.open, s.staged = false, nil
	s.newest = max(s.newest, cache.StampAt(l.m.c.Now().UnixMilli(), 0).Time)
	s.trim(order.KeepNothing)
}

// appendMark appends a mark to the log: a removal without a version, which no node applies.
func (m *Mesh) appendMark(mark string) {
	c := cache.Change{Op: cache.Remove, Region: m.orderedRegions()[0], More: true}
	c.Element.Value.Bytes = mark
	if mark == order.BeginMark {
		m.c.Log.Group(true)
	}
	m.Append(&c)
	if order.IsEndMark(mark) {
		m.c.Log.Group(false)
	}
}

// applyLogged applies or stages a change of the peer's log. The caller holds the lock of the stream.
func (l *Link) applyLogged(now int64, r Region, c *cache.Change) error {
	s := &l.peer.stream
	switch {
	case changelog.IsMark(c):
		return l.takeMark(now, c.Element.Value.Bytes)
	case l.m.order == nil || !isOrderedRegion(r):
		return l.applyInOrder(0, now, r, c)
	case s.open:
		s.staged = append(s.staged, staged{region: r, change: *c, caller: s.takeCaller(c)})
		return nil
	}
	if !isEviction(c) { // a region postpones that by itself, and the link of a primary must not wait for a script
		gate := l.m.order.Gate()
		gate.RLock() // a transaction that only reads runs here, and must see no change
		defer gate.RUnlock()
	}
	s.newest = max(s.newest, timeOf(&c.Element))
	return l.applyInOrder(s.takeCaller(c), now, r, c)
}

// isEviction reports whether a change of an ordered region is the notice of an eviction.
func isEviction(c *cache.Change) bool { return c.Op == cache.Remove && c.Hash != 0 }

// applyInOrder applies a change in its place in the peer's log. The caller holds the lock of the stream.
func (l *Link) applyInOrder(caller uint64, now int64, r Region, c *cache.Change) error {
	err := l.applyFor(caller, now, r, c, cache.FromLateral)
	if err == nil {
		l.peer.noteWritten(timeOf(&c.Element))
	}
	return err
}

func (p *Member) noteWritten(time uint64) { p.written.Store(max(p.written.Load(), time)) }

// maxCallers bounds the notes of writes that have changed nothing.
const maxCallers = 256

func (s *stream) noteCaller(key string, caller uint64) {
	if s.callers == nil || len(s.callers) >= maxCallers {
		s.callers = map[string]uint64{}
	}
	if caller != 0 {
		s.callers[strings.Clone(key)] = caller
	}
}

func (s *stream) takeCaller(c *cache.Change) uint64 {
	if len(s.callers) == 0 {
		return 0
	}
	caller := s.callers[c.Element.Key]
	delete(s.callers, c.Element.Key)
	return caller
}

func (l *Link) takeMark(now int64, mark string) error {
	s := &l.peer.stream
	if l.m.order == nil {
		return nil
	}
	if mark == order.BeginMark {
		s.open = true
		return nil
	}
	if key, caller, isNote := l.m.order.ReadNote(mark); isNote {
		s.noteCaller(key, caller)
		return nil
	}
	err := l.m.order.Apply(mark, func() error {
		for i := range s.staged {
			c := &s.staged[i]
			s.newest = max(s.newest, timeOf(&c.change.Element))
			if err := l.applyInOrder(c.caller, now, c.region, &c.change); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil { // the mark comes again by the next link
		return err
	}
	clear(s.staged)
	s.open, s.staged = false, s.staged[:0]
	if cap(s.staged) > manyChanges {
		s.staged = nil
	}
	return nil
}

// timeOf returns when an element was last written, or got its lifetime.
func timeOf(e *cache.Element) uint64 {
	if e.Attr == nil {
		return e.Stamp.Time
	}
	return max(e.Stamp.Time, e.Attr.LifeFrom)
}

// holdsBack keeps an element of a comparison that is ahead of the primary's log, and reports whether it
// has. Clients would otherwise see a part of a group.
func (l *Link) holdsBack(r Region, c *cache.Change) bool {
	leader := l.m.order.Leader(c.Element.Stamp.Node)
	if leader == nil || mutant.Off(mutant.SyncDoesNotPassTheLog) {
		return false
	}
	p := leader.(orderPeer).Member
	s := &p.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	p.mu.Lock()
	intact := p.isIntactLocked()
	p.mu.Unlock()
	if !intact || timeOf(&c.Element) <= s.newest {
		s.newest = max(s.newest, timeOf(&c.Element))
		return false
	}
	s.early = append(s.early, staged{region: r, change: *c, link: l, at: time.Now()})
	s.holding.Store(true)
	return true
}

// servesOrdered reports whether a region is ordered, and answers clients or may do so at any moment.
func (m *Mesh) servesOrdered(r Region) bool {
	return m.order != nil && isOrderedRegion(r) && m.isFilled(r.Name())
}

// release applies some of the early elements. The caller holds the lock of the stream.
func (s *stream) release(now int64, due func(*staged) bool) {
	s.early = slices.DeleteFunc(s.early, func(e staged) bool {
		if !due(&e) {
			return false
		}
		e.link.apply(now, e.region, &e.change, cache.FromSync) // without memory for it, a later comparison brings it again
		return true
	})
	s.holding.Store(len(s.early) > 0)
}

// dropUnbacked discards the early elements of peers without a link. The rest of their group, and its end mark,
// may never come, and its requests then run again. The caller holds the lock of the stream.
func (s *stream) dropUnbacked() {
	s.early = slices.DeleteFunc(s.early, func(e staged) bool {
		source := e.link.peer
		source.mu.Lock()
		defer source.mu.Unlock()
		if source.active != nil {
			return false
		}
		source.rounds.ask() // should it come back
		return true
	})
}

func (p orderPeer) Release(all bool) {
	s := &p.stream
	if !s.holding.Load() && (!all || s.kept.Load() == 0) {
		return
	}
	p.m.group.Go(func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dropUnbacked()
		s.release(p.m.c.Now().UnixMilli(), func(e *staged) bool { return all || time.Since(e.at) > p.m.c.LinkTimeout })
		if all {
			s.trim(order.KeepNothing)
		}
		return nil
	})
}

// applied follows the records of a frame. The caller holds the lock of the stream.
func (s *stream) applied(now int64, p piece) {
	if len(s.early) > 0 {
		s.release(now, func(e *staged) bool { return timeOf(&e.change.Element) <= s.newest })
	}
	if !s.keeps || p.records == "" {
		return
	}
	s.tail = append(s.tail, p)
	s.tailBytes += len(p.records)
	s.trim(0)
}

// trim drops the tail up to a change that all members have, and beyond its limit.
func (s *stream) trim(stable uint64) {
	drop := 0
	for drop < len(s.tail) && (s.tail[drop].last <= stable || s.tailBytes > maxTail) {
		s.tailBytes -= len(s.tail[drop].records)
		drop++
	}
	s.tail = slices.Delete(s.tail, 0, drop)
	if len(s.tail) == 0 {
		s.kept.Store(0)
	} else {
		s.kept.Store(s.tail[0].first)
	}
}

// appendStable appends a stable frame if there is news.
func (w *writer) appendStable(buf []byte) []byte {
	o := w.l.m.order
	if o == nil || w.l.peerHello.Order == nil {
		return buf
	}
	stable := o.Stable()
	if stable == w.stable {
		return buf
	}
	w.stable = stable
	return binary.BigEndian.AppendUint64(AppendHeader(buf, frameStable, 8), stable)
}

func (l *Link) takeStable(in *Payload) error {
	stable := in.Uint64()
	s := &l.peer.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keeps = stable != order.KeepNothing
	s.trim(stable)
	return nil
}

func (p orderPeer) Relay(to order.Link, from uint64) {
	l := to.(orderLink).Link
	p.m.group.Go(func() error {
		frames := p.relayFrames(from)
		l.mu.Lock()
		for _, f := range frames {
			l.ordered.force(f)
		}
		l.mu.Unlock()
		l.Wake()
		return nil
	})
}

// relayFrames returns the tail from a change on. Only the first frame has the names.
func (p *Member) relayFrames(from uint64) (frames [][]byte) {
	s := &p.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	names := s.names
	for _, piece := range s.tail {
		if piece.last < from {
			continue
		}
		payload := binary.BigEndian.AppendUint64(nil, uint64(p.id))
		payload = binary.AppendUvarint(payload, uint64(len(names)))
		for _, name := range names {
			payload = valuecodec.AppendText(payload, name)
		}
		payload = append(binary.BigEndian.AppendUint64(payload, piece.first), piece.records...)
		frames = append(frames, AppendFrame(nil, frameRelay, payload))
		names = nil
	}
	return frames
}

// takeRelay applies changes of a lost primary as if they had come by its own link.
func (l *Link) takeRelay(in *Payload) error {
	id := cache.NodeID(in.Uint64())
	var names []string
	for n := in.Uvarint64(); n > 0 && in.Bad == "" && len(names) < MaxNames; n-- {
		names = append(names, in.TextUpTo(cache.MaxRegion))
	}
	first := in.Uint64()
	if err := in.Err(); err != nil {
		return err
	}
	p := l.m.roster.Find(id)
	if p == nil || p.Link() != nil || first == 0 || first > p.received.Load()+1 {
		return nil
	}
	p.mu.Lock()
	substitute := &Link{m: l.m, conn: l.conn, peer: p, peerHello: p.known}
	p.rounds.ask() // should it come back: a placeholder stands for a change that only this link's peer has
	p.mu.Unlock()
	for _, name := range p.stream.learnNames(names) {
		substitute.regions = append(substitute.regions, boundRegion{name: name})
	}
	defer l.m.orderAdvanced()
	defer l.m.follow(p)
	return substitute.applyRecords(first, in.Rest)
}

// learnNames returns the longer of two lists of the log's regions, and keeps it.
func (s *stream) learnNames(names []string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(names) > len(s.names) {
		s.names = names
	}
	return s.names
}
