// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

const (
	// maxMore is how many removals the queue accepts beyond Config.MaxQueued.
	maxMore = 1 << 16
	// maxGone bounds each of the two maps in Tier.gone, and the map Tier.own.
	maxGone = 1 << 15
	// ownFor is how long after a write by this node an invalidation of the key is assumed to be
	// caused by that write. The key is then compared with the server instead of being dropped.
	ownFor = 2 * time.Second
)

// Note queues a change, and never waits for the server; see cache.Auxiliary.
//
// An element in the state cache.Forgotten is treated specially:
//
//   - For a removal, another node writes the removal to the server. This node only ignores older
//     versions that it reads from there.
//   - For a put, the value must not be sent to the server. This node only removes the key's older
//     versions there.
func (t *Tier) Note(c cache.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k, many := format.FloorOf(&c)
	switch {
	case c.Op == cache.Put && c.Element.State == cache.Forgotten:
		if !t.s.c.GetOnly {
			t.nextSeqLocked()
			t.noteLocked(tombstoneFor(c.Element))
		}
	case c.Element.State == cache.Forgotten && many:
		t.notePeerFloorLocked(k, c.Element.Stamp)
		return
	case c.Element.State == cache.Forgotten:
		t.goneLocked(c.Element.Key, c.Element.Stamp)
		return
	case t.s.c.GetOnly:
		return
	case many:
		t.nextSeqLocked()
		t.queue.floors.Raise(k, c.Element.Stamp)
		t.strings.Raise(k, c.Element.Stamp)
		if len(t.queue.floors) > format.MaxFloors {
			t.wipeLocked(c.Element.Stamp)
		}
	default:
		t.nextSeqLocked()
		t.noteLocked(c.Element)
	}
	sleep.Wake(t.wake)
}

// notePeerFloorLocked remembers a range tombstone that another node has issued. If there are too
// many, it first drops those that have reached the server. If that is not enough, it replaces the
// older half by one tombstone for all keys.
func (t *Tier) notePeerFloorLocked(k format.Floor, s cache.Stamp) {
	t.peers.Raise(k, s)
	if len(t.peers) <= format.MaxFloors {
		return
	}
	for k, s := range t.peers {
		if s.Compare(t.floors[k]) <= 0 {
			delete(t.peers, k)
		}
	}
	if len(t.peers) <= format.MaxFloors {
		return
	}
	all, middle := format.Floor{Op: cache.RemoveAll}, t.peers.Median()
	for k, s := range t.peers {
		if s.Compare(middle) <= 0 {
			delete(t.peers, k)
		}
	}
	t.peers.Raise(all, middle)
}

// nextSeqLocked assigns the next sequence number to a change that is about to be queued.
func (t *Tier) nextSeqLocked() {
	if t.queue.size()+t.writing.size() == 0 {
		t.oldest = t.s.c.Now()
	}
	t.seq++
	t.queue.seq = t.seq
}

func (t *Tier) goneLocked(key string, s cache.Stamp) {
	if len(t.gone[0]) >= maxGone || t.gone[0] == nil {
		t.gone[1], t.gone[0] = t.gone[0], map[string]cache.Stamp{}
	}
	t.gone[0][key] = s
}

// noteLocked queues an element. If the value is too large or the queue is full, the value is
// counted as lost. A tombstone is then queued instead, since the server's version is outdated.
func (t *Tier) noteLocked(e cache.Element) {
	old, there := t.queue.notes[e.Key]
	if there && e.Stamp.Before(old.Stamp) {
		return
	}
	t.weighLocked(&old, -1)
	if e.State == cache.Live && (e.Value.Size() > t.s.c.MaxValue || t.values >= t.s.c.MaxQueued || t.bytes+weight(&e) > t.s.c.MaxQueuedBytes) {
		t.count.lost++
		e = tombstoneFor(e)
	}
	if !there && len(t.queue.notes) >= t.s.c.MaxQueued+maxMore {
		t.wipeLocked(e.Stamp)
		return
	}
	// Only a collection needs its in-memory form, because it is encoded when it is written.
	if e.Value.Form != cache.FormCollection {
		e.Value.Held = nil
	}
	t.queue.notes[e.Key] = e
	if there {
		t.keepEndLocked(old)
	}
	t.weighLocked(&e, 1)
	t.ownLocked(e.Key)
}

// keepEndLocked is called when a queued change replaces an older version of its key. If the new
// version is a collection and the older version had removed the key's members, that removal is
// queued too. Otherwise the removed members, which are still on the server, would be merged into
// the new collection.
func (t *Tier) keepEndLocked(old cache.Element) {
	note := t.queue.notes[old.Key]
	if !hasMembers(&note) {
		delete(t.queue.ends, old.Key)
		return
	}
	if liveWithMembers(&old) || old.Stamp == note.Stamp {
		return
	}
	if !hasMembers(&old) {
		old = tombstoneFor(old)
	}
	if end, ok := t.queue.ends[old.Key]; ok {
		old = resolve([]cache.Element{end, old})
	}
	t.queue.ends[old.Key] = old
}

// weighLocked updates the size of the queue for an element that is added (n = 1) or removed
// (-1).
func (t *Tier) weighLocked(e *cache.Element, n int) {
	t.bytes += int64(n) * weight(e)
	if e.State == cache.Live && e.Key != "" {
		t.values += n
	}
}

// tombstoneFor returns a tombstone with the stamp of a version that will not be written. It hides
// all older versions.
func tombstoneFor(e cache.Element) cache.Element {
	return cache.Element{Key: e.Key, Stamp: e.Stamp, State: cache.Tombstone}
}

func weight(e *cache.Element) int64 { return int64(len(e.Key) + e.Value.Size()) }

// wipeLocked replaces an overflowing queue by one range tombstone for all keys, with the newest
// stamp in the queue, or s if that is newer. Once the tombstone is written, the region is empty on
// the server.
func (t *Tier) wipeLocked(s cache.Stamp) {
	t.count.wiped++
	for _, e := range t.queue.notes {
		if e.State == cache.Live {
			t.count.lost++
		}
		s = later(s, e.Stamp)
	}
	for _, f := range t.queue.floors {
		s = later(s, f)
	}
	seq := t.queue.seq
	t.queue, t.bytes, t.values = newBatch(), 0, 0
	t.queue.seq = seq
	t.queue.floors.Raise(format.Floor{Op: cache.RemoveAll}, s)
	t.strings = format.Floors{format.Floor{Op: cache.RemoveAll}: s}
}

func later(a, b cache.Stamp) cache.Stamp {
	if a.Before(b) {
		return b
	}
	return a
}

// ownLocked records that this node is changing a key on the server.
func (t *Tier) ownLocked(key string) {
	if len(t.own) >= maxGone {
		// a forgotten key may be dropped at its next invalidation, which only costs an extra read
		clear(t.own)
	}
	t.own[key] = t.s.c.Now()
}

// take moves the queued changes to t.writing. It returns false if the queue is empty.
func (t *Tier) take() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queue.size() == 0 {
		t.settleLocked(t.seq)
		return false
	}
	t.writing, t.queue, t.bytes, t.values = t.queue, newBatch(), 0, 0
	// preallocated, because growing the map would delay callers of Note
	t.queue.notes = make(map[string]cache.Element, min(len(t.writing.notes), writeChunk))
	return true
}

// finish completes the batch in t.writing. Its argument holds the changes that could not be
// written. They return to the queue, except for keys that have a newer version there.
func (t *Tier) finish(left changeBatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	seq, ends := t.writing.seq, t.writing.ends
	t.writing = newBatch()
	if left.size() == 0 {
		t.settleLocked(seq)
		t.oldest = t.s.c.Now() // an approximation for the changes that were queued meanwhile
		return
	}
	for k, s := range left.floors {
		t.queue.floors.Raise(k, s)
	}
	now := t.s.c.Now().UnixMilli()
	for key, e := range left.notes {
		if n, ok := t.queue.notes[key]; ok && !n.Stamp.Before(e.Stamp) {
			t.keepEndLocked(e)
			continue
		}
		// Discard a value that has been retried for too long. If another node has removed the key
		// since, that tombstone may have expired on the server, and writing the value would bring
		// the key back.
		if e.State == cache.Live && now-e.Stamp.UnixMilli() > maxWriteDelay.Milliseconds() {
			t.count.lost++
			e = tombstoneFor(e)
		}
		t.noteLocked(e)
	}
	for key, end := range ends {
		if _, unwritten := left.notes[key]; unwritten {
			t.keepEndLocked(end)
		}
	}
	t.queue.seq = max(t.queue.seq, seq)
}

func (t *Tier) settleLocked(seq uint64) {
	if seq <= t.done {
		return
	}
	t.done = seq
	close(t.settled)
	t.settled = make(chan struct{})
}

// Flush waits until all changes queued before the call are written, or until ctx ends.
func (t *Tier) Flush(ctx context.Context) error {
	t.mu.Lock()
	seq := t.seq
	for t.done < seq {
		settled := t.settled
		t.mu.Unlock()
		select {
		case <-settled:
		case <-ctx.Done():
			if r := t.s.refused.Load(); r != nil {
				return fmt.Errorf("%w: the server refuses writes: %s", context.Cause(ctx), r.text)
			}
			return context.Cause(ctx)
		}
		t.mu.Lock()
	}
	t.mu.Unlock()
	return nil
}
