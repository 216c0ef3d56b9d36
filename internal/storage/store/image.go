// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"
	"sync"

	"lateral/cache"
)

// An Snapshot copies what a table held at one moment to a Sink, while the table is written. A write of an
// entry that has not been copied yet first queues its old version. So an image takes one bit for each
// key, and keeps no value alive for long.
type Snapshot struct {
	table      *Table
	tombstones bool
	parts      []*snapshotPart // by shard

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

// An snapshotPart is the slots of a shard at the moment of an image. The shard's lock guards it.
type snapshotPart struct {
	snapshot *Snapshot
	chunks   []*chunk // they outlast shard.clear
	copied   []uint64 // a bit for each slot
}

const (
	// snapshotStep is for how many slots at a time an image locks a shard. It divides chunkSize.
	snapshotStep = chunkSize / 5
	// backlogPart is the part of the limit beyond which writers empty the queue of an image themselves.
	backlogPart = 128
	// queuedWeight is that of an element in the queue, without key and value.
	queuedWeight = 256
)

// NewSnapshot returns an image, which may include the tombstones. Close must follow.
func (t *Table) NewSnapshot(to Sink, tombstones bool) *Snapshot {
	return &Snapshot{table: t, sink: to, tombstones: tombstones}
}

// Take chooses the moment, and calls also, while no writer changes the table.
func (m *Snapshot) Take(also func()) {
	t := m.table
	t.lockAll()
	defer t.unlockAll()
	for i := range t.shards {
		s := &t.shards[i]
		p := &snapshotPart{snapshot: m, chunks: slices.Clone(s.chunks), copied: make([]uint64, len(s.chunks)*chunkSize/64+1)}
		m.parts, s.snapshots = append(m.parts, p), append(s.snapshots, p)
	}
	also()
}

// takeUncopied returns the entry of a slot if the image still needs it, and marks it as copied.
func (p *snapshotPart) takeUncopied(slot uint32) *Entry {
	bit := uint64(1) << (slot % 64)
	if int(slot/chunkSize) >= len(p.chunks) || p.copied[slot/64]&bit != 0 {
		return nil
	}
	p.copied[slot/64] |= bit
	e := &p.chunks[slot/chunkSize].entries[slot%chunkSize]
	if !e.hasVersion() || (!e.HasValue() && !p.snapshot.tombstones) {
		return nil
	}
	return e
}

// beforeChange precedes every change of what a slot holds.
func (s *shard) beforeChange(slot uint32) {
	for _, p := range s.snapshots {
		p.preserve(slot)
	}
}

func (p *snapshotPart) preserve(slot uint32) {
	e := p.takeUncopied(slot)
	if e == nil {
		return
	}
	queued, b := p.snapshot.enqueue(e), p.snapshot.table.budget
	if b.Limited() && queued > b.limit.Load()/backlogPart+b.Unused()/8 {
		b.backlog.Store(p.snapshot)
	}
}

func (m *Snapshot) enqueue(e *Entry) (queued int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queue = append(m.queue, e.Record().Element)
	m.queued += queuedWeight + e.Size()
	return m.queued
}

// throttleForSnapshot keeps writers that are faster than an image from filling the memory with old versions.
func (b *Budget) throttleForSnapshot() {
	if m := b.backlog.Load(); m != nil {
		b.backlog.Store(nil)
		m.copying.Lock()
		defer m.copying.Unlock()
		m.flushQueue()
	}
}

// flushQueue needs copying.
func (m *Snapshot) flushQueue() {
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
func (m *Snapshot) Copy() error {
	defer m.Close()
	for i, p := range m.parts {
		for from := uint32(0); int(from/chunkSize) < len(p.chunks); from += snapshotStep {
			if err := m.copyStep(&m.table.shards[i], p, from); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Snapshot) copyStep(s *shard, p *snapshotPart, from uint32) error {
	m.copying.Lock()
	defer m.copying.Unlock()
	var lent cache.Element
	var attr cache.Attributes
	s.rlock()
	for slot := from; slot < from+snapshotStep; slot++ {
		s.prefetchAhead(slot)
		switch e := p.takeUncopied(slot); {
		case e == nil:
		case e.extra != nil || e.form == cache.FormCollection:
			m.enqueue(e)
		default: // it stays private, so that its next write leaves no garbage
			lent = cache.Element{Key: e.LentKey(), Value: cache.Value{Bytes: e.Bytes(), Form: e.form}, Attr: e.AttrIn(&attr),
				Stamp: e.Stamp(), Accessed: e.LastAccess(), State: e.state}
			m.sink.Add(&lent)
		}
	}
	if (from+snapshotStep)%chunkSize == 0 {
		p.chunks[from/chunkSize] = nil // the table may have been cleared
	}
	s.mu.RUnlock()
	m.flushQueue()
	return m.err
}

// Close ends the calls of the sink. It must not run during Copy.
func (m *Snapshot) Close() {
	for i, p := range m.parts {
		s := &m.table.shards[i]
		s.lock()
		s.snapshots = slices.DeleteFunc(s.snapshots, func(other *snapshotPart) bool { return other == p })
		s.unlock()
	}
	m.copying.Lock()
	defer m.copying.Unlock()
	m.parts, m.sink = nil, nil
	m.flushQueue()
}
