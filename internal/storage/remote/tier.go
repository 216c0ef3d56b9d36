// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
)

// A Region is the local cache that receives the server's invalidations. Its methods may be called
// concurrently. Drop and Gap must be fast, since the goroutine that reads a connection may call
// them.
type Region interface {
	// Look returns a key's element from memory, in any state, or else from disk.
	Look(key string) (e cache.Element, ok bool)
	// Drop is called when the element in memory and on disk may be stale.
	Drop(key string)
	// Merge applies a newer version from the server. That is a range tombstone (cache.Floor) or, in
	// a replicated region, also an element or its tombstone.
	Merge(e cache.Element)
	// Replace merges e into the region, provided that the key's element is still the one that Look
	// returned ("old"). It reports whether that was the case.
	Replace(old, e cache.Element) bool
	// Gap is called after invalidations may have been missed, so any element read from the server
	// may be stale.
	Gap()
	// Keys yields every live key in memory or on disk, some possibly twice, until yield
	// returns false.
	Keys(yield func(key string) bool)
	// Stamp returns a stamp that is newer than any that the node has seen.
	Stamp() cache.Stamp
}

// TierConfig configures a Tier.
type TierConfig struct {
	Region string
	// ByStamp is set for replicated regions. An invalidated element then stays in memory unless the
	// server has a newer stamp.
	ByStamp   bool
	Retention time.Duration     // with ByStamp, how long the tombstone of a key is kept
	Attr      *cache.Attributes // the attributes for plain strings that other programs write
	Hear      Region
}

// A Tier is one region on a Server. Its methods may be called concurrently.
//
// Lock order: the lock of an element of the region, then mu.
type Tier struct {
	s *Server
	c TierConfig
	// hash is the server's key for the region's range tombstones. With ':' appended, it is the
	// prefix of the region's other keys.
	hash   string
	wake   chan struct{}
	checks chan struct{} // wakes verifyLoop
	sweeps chan struct{}

	mu      sync.Mutex // guards the fields below
	queue   changeBatch
	writing changeBatch
	bytes   int64  // size of the keys and values in queue
	values  int    // number of values in the queue, without removals
	seq     uint64 // sequence number of the last queued change
	done    uint64 // all changes up to this sequence number are written or discarded
	settled chan struct{}
	floors  format.Floors // the range tombstones read from the server
	known   bool          // floors is up to date
	asked   uint64        // incremented whenever floors becomes outdated, to detect stale replies
	peers   format.Floors // range tombstones of peers, which may not be on the server yet
	// strings holds this node's range removals whose keys are still being deleted from the server.
	// A plain string has no stamp, so any that they match counts as removed until then.
	strings format.Floors
	// range tombstones that a full server could not store, and whose keys were deleted directly
	swept format.Floors
	stale cache.Stamp // versions up to this stamp are ignored; see Server.distrust
	// gone holds, for each key, the stamp up to which its versions are ignored because they are
	// removed or outdated. When gone[0] is full it replaces gone[1], which bounds their size.
	gone     [2]map[string]cache.Stamp
	own      map[string]time.Time // when this node last wrote each recently written key
	check    map[string]struct{}  // invalidated keys that wait to be compared with the server
	checkAll bool
	count    counters
	oldest   time.Time // when the oldest queued change was made
}

type counters struct {
	hits, misses, expired, written, removed, lost, wiped, failures, invalidations, kept, dropped, odd uint64
}

// A changeBatch holds queued changes, with only the newest version of each key.
type changeBatch struct {
	notes map[string]cache.Element
	// ends holds, for a queued collection, the earlier removal of its key. The removal is written
	// too, since the server may have older members that would otherwise be merged into the
	// collection.
	ends   map[string]cache.Element
	floors format.Floors
	seq    uint64
}

func newBatch() changeBatch {
	return changeBatch{notes: map[string]cache.Element{}, ends: map[string]cache.Element{}, floors: format.Floors{}}
}

func (b *changeBatch) size() int { return len(b.notes) + len(b.floors) }

// tombstoneTTL returns how long the server keeps the tombstone of a key.
func (t *Tier) tombstoneTTL() time.Duration {
	if t.c.ByStamp {
		return max(t.c.Retention, 2*maxWriteDelay)
	}
	return 2 * maxWriteDelay
}

func (t *Tier) key(key string) string { return t.hash + ":" + key }

// Fetch looks up a key in the write queue, and then on the server. It waits for Config.Timeout at
// most.
func (t *Tier) Fetch(ctx context.Context, _, key string) (cache.Element, bool, error) {
	own, queued := t.queuedVersion(key)
	if queued && !hasMembers(&own) {
		return t.serveIfLive(own)
	}
	ctx, cancel := t.s.requestContext(ctx, t.s.c.Timeout)
	defer cancel()
	var e cache.Element
	err := t.learnFloors(ctx)
	if err == nil {
		e, err = t.read(ctx, key, t.unwritten(key)...)
	}
	switch {
	case err == nil:
		return t.serveIfLive(e)
	// The server failed, so serve the collection from the write queue. It lacks only the members
	// that other nodes have changed.
	case queued:
		return t.serveIfLive(own)
	}
	return cache.Element{}, false, err
}

// unwritten returns the queued versions of a key, the oldest first.
func (t *Tier) unwritten(key string) (versions []cache.Element) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range []*changeBatch{&t.writing, &t.queue} {
		for _, of := range []map[string]cache.Element{b.ends, b.notes} {
			if e, ok := of[key]; ok {
				versions = append(versions, e)
			}
		}
	}
	return versions
}

// Look reads a key for diagnosis. It does not count as a hit or miss, and also returns versions
// that are not served: KnownExpired, and KnownTombstone for a removal. waits reports whether the
// element is still in the write queue.
func (t *Tier) Look(ctx context.Context, key string) (e cache.Element, state cache.KnownState, waits bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.s.c.Timeout)
	defer cancel()
	if e, waits = t.queuedVersion(key); !waits {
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
	case t.hasExpired(&e, now):
		return e, cache.KnownExpired, waits, nil
	}
	return e, cache.KnownLive, waits, nil
}

// hasExpired reports whether an element has expired.
func (t *Tier) hasExpired(e *cache.Element, now int64) bool {
	return e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
}

// queuedVersion returns the queued element of a key. ok is false if there is none, if the server is
// known to have a newer version, or if a peer has removed the key.
func (t *Tier) queuedVersion(key string) (e cache.Element, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok = t.queuedVersionLocked(key)
	return e, ok && !t.goneByLocked(&e)
}

func (t *Tier) queuedVersionLocked(key string) (e cache.Element, ok bool) {
	e, ok = t.queue.notes[key]
	if !ok {
		e, ok = t.writing.notes[key]
	}
	return e, ok
}

// serveIfLive returns a version unless it is removed or expired, and counts the hit or miss.
func (t *Tier) serveIfLive(e cache.Element) (cache.Element, bool, error) {
	now := t.s.c.Now().UnixMilli()
	over := e.Attr != nil && t.hasExpired(&e, now)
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

// coveredLocked reports whether a range tombstone covers a version, or the version is too old to be
// trusted.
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

// read fetches the versions of a key from the server, and merges them with the given unwritten
// versions. The result has a nil Attr if the key is absent or removed.
func (t *Tier) read(ctx context.Context, key string, unwritten ...cache.Element) (e cache.Element, err error) {
	cl, err := t.s.dataClient()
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

// readString reads a plain string that another program has written. A string has no stamp, so it
// gets a new stamp as if it had just been written.
func (t *Tier) readString(ctx context.Context, key string) (e cache.Element, err error) {
	cl, err := t.s.dataClient()
	if err != nil {
		return e, err
	}
	// Ignore a string that a pending range removal covers. Check before the read as well as after
	// it. Otherwise the removal could finish just after the read, and the removed value would be
	// served.
	if t.awaitsSweep(key) {
		return e, nil
	}
	k := t.key(key)
	res := cl.DoMulti(ctx, cl.B().Get().Key(k).Build(), cl.B().Pttl().Key(k).Build())
	v, err := res[0].ToString()
	left, lerr := res[1].AsInt64()
	switch {
	case isNil(err) || isKind(err, "WRONGTYPE"): // The key has changed again, or is neither a string nor a hash.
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
	cl, err := t.s.dataClient()
	if err != nil {
		return err
	}
	names, err := cl.Do(ctx, cl.B().Hkeys().Key(t.hash).Build()).AsStrSlice()
	if err != nil {
		return t.s.failed(fmt.Errorf("range tombstones: %w", err))
	}
	f, _ := format.ParseFloors(names)
	t.adoptFloors(f, asked)
	return nil
}

// adoptFloors stores the range tombstones read from the server, and passes the new ones to the
// region. The second argument is the value of t.asked before the read. If t.asked has changed
// since, so have the server's tombstones, and they will be read again.
func (t *Tier) adoptFloors(f format.Floors, asked uint64) {
	t.mu.Lock()
	var news []cache.Element
	for k, s := range f {
		if s.Compare(t.floors[k]) > 0 && s.Compare(t.peers[k]) > 0 && s != t.queue.floors[k] && s != t.writing.floors[k] {
			news = append(news, cache.Element{Key: cache.FloorKey(k.Op, k.Name), Stamp: s, State: cache.Floor})
		}
	}
	// Keep the known tombstones too, since two replies may arrive out of order.
	for k, s := range t.floors {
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
