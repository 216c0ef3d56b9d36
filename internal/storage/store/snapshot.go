// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A Snapshot copies the contents of a table at one point in time to a Sink, while writes continue.
// Before a writer changes an entry that has not been copied yet, it queues the old version for the
// sink. A snapshot therefore needs only one bit per key, and does not keep old values alive for
// long.
type Snapshot struct {
	table      *Table
	tombstones bool
	parts      []*snapshotPart // by shard

	copying sync.Mutex // guards sink and err; taken before a shard's lock
	sink    Sink       // nil after Close
	err     error

	mu     sync.Mutex // guards the queue; taken under a shard's lock
	queue  []cache.Element
	queued int64 // estimated memory of the queued elements, in bytes
}

// A Sink receives each element of a Snapshot exactly once, including expired elements. Its methods
// are called by one goroutine at a time.
type Sink interface {
	// Add receives one element. It must not block. If the key and value take at most MaxPrivate
	// bytes, their memory is only lent, and Add must copy them.
	Add(*cache.Element)
	// Flush is called often, without any lock of the table held.
	Flush() error
}

// A snapshotPart tracks the slots that one shard had when the snapshot was taken. It is guarded by
// the shard's lock.
type snapshotPart struct {
	snapshot *Snapshot
	chunks   []*chunk // the shard's chunks, kept even if the shard is cleared
	copied   []uint64 // a bit for each slot
}

const (
	// snapshotStep is how many slots a snapshot copies per lock acquisition. It must divide
	// chunkSize.
	snapshotStep = chunkSize / 5
	// When a snapshot's queue exceeds 1/backlogPart of the memory limit, plus an eighth of the free
	// memory, writers flush the queue themselves.
	backlogPart = 128
	// queuedWeight is the overhead in bytes of a queued element, excluding its key and value.
	queuedWeight = 256
)

// NewSnapshot returns a Snapshot that copies the table to a sink, including tombstones if
// requested. The caller must close it.
func (t *Table) NewSnapshot(to Sink, tombstones bool) *Snapshot {
	return &Snapshot{table: t, sink: to, tombstones: tombstones}
}

// Take fixes the point in time that the snapshot captures. It calls whileLocked with all shards
// locked, so that the caller can capture other state at the same instant.
func (m *Snapshot) Take(whileLocked func()) {
	t := m.table
	t.lockAll()
	defer t.unlockAll()
	for i := range t.shards {
		s := &t.shards[i]
		p := &snapshotPart{snapshot: m, chunks: slices.Clone(s.chunks), copied: make([]uint64, len(s.chunks)*chunkSize/64+1)}
		m.parts, s.snapshots = append(m.parts, p), append(s.snapshots, p)
	}
	whileLocked()
}

// takeUncopied marks slot as copied and returns its entry. It returns nil if the slot was already
// copied, or holds nothing that belongs in the snapshot.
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

// beforeChange preserves the slot's current contents for any snapshots in progress. It must be
// called before every change to a slot.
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

// throttleForSnapshot makes the calling writer flush a snapshot's queue if the queue has grown too
// large. This keeps writers that outpace the snapshot from filling memory with old versions.
func (b *Budget) throttleForSnapshot() {
	if m := b.backlog.Load(); m != nil {
		b.backlog.Store(nil)
		m.copying.Lock()
		defer m.copying.Unlock()
		m.flushQueue()
	}
}

// flushQueue passes the queued elements to the sink. The caller must hold m.copying.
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

// Copy sends all remaining elements to the sink, and closes the snapshot.
func (m *Snapshot) Copy() error { return m.CopyPausing(sleep.Yield) }

// CopyPausing sends all remaining elements to the sink, and closes the snapshot. It calls pause after
// each small step, with no lock held.
func (m *Snapshot) CopyPausing(pause func()) error {
	defer m.Close()
	for i, p := range m.parts {
		for from := uint32(0); int(from/chunkSize) < len(p.chunks); from += snapshotStep {
			if err := m.copyStep(&m.table.shards[i], p, from); err != nil {
				return err
			}
			pause()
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
			// Large values, Go values and collections are queued, and reach the sink after the
			// shard is unlocked.
			m.enqueue(e)
		// Only lend the bytes to the sink, so that the next write can still reuse their memory.
		default:
			lent = cache.Element{Key: e.LentKey(), Value: cache.Value{Bytes: e.Bytes(), Form: e.form}, Attr: e.AttrIn(&attr),
				Stamp: e.Stamp(), Accessed: e.LastAccess(), State: e.state}
			m.sink.Add(&lent)
		}
	}
	if (from+snapshotStep)%chunkSize == 0 {
		p.chunks[from/chunkSize] = nil // let the chunk be freed if the table has been cleared
	}
	s.mu.RUnlock()
	m.flushQueue()
	return m.err
}

// Close ends the snapshot; the sink is not called afterwards. It must not be called concurrently
// with Copy.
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
