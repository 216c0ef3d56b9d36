// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/storage/remote/format"
)

// A Region receives events of the server. Its methods may be called concurrently, also by the
// goroutine that reads a connection: Drop and Gap must be fast.
type Region interface {
	// Look returns the element of a key in memory, in any state, otherwise that on disk.
	Look(key string) (e cache.Element, ok bool)
	// Drop is called when the element in memory and on disk may be stale.
	Drop(key string)
	// Merge merges something newer from the server: a range tombstone (cache.Floor) and, in a
	// replicated region, an element or its tombstone.
	Merge(e cache.Element)
	// Replace is Merge unless the key has changed since Look returned old, and reports whether it has not.
	Replace(old, e cache.Element) bool
	// Gap is called when anything that was found on the server before may be stale.
	Gap()
	// Keys yields every live key in memory or on disk, some possibly twice, until yield
	// returns false.
	Keys(yield func(key string) bool)
	// Stamp returns a stamp newer than all that the node knows.
	Stamp() cache.Stamp
}

// TierConfig configures a Tier.
type TierConfig struct {
	Region string
	// ByStamp is for replicated regions: what memory has is kept unless the server has
	// something newer.
	ByStamp   bool
	Retention time.Duration     // ByStamp: how long the removal of a key is kept
	Attr      *cache.Attributes // of strings that other programs write
	Hear      Region
}

// A Tier is one region on a Server. Its methods may be called concurrently.
//
// Lock order: the lock of an element of the region, then mu.
type Tier struct {
	s      *Server
	c      TierConfig
	hash   string // key of the range tombstones; followed by ':' it is the prefix of the keys of elements
	wake   chan struct{}
	checks chan struct{} // wakes verifies
	sweeps chan struct{}

	mu       sync.Mutex // guards the fields below
	queue    batch
	writing  batch
	bytes    int64  // of the queue
	values   int    // number of values in the queue, without removals
	seq      uint64 // of the last queued change
	done     uint64 // up to which change everything is written or given up
	settled  chan struct{}
	floors   format.Floors             // on the server
	known    bool                      // floors are those that the server has
	asked    uint64                    // counts the events after which they had to be read again
	peers    format.Floors             // range tombstones of peers, which may not be on the server yet
	strings  format.Floors             // range tombstones of this node: strings that they cover must be deleted
	swept    format.Floors             // range tombstones that were carried out, and for which the server has no room
	stale    cache.Stamp               // see Server.distrust
	gone     [2]map[string]cache.Stamp // by key: versions up to the stamp are ignored
	own      map[string]time.Time      // keys that this node wrote a moment ago
	check    map[string]struct{}       // keys to verify
	checkAll bool
	count    counters
	oldest   time.Time // when the oldest queued change was made
}

type counters struct {
	hits, misses, expired, written, removed, lost, wiped, failures, invalidations, kept, dropped, odd uint64
}

// A batch has queued changes: of each key the newest.
type batch struct {
	notes map[string]cache.Element
	// ends has the removal that a note with members has replaced. It is written too, since the
	// server may have older members, which the note would be merged with.
	ends   map[string]cache.Element
	floors format.Floors
	seq    uint64
}

func newBatch() batch {
	return batch{notes: map[string]cache.Element{}, ends: map[string]cache.Element{}, floors: format.Floors{}}
}

func (b *batch) size() int { return len(b.notes) + len(b.floors) }

// forget is for how long a removal is remembered.
func (t *Tier) forget() time.Duration {
	if t.c.ByStamp {
		return max(t.c.Retention, 2*late)
	}
	return 2 * late
}

func (t *Tier) key(key string) string { return t.hash + ":" + key }

// ErrDown is wrapped by the errors of Fetch and Flush while the server does not answer.
var ErrDown = errors.New("the remote tier does not answer")

// Fetch looks a key up, first in the queue. It waits for the server for Config.Timeout at
// most.
func (t *Tier) Fetch(ctx context.Context, _, key string) (cache.Element, bool, error) {
	own, queued := t.waiting(key)
	if queued && !hasMembers(&own) {
		return t.judge(own)
	}
	ctx, cancel := t.s.within(ctx, t.s.c.Timeout)
	defer cancel()
	var e cache.Element
	err := t.learnFloors(ctx)
	if err == nil {
		e, err = t.read(ctx, key, t.unwritten(key)...)
	}
	switch {
	case err == nil:
		return t.judge(e)
	case queued: // it lacks only what other nodes have added
		return t.judge(own)
	}
	return cache.Element{}, false, err
}

// unwritten returns the queued versions of a key, the oldest first.
func (t *Tier) unwritten(key string) (versions []cache.Element) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range []*batch{&t.writing, &t.queue} {
		for _, of := range []map[string]cache.Element{b.ends, b.notes} {
			if e, ok := of[key]; ok {
				versions = append(versions, e)
			}
		}
	}
	return versions
}

// Look is Fetch for diagnosis: it counts nothing, and also returns what is not served:
// KnownExpired, and KnownTombstone for a removal. waits reports whether the element is in the
// queue, and not on the server yet.
func (t *Tier) Look(ctx context.Context, key string) (e cache.Element, state cache.KnownState, waits bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.s.c.Timeout)
	defer cancel()
	if e, waits = t.waiting(key); !waits {
		if err := t.learnFloors(ctx); err != nil {
			return cache.Element{}, "", false, err
		}
		if e, err = t.read(ctx, key); err != nil {
			return cache.Element{}, "", false, err
		}
	}
	now := t.s.c.Now().UnixMilli()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case e.Stamp.IsZero():
		return e, cache.KnownAbsent, waits, nil
	case e.Attr == nil || e.State != cache.Live || t.voidLocked(&e):
		return e, cache.KnownTombstone, waits, nil
	case t.over(&e, now):
		return e, cache.KnownExpired, waits, nil
	}
	return e, cache.KnownLive, waits, nil
}

// over reports whether an element has expired.
func (t *Tier) over(e *cache.Element, now int64) bool {
	return e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
}

// waiting returns the queued element of a key if it is still valid, that is, unless the server
// was found to have something newer, or a peer has removed it.
func (t *Tier) waiting(key string) (e cache.Element, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok = t.waitingLocked(key)
	return e, ok && !t.goneByLocked(&e)
}

func (t *Tier) waitingLocked(key string) (e cache.Element, ok bool) {
	e, ok = t.queue.notes[key]
	if !ok {
		e, ok = t.writing.notes[key]
	}
	return e, ok
}

// judge decides whether a version that was found is returned.
func (t *Tier) judge(e cache.Element) (cache.Element, bool, error) {
	now := t.s.c.Now().UnixMilli()
	over := e.Attr != nil && t.over(&e, now)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case e.Attr == nil || e.State != cache.Live || t.voidLocked(&e):
	case over:
		t.count.expired++
	default:
		t.count.hits++
		return e, true, nil
	}
	t.count.misses++
	return cache.Element{}, false, nil
}

// voidLocked reports whether a known removal covers a version.
func (t *Tier) voidLocked(e *cache.Element) bool {
	return t.goneByLocked(e) || t.coveredLocked(e)
}

// coveredLocked reports whether a removal of many covers a version.
func (t *Tier) coveredLocked(e *cache.Element) bool {
	if e.Stamp.Compare(t.stale) <= 0 {
		return true
	}
	return t.floors.Covers(e) || t.queue.floors.Covers(e) || t.writing.floors.Covers(e) || t.peers.Covers(e)
}

// goneByLocked reports whether a newer version or removal of the key is known.
func (t *Tier) goneByLocked(e *cache.Element) bool {
	for _, m := range t.gone {
		if s, ok := m[e.Key]; ok && e.Stamp.Compare(s) <= 0 {
			return true
		}
	}
	return false
}

// read asks the server for the versions of a key, and returns what they amount to together with
// some that are not written yet. Without Attr there is none, or it is a removal.
func (t *Tier) read(ctx context.Context, key string, unwritten ...cache.Element) (e cache.Element, err error) {
	cl, err := t.s.data()
	if err != nil {
		return e, err
	}
	hash, err := cl.Do(ctx, cl.B().Hgetall().Key(t.key(key)).Build()).AsStrMap()
	switch {
	case isKind(err, "WRONGTYPE") && len(unwritten) == 0:
		return t.readString(ctx, key)
	case err != nil && !isKind(err, "WRONGTYPE"):
		return e, t.s.failed(err)
	}
	versions := versionsOf(key, hash)
	foreign := len(versions) < len(hash)
	e = t.resolve(append(versions, unwritten...))
	if len(unwritten) > 0 {
		e = withOwnLife(e, &unwritten[len(unwritten)-1])
	}
	e.Key = key
	tooLarge := len(e.Value.Bytes) > cache.MaxValue
	if foreign || tooLarge {
		t.mu.Lock()
		t.count.odd++
		t.mu.Unlock()
	}
	if tooLarge {
		return cache.Element{}, nil
	}
	return e, nil
}

// readString reads a string that another program has written. It counts as written when it is
// read.
func (t *Tier) readString(ctx context.Context, key string) (e cache.Element, err error) {
	cl, err := t.s.data()
	if err != nil {
		return e, err
	}
	if t.awaitsSweep(key) { // the sweep may end between the server's answer and the second check
		return e, nil
	}
	k := t.key(key)
	res := cl.DoMulti(ctx, cl.B().Get().Key(k).Build(), cl.B().Pttl().Key(k).Build())
	v, err := res[0].ToString()
	left, lerr := res[1].AsInt64()
	switch {
	case isNil(err) || isKind(err, "WRONGTYPE"): // it has changed again, or is neither string nor hash
		return e, nil
	case err != nil:
		return e, t.s.failed(err)
	case lerr != nil:
		return e, t.s.failed(lerr)
	case len(v) > cache.MaxValue, t.awaitsSweep(key):
		return e, nil
	}
	s := t.c.Hear.Stamp()
	a := t.c.Attr
	if left > 0 {
		own := *a
		own.Eternal, own.MaxLife, own.MaxIdle = false, time.Duration(left)*time.Millisecond, -1
		a = &own
	}
	return cache.Element{Key: key, Value: cache.Value{Bytes: v}, Attr: a, Stamp: s, Accessed: s.UnixMilli()}, nil
}

// learnFloors reads the range tombstones from the server if they are not known.
func (t *Tier) learnFloors(ctx context.Context) error {
	t.mu.Lock()
	known := t.known
	t.mu.Unlock()
	if known && t.s.tracking() {
		return nil
	}
	return t.readFloors(ctx)
}

func (t *Tier) readFloors(ctx context.Context) error {
	t.mu.Lock()
	asked := t.asked
	t.mu.Unlock()
	cl, err := t.s.data()
	if err != nil {
		return err
	}
	names, err := cl.Do(ctx, cl.B().Hkeys().Key(t.hash).Build()).AsStrSlice()
	if err != nil {
		return t.s.failed(fmt.Errorf("range tombstones: %w", err))
	}
	f, _ := format.ParseFloors(names)
	t.adopt(f, asked)
	return nil
}

// adopt stores the range tombstones of the server, and passes new ones to the region. asked is
// the value of t.asked before the request.
func (t *Tier) adopt(f format.Floors, asked uint64) {
	t.mu.Lock()
	var news []cache.Element
	for k, s := range f {
		if s.Compare(t.floors[k]) > 0 && s.Compare(t.peers[k]) > 0 && s != t.queue.floors[k] && s != t.writing.floors[k] {
			news = append(news, cache.Element{Key: cache.FloorKey(k.Op, k.Name), Stamp: s, State: cache.Floor})
		}
	}
	for k, s := range t.floors { // two answers may arrive in the wrong order
		f.Raise(k, s)
	}
	for len(f) > 2*format.MaxFloors {
		for k := range f {
			delete(f, k)
			break
		}
	}
	t.floors = f
	if t.asked == asked {
		t.known = true
	}
	t.mu.Unlock()
	for _, e := range news {
		t.c.Hear.Merge(e)
	}
}
