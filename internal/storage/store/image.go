// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"
	"sync"

	"lateral/cache"
)

// An Image copies what a table held at one moment to a Sink, while the table is written. A write of an
// entry that has not been copied yet first queues its old version. So an image takes one bit for each
// key, and keeps no value alive for long.
type Image struct {
	table      *Table
	tombstones bool
	parts      []*imagePart // by shard

	copying sync.Mutex // guards sink and err; taken before a shard's lock
	sink    Sink       // nil after the end
	err     error

	mu     sync.Mutex // guards the queue; taken under a shard's lock
	queue  []cache.Element
	queued int64 // bytes
}

// A Sink gets each element of an Image once, also those that have expired. One goroutine at a time calls it.
type Sink interface {
	// Add must copy an element of up to MaxPrivate bytes, and must not wait.
	Add(*cache.Element)
	// Flush is called often, under no lock of the table.
	Flush() error
}

// An imagePart is the slots of a shard at the moment of an image. The shard's lock guards it.
type imagePart struct {
	image  *Image
	chunks []*chunk // they outlast shard.clear
	copied []uint64 // a bit for each slot
}

const (
	// imageStep is for how many slots at a time an image locks a shard. It divides chunkSize.
	imageStep = chunkSize / 5
	// backlogPart is the part of the limit beyond which writers empty the queue of an image themselves.
	backlogPart = 128
	// queuedWeight is that of an element in the queue, without key and value.
	queuedWeight = 256
)

// NewImage returns an image, which may include the tombstones. Close must follow.
func (t *Table) NewImage(to Sink, tombstones bool) *Image {
	return &Image{table: t, sink: to, tombstones: tombstones}
}

// Take chooses the moment, and calls also, while no writer changes the table.
func (m *Image) Take(also func()) {
	t := m.table
	t.lockAll()
	defer t.unlockAll()
	for i := range t.shards {
		s := &t.shards[i]
		p := &imagePart{image: m, chunks: slices.Clone(s.chunks), copied: make([]uint64, len(s.chunks)*chunkSize/64+1)}
		m.parts, s.images = append(m.parts, p), append(s.images, p)
	}
	also()
}

// claim returns the entry of a slot if the image still needs it, and marks it as copied.
func (p *imagePart) claim(slot uint32) *Entry {
	bit := uint64(1) << (slot % 64)
	if int(slot/chunkSize) >= len(p.chunks) || p.copied[slot/64]&bit != 0 {
		return nil
	}
	p.copied[slot/64] |= bit
	e := &p.chunks[slot/chunkSize].entries[slot%chunkSize]
	if !e.hasVersion() || (!e.HasValue() && !p.image.tombstones) {
		return nil
	}
	return e
}

// beforeChange precedes every change of what a slot holds.
func (s *shard) beforeChange(slot uint32) {
	for _, p := range s.images {
		p.preserve(slot)
	}
}

func (p *imagePart) preserve(slot uint32) {
	e := p.claim(slot)
	if e == nil {
		return
	}
	queued, b := p.image.enqueue(e), p.image.table.budget
	if b.Limited() && queued > b.limit.Load()/backlogPart+b.Unused()/8 {
		b.backlog.Store(p.image)
	}
}

func (m *Image) enqueue(e *Entry) (queued int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queue = append(m.queue, e.Record().Element)
	m.queued += queuedWeight + e.Size()
	return m.queued
}

// relieveImage keeps writers that are faster than an image from filling the memory with old versions.
func (b *Budget) relieveImage() {
	if m := b.backlog.Load(); m != nil {
		b.backlog.Store(nil)
		m.copying.Lock()
		defer m.copying.Unlock()
		m.flushQueue()
	}
}

// flushQueue needs copying.
func (m *Image) flushQueue() {
	m.mu.Lock()
	queue := m.queue
	m.queue, m.queued = nil, 0
	m.mu.Unlock()
	if m.sink == nil || m.err != nil {
		return
	}
	m.err = m.sink.Flush()
	for i := 0; i < len(queue) && m.err == nil; i++ {
		m.sink.Add(&queue[i])
		queue[i] = cache.Element{}
		m.err = m.sink.Flush()
	}
}

// Copy gives the sink all that it lacks, and closes the image.
func (m *Image) Copy() error {
	defer m.Close()
	for i, p := range m.parts {
		for from := uint32(0); int(from/chunkSize) < len(p.chunks); from += imageStep {
			if err := m.copyStep(&m.table.shards[i], p, from); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Image) copyStep(s *shard, p *imagePart, from uint32) error {
	m.copying.Lock()
	defer m.copying.Unlock()
	var lent cache.Element
	var attr cache.Attributes
	s.rlock()
	for slot := from; slot < from+imageStep; slot++ {
		s.prefetchAhead(slot)
		switch e := p.claim(slot); {
		case e == nil:
		case e.extra != nil || e.form == cache.FormCollection:
			m.enqueue(e)
		default: // it stays private, so that its next write leaves no garbage
			lent = cache.Element{Key: e.LentKey(), Value: cache.Value{Bytes: e.Bytes(), Form: e.form}, Attr: e.AttrIn(&attr),
				Stamp: e.Stamp(), Accessed: e.LastAccess(), State: e.state}
			m.sink.Add(&lent)
		}
	}
	if (from+imageStep)%chunkSize == 0 {
		p.chunks[from/chunkSize] = nil // the table may have been cleared
	}
	s.mu.RUnlock()
	m.flushQueue()
	return m.err
}

// Close ends the calls of the sink. It must not run during Copy.
func (m *Image) Close() {
	for i, p := range m.parts {
		s := &m.table.shards[i]
		s.lock()
		s.images = slices.DeleteFunc(s.images, func(other *imagePart) bool { return other == p })
		s.unlock()
	}
	m.copying.Lock()
	defer m.copying.Unlock()
	m.parts, m.sink = nil, nil
	m.flushQueue()
}
