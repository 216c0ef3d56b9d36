// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A Directory is the primary's record of the keys that light hosts cache. Its methods may be called
// concurrently. The zero value is ready for Begin.
type Directory struct {
	active atomic.Bool // some session may have a lease, or tracks changes
	// blocked is the result of Barrier plus one, so that the zero value blocks no commit.
	blocked atomic.Uint64

	mu            sync.Mutex // guards the fields below; Link.Send and Wait.Done are called under it
	clock         func() Time
	terms         Terms
	tracking      []*directorySession // the sessions that are told of every changed key; see Holder.Track
	sessions      map[cache.NodeID]*directorySession
	bySlot        map[slot]*directorySession
	table         holderTable
	invalidations map[fingerprint]*invalidation
	barriers      []*commitBarrier // sorted by index
	buffer        []byte
}

// An invalidation is a request to the light hosts to drop a key. It is in progress until none of
// them holds the key.
type invalidation struct {
	barrier *commitBarrier // blocks the commit of the key's change; nil until the key is changed
	waits   []*Wait
}

// A commitBarrier keeps the log records after index from being committed, until it is lifted.
type commitBarrier struct {
	index  uint64
	lifted bool
}

// A Wait lets a writer wait until the invalidations of its keys have completed.
type Wait struct {
	// Done is called each time the last pending invalidation completes. It must not block, or call
	// the Directory.
	Done    func()
	pending atomic.Int32
}

// Pending reports whether an invalidation is still in progress.
func (w *Wait) Pending() bool { return w.pending.Load() > 0 }

// Active reports whether a light host may be caching or tracking keys.
func (d *Directory) Active() bool { return d.active.Load() }

// Barrier returns the index up to which the log may be committed. It is math.MaxUint64 if nothing
// is holding commits back.
func (d *Directory) Barrier() uint64 { return d.blocked.Load() - 1 }

// Entries returns the number of entries in the directory.
func (d *Directory) Entries() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.entries
}

// Wants reports whether the light host could be granted a key now. Callers check it first to avoid
// encoding a value in vain.
func (d *Directory) Wants(to cache.NodeID, region, key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(key) <= MaxKey && d.wants(d.sessions[to], fingerprintOf(region, key))
}

// maxQueued limits the bytes of grants that wait for one session's link, and thereby the delay of
// an invalidation queued behind them.
const maxQueued = 2 * MaxValue

func (d *Directory) wants(s *directorySession, f fingerprint) bool {
	if s == nil || s.slot == noSlot || s.revoked || s.owesReleases || d.invalidations[f] != nil || d.table.has(f, s.slot) {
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

// Grant sends a key to a light host, unless the host already has it or a limit is exceeded. The
// value must be committed, and the key must not change between reading the value and this call.
// expires is the expiry time in ms, or 0 for none.
func (d *Directory) Grant(to cache.NodeID, region, key string, expires int64, value []byte) (granted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, f := d.sessions[to], fingerprintOf(region, key)
	if len(key) > MaxKey || len(region) > MaxKey || len(value) > MaxValue || !d.wants(s, f) {
		return false
	}
	// The eviction may have picked this very key, so check for an invalidation again.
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
	// Split a large value into parts, each with the same header.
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

// evictIfNearlyFull asks the light hosts to drop an arbitrary key when the directory is nearly
// full. It starts early because the entry is freed only when they have answered.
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

// invalidate asks every session that holds a key to drop it, and returns the invalidation, which
// may already be in progress. It returns nil if no session with a lease holds the key.
func (d *Directory) invalidate(f fingerprint) *invalidation {
	if !d.table.isHeld(f) {
		return nil
	}
	if r := d.invalidations[f]; r != nil {
		return r
	}
	for at := range d.table.slotsOf(f) {
		s := d.bySlot[at]
		if s.invalidatedAt == 0 && !s.lapsed {
			s.timed, s.invalidatedAt = f, d.clock()
		}
		d.buffer = appendKeyMessage(d.buffer[:0], invalidationMessage, s.id, f)
		s.link.Send(d.buffer)
		if s.lapsed {
			d.table.remove(f, at)
		}
	}
	if !d.table.isHeld(f) {
		return nil
	}
	d.invalidations[f] = new(invalidation)
	return d.invalidations[f]
}

// IsHeld reports whether a light host may be caching a key.
func (d *Directory) IsHeld(region, key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.isHeld(fingerprintOf(region, key))
}

// Invalidate asks the light hosts to drop a key before it is written. If any host holds the key, w
// stays pending until all have released it.
func (d *Directory) Invalidate(region, key string, w *Wait) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.invalidate(fingerprintOf(region, key)); r != nil {
		w.pending.Add(1)
		r.waits = append(r.waits, w)
	}
}

// Changing must be called before a change to a key is logged. It invalidates the key. Log records
// after the index logEnd cannot be committed until all light hosts have dropped the key.
func (d *Directory) Changing(region, key string, logEnd uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.invalidate(fingerprintOf(region, key)); r != nil && r.barrier == nil {
		r.barrier = d.raiseBarrier(logEnd)
	}
}

// ChangingMany must be called before logging a change whose keys cannot be listed, such as a flush.
// It revokes the session of every light host that may cache keys (holds a lease) or has asked to be
// notified of all changes, so that these hosts empty their caches. Log records after the index
// logEnd cannot be committed until the sessions with a lease have ended.
func (d *Directory) ChangingMany(logEnd uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.bySlot {
		if s.lapsed {
			d.revoke(s)
			d.closeSession(s)
		} else if s.barrier == nil {
			s.barrier = d.raiseBarrier(logEnd)
			d.revoke(s)
		}
	}
	for _, s := range d.tracking {
		d.revoke(s)
	}
}

// Announce notifies the sessions that track changes that a key has changed. The invalidation is
// sent first, so that a notified client cannot read the old value again. If a session's link cannot
// take the message, the session is revoked instead.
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
	// Writers of different keys run concurrently, so barriers can arrive out of order.
	for at > 0 && d.barriers[at-1].index > index {
		at--
	}
	d.barriers = slices.Insert(d.barriers, at, b)
	d.publishBarrier()
	return b
}

// liftBarrier removes a barrier. b may be nil.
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

// finishInvalidation completes the invalidation of a key if no light host holds the key any more.
// It unblocks the commit, and notifies the waiting writers.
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
