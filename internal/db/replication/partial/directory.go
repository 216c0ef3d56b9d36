// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A Directory is what the primary knows of the keys that light hosts hold. Its methods may be called concurrently.
// The zero value is ready for Begin.
type Directory struct {
	active  atomic.Bool   // there is a session that may have a lease, or that tracks
	blocked atomic.Uint64 // one more than Barrier; 0 without one

	mu            sync.Mutex // guards what follows; Send and Wait.Done are called under it
	clock         func() Time
	terms         Terms
	tracking      []*directorySession // see Holder.Track
	sessions      map[cache.NodeID]*directorySession
	bySlot        map[slot]*directorySession
	table         holderTable
	invalidations map[fingerprint]*invalidation
	barriers      []*commitBarrier // by their index
	buffer        []byte
}

// A invalidation is under way until no session has its key.
type invalidation struct {
	barrier *commitBarrier // nil until the key is changed
	waits   []*Wait
}

// A commitBarrier keeps the records after an index from being committed.
type commitBarrier struct {
	index  uint64
	lifted bool
}

// A Wait is that of a writer for the recalls of its keys.
type Wait struct {
	// Done is called whenever the last recall has ended. It must not block, or use the Directory.
	Done    func()
	pending atomic.Int32
}

// Pending reports whether a recall is still under way.
func (w *Wait) Pending() bool { return w.pending.Load() > 0 }

// Active reports whether a light host may hold or track a key.
func (d *Directory) Active() bool { return d.active.Load() }

// Barrier returns the index up to which the log may be committed.
func (d *Directory) Barrier() uint64 { return d.blocked.Load() - 1 }

// Entries returns the size of the directory.
func (d *Directory) Entries() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.entries
}

// Wants reports whether Grant would take a key now, which spares the caller the encoding of its value.
func (d *Directory) Wants(to cache.NodeID, region, key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(key) <= MaxKey && d.wants(d.sessions[to], fingerprintOf(region, key))
}

// maxQueued bounds the grants that wait for the link of one session, and with that the delay of a recall behind them.
const maxQueued = 2 * MaxValue

func (d *Directory) wants(s *directorySession, f fingerprint) bool {
	if s == nil || s.slot == noSlot || s.revoked || d.invalidations[f] != nil || d.table.has(f, s.slot) {
		return false
	}
	return s.backlog() < maxQueued
}

func (s *directorySession) backlog() int {
	if s.link.Idle() {
		s.queued = 0
	}
	return s.queued
}

// Grant sends a light host a key, unless it has that or there is no room. The value must be committed, and no change of
// the key may come between its read and this call. expires is in ms, or 0.
func (d *Directory) Grant(to cache.NodeID, region, key string, expires int64, value []byte) (granted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, f := d.sessions[to], fingerprintOf(region, key)
	if len(key) > MaxKey || len(region) > MaxKey || len(value) > MaxValue || !d.wants(s, f) {
		return false
	}
	d.evictIfNearlyFull()
	if d.table.entries >= d.terms.Entries || d.invalidations[f] != nil {
		return false
	}
	d.table.add(f, s.slot)
	s.queued += len(key) + len(value)

	message := appendHead(d.buffer[:0], grantMessage, s.id)
	head := len(message)
	message = valuecodec.AppendText(valuecodec.AppendText(message, region), key)
	message = binary.AppendUvarint(message, uint64(expires))
	for len(message)+len(value) > partSize {
		fits := partSize - len(message)
		message = append(message, value[:fits]...)
		message[0] = partMessage
		s.link.Send(message)
		message, value = message[:head], value[fits:]
	}
	message[0] = grantMessage
	d.buffer = append(message, value...)
	s.link.Send(d.buffer)
	return true
}

// evictIfNearlyFull recalls a key shortly before the directory is full, so that its release arrives in time.
func (d *Directory) evictIfNearlyFull() {
	limit := d.terms.Entries
	if d.table.entries-len(d.invalidations) < limit-limit/16 {
		return
	}
	f, found := d.table.victim(func(f fingerprint) bool { return d.invalidations[f] == nil })
	if found {
		d.invalidate(f)
	}
}

// invalidate returns nil if no session has the key.
func (d *Directory) invalidate(f fingerprint) *invalidation {
	if !d.table.isHeld(f) {
		return nil
	}
	if r := d.invalidations[f]; r != nil {
		return r
	}
	for at := range d.table.slotsOf(f) {
		s := d.bySlot[at]
		if s.invalidatedAt == 0 {
			s.timed, s.invalidatedAt = f, d.clock()
		}
		d.buffer = appendKeyMessage(d.buffer[:0], invalidationMessage, s.id, f)
		s.link.Send(d.buffer)
	}
	d.invalidations[f] = new(invalidation)
	return d.invalidations[f]
}

// IsHeld reports whether a light host may hold a key.
func (d *Directory) IsHeld(region, key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.isHeld(fingerprintOf(region, key))
}

// Invalidate takes a key back before it is written, and adds that to a wait.
func (d *Directory) Invalidate(region, key string, w *Wait) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.invalidate(fingerprintOf(region, key)); r != nil {
		w.pending.Add(1)
		r.waits = append(r.waits, w)
	}
}

// Changing precedes the record of a key's change. end is that of the log before it.
func (d *Directory) Changing(region, key string, end uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.invalidate(fingerprintOf(region, key)); r != nil && r.barrier == nil {
		r.barrier = d.raiseBarrier(end)
	}
}

// ChangingMany precedes the record of a change whose keys are not known.
func (d *Directory) ChangingMany(end uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.bySlot {
		if s.barrier == nil {
			s.barrier = d.raiseBarrier(end)
			d.revoke(s)
		}
	}
	for _, s := range d.tracking {
		d.revoke(s)
	}
}

// Announce tells the sessions that track of a changed key. The recall comes first, so that no client reads the old value
// again. A session is revoked in place of a message that its link cannot take.
func (d *Directory) Announce(region, key, note string) {
	if !d.Active() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.tracking {
		d.invalidate(fingerprintOf(region, key))
		switch {
		case s.revoked:
		case len(key) > partSize || s.backlog() > 2*maxQueued:
			d.revoke(s)
		default:
			d.buffer = valuecodec.AppendText(appendHead(d.buffer[:0], changedMessage, s.id), region)
			d.buffer = append(valuecodec.AppendText(d.buffer, key), note...)
			s.queued += len(d.buffer)
			s.link.Send(d.buffer)
		}
	}
}

func (d *Directory) raiseBarrier(index uint64) *commitBarrier {
	b := &commitBarrier{index: index}
	at := len(d.barriers)
	for at > 0 && d.barriers[at-1].index > index { // writers of different keys run side by side
		at--
	}
	d.barriers = slices.Insert(d.barriers, at, b)
	d.publishBarrier()
	return b
}

// liftBarrier takes nil too.
func (d *Directory) liftBarrier(b *commitBarrier) {
	if b != nil {
		b.lifted = true
		d.publishBarrier()
	}
}

func (d *Directory) publishBarrier() {
	for len(d.barriers) > 0 && d.barriers[0].lifted {
		d.barriers = d.barriers[1:]
	}
	index := uint64(math.MaxUint64)
	if len(d.barriers) > 0 {
		index = d.barriers[0].index
	}
	d.blocked.Store(index + 1)
}

// finishInvalidation ends the recall of a key that no session has any more.
func (d *Directory) finishInvalidation(f fingerprint) {
	r := d.invalidations[f]
	if r == nil || d.table.isHeld(f) {
		return
	}
	delete(d.invalidations, f)
	d.liftBarrier(r.barrier)
	for _, w := range r.waits {
		left := w.pending.Add(-1)
		if left == 0 {
			w.Done()
		}
	}
}
