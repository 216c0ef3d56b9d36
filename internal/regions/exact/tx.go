// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// A Tx is a private view of a region at a fixed time on the group's clock. On the leader, all its
// writes become one Raft log entry.
type Tx struct {
	r           *Region
	state       writeBuffer
	now         int64
	effects     []byte
	local       bool  // the Tx serves a local read, and is never committed
	atomicStart int   // length of effects when Atomically began
	aborted     error // the error passed to Abort in the current call of Atomically
	moving      bool  // writes may exceed the region's limits by a reserve; see AllowMoves
}

// MaxWrite is the size limit, in bytes, for a request and for the writes of one command,
// transaction or script.
const MaxWrite = 16 << 20

// Now returns the time against which the Tx checks expiry, in milliseconds on the group's clock.
func (tx *Tx) Now() int64 { return tx.now }

// Ahead returns how many milliseconds Now is ahead of this host's wall clock.
func (tx *Tx) Ahead() int64 { return tx.now - tx.r.c.Group.Wall() }

// Len returns the number of elements.
func (tx *Tx) Len() int { return tx.state.count }

// Written returns the size of the effects recorded so far, in bytes.
func (tx *Tx) Written() int { return len(tx.effects) }

// Abort makes the current call of Atomically fail with err. If it is called more than once, the
// first error is kept. It returns that error.
func (tx *Tx) Abort(err error) error {
	tx.aborted = cmp.Or(tx.aborted, err)
	return tx.aborted
}

// Atomically calls f, and rolls back f's writes if f calls Abort, exceeds a limit or panics. A
// panic becomes an error, because otherwise the request would be retried and would stop one leader
// after another.
func (tx *Tx) Atomically(f func()) (err error) {
	tx.atomicStart, tx.aborted = len(tx.effects), nil
	tx.moving = false
	defer func() {
		if v := recover(); v != nil {
			tx.r.c.Log.Error("command in an exact region failed", "error", v)
			tx.Abort(fmt.Errorf("internal error: %v", v))
		}
		if err, tx.aborted = tx.aborted, nil; err != nil && len(tx.effects) > tx.atomicStart && !tx.local {
			// Roll back by replaying the batch's earlier effects on a clone of the committed state.
			before := tx.r.clone()
			if err := before.apply(string(tx.effects[:tx.atomicStart]), tx.r.c.Attr, nil); err != nil {
				panic(err)
			}
			tx.state, tx.effects = newWriteBuffer(before, nil), tx.effects[:tx.atomicStart]
		}
	}()
	f()
	return nil
}

// stampsPerMilli is the number of stamps that can be issued per millisecond. The limit keeps
// fencing tokens below 2^53 until the year 2109, so that Lua and JavaScript represent them exactly.
const stampsPerMilli = 2048

func (tx *Tx) stamp() cache.Stamp {
	s := cache.Stamp{Time: max(tx.state.lastStamp+1, cache.StampAt(tx.now, 0).Time), Node: writerID}
	if uint16(s.Time) >= stampsPerMilli {
		s = cache.StampAt(s.UnixMilli()+1, writerID)
	}
	tx.state.lastStamp = s.Time
	return s
}

// Fence returns the fencing token of the write with stamp s. Tokens increase with every write to a
// region.
func Fence(s cache.Stamp) int64 { return s.UnixMilli()*stampsPerMilli + int64(uint16(s.Time)) }

func (tx *Tx) expired(e *cache.Element) bool {
	return e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, tx.now)
}

func (tx *Tx) isLive(e *cache.Element) bool {
	return !tx.expired(e) && !collection.Over(&e.Value, tx.now)
}

// getLive returns the element stored under key, or nil if the key is absent or expired. It removes
// an expired key or expired hash fields as it finds them.
func (tx *Tx) getLive(key string) *cache.Element {
	e := tx.state.get(key)
	if e != nil && tx.expired(e) {
		tx.expire(e)
		return nil
	}
	if c := collectionOf(e); c != nil && c.Due(tx.now) {
		return tx.expireFields(e)
	}
	return e
}

func (tx *Tx) expire(e *cache.Element) {
	tx.effects = appendEffect(tx.effects, effectExpired, cache.Remove, cache.Element{Key: e.Key, Stamp: e.Stamp})
	tx.state.replace(e, nil)
}

// Get returns the element stored under key unless it has expired. On the leader, it also restarts
// the element's idle timeout.
func (tx *Tx) Get(key string) (cache.Element, bool) {
	e := tx.getLive(key)
	if e == nil {
		return cache.Element{}, false
	}
	if !e.Attr.Eternal && e.Attr.MaxIdle > 0 && e.Accessed < tx.now && !tx.local {
		tx.store(effectTouch, e, *e, cache.Value{})
	}
	return *e, true
}

// store replaces old, which may be nil, with e, and records an effect of the given kind. The last
// argument is the value to put in the effect: the whole value, a delta, or nothing.
func (tx *Tx) store(kind uint64, old *cache.Element, e cache.Element, sent cache.Value) {
	e.Accessed = tx.now
	effect := e
	effect.Value = sent
	tx.effects = appendEffect(tx.effects, kind, cache.Put, effect)
	tx.state.replace(old, &e)
}

// Scan returns about n keys, starting at the cursor from. It also returns the next cursor, which is
// 0 when the scan is complete.
func (tx *Tx) Scan(from uint64, n int) (keys []string, next uint64) {
	tx.state.materialize().byHash.Ascend(indexEntry{order: from}, func(e indexEntry) bool {
		if len(keys) >= max(n, 1) && e.order != from {
			next = e.order
			return false
		}
		if from = e.order; tx.isLive(e.Element) {
			keys = append(keys, e.key)
		}
		return true
	})
	return keys, next
}

// Do executes a command within the transaction.
func (tx *Tx) Do(c cache.Command) (rep cache.Reply, err error) {
	if err := cmp.Or(tx.aborted, tx.r.c.Check(c)); err != nil {
		return rep, err
	}
	switch {
	case c.Op == cache.Get, c.Op == cache.Touch:
		if rep.Element, rep.Found = tx.Get(c.Key); c.Op == cache.Touch {
			rep.Stamp, rep.Element = rep.Element.Stamp, cache.Element{}
		}
	case c.Op == cache.Keys, c.Op == cache.GetMatching:
		return tx.matching(c.Op, c.Pattern)
	case c.Op == cache.RemoveAll, c.Op == cache.RemoveGroup, c.Op == cache.RemoveTag, c.Op == cache.Remove && cache.IsPrefix(c.Key):
		rep.Stamp = tx.logRemoval(c.Op, c.Key)
		rep.Count = tx.state.removeMany(c.Op, c.Key)
		rep.Found = rep.Count > 0
	default:
		rep, err = tx.write(&c, tx.getLive(c.Key))
	}
	if len(tx.effects)-tx.atomicStart > MaxWrite {
		return rep, tx.Abort(errTooLarge)
	}
	return rep, err
}

var errTooLarge = fmt.Errorf("%w: a command, transaction or script in an exact region may send and write at most %d MiB", cache.ErrTooLarge, MaxWrite>>20)

// write executes a command that changes a single key. old is the key's live element, or nil.
func (tx *Tx) write(c *cache.Command, old *cache.Element) (rep cache.Reply, err error) {
	if old != nil {
		rep = cache.Reply{Found: true, Element: *old, Stamp: old.Stamp}
	}
	// A conditional write does nothing if the key has changed since the caller saw it, or, for
	// PutIfAbsent, if the key exists.
	if rep.Conflict = c.Seen != nil && *c.Seen != rep.Stamp; rep.Conflict || c.Op == cache.PutIfAbsent && rep.Found {
		return rep, nil
	}
	attr := cmp.Or(c.Attr, tx.r.c.Attr)
	// If the TTL's start time (LifeFrom) is later than any stamp issued here, it comes from another
	// clock. Drop it, or it would advance this region's stamps.
	if attr.LifeFrom > max(tx.state.lastStamp, cache.OwnLife) {
		attr = new(*attr)
		attr.LifeFrom = 0
	}
	switch c.Op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		e := cache.Element{Key: c.Key, Value: c.Value, Attr: attr, Stamp: tx.stamp()}
		return cache.Reply{Stamp: e.Stamp}, tx.put(e, old)
	case cache.Take:
		if rep.Found {
			tx.remove(old)
		}
		return rep, nil
	case cache.Remove:
		if rep.Found {
			rep.Stamp = tx.remove(old)
		}
	case cache.Expire:
		if rep.Found {
			rep.Element.Attr = old.Attr.WithLife(&cache.Element{Attr: attr, Stamp: tx.stamp()})
			tx.store(effectTTL, old, rep.Element, cache.Value{})
		}
	default:
		return cache.Reply{}, fmt.Errorf("an exact region does not support %s", c.Op)
	}
	return cache.Reply{Found: rep.Found, Stamp: rep.Stamp}, nil
}

func (tx *Tx) logRemoval(op cache.Op, name string) cache.Stamp {
	s := tx.stamp()
	tx.effects = appendEffect(tx.effects, effectPlain, op, cache.Element{Key: name, Stamp: s})
	return s
}

func (tx *Tx) remove(e *cache.Element) cache.Stamp {
	tx.state.replace(e, nil)
	return tx.logRemoval(cache.Remove, e.Key)
}

// After Tx.AllowMoves, writes may exceed MaxObjects and MaxBytes by 1/moveReservePart. So that at
// least one move fits, the reserve also includes minMoveKeys keys and MaxWrite bytes.
const (
	moveReservePart = 8
	minMoveKeys     = 16
)

// AllowMoves sets whether the following writes may exceed the region's limits by a reserve. It is
// meant for commands that shrink or move data: a move writes before it removes, and its destination
// may be a new key. Without the reserve, a full queue could not be drained.
func (tx *Tx) AllowMoves(allow bool) { tx.moving = allow }

// put replaces old, which may be nil, with e. It aborts the transaction if the region is full.
func (tx *Tx) put(e cache.Element, old *cache.Element) (err error) {
	if held := collectionOf(old); held != nil {
		e.Value = held.KeepingTTLs(e.Value)
	}
	// For a collection, compute a delta, so that the log need not carry the whole value.
	var delta *collection.Delta
	if e.Value.Form == cache.FormCollection {
		if e.Value, delta, err = applyEdit(&e, old); err != nil {
			return err
		}
	}
	// Enforce the region's limits. A write that does not grow the region is allowed even when it is
	// full.
	var moreKeys, moreBytes int64
	if tx.moving {
		moreKeys = int64(tx.r.c.MaxObjects)/moveReservePart + minMoveKeys
		moreBytes = tx.r.c.MaxBytes/moveReservePart + MaxWrite
	}
	switch c, grows := &tx.r.c, sizeOf(&e)-sizeOf(old); {
	case old == nil && c.MaxObjects >= 0 && int64(tx.Len()) >= int64(c.MaxObjects)+moreKeys:
		return tx.Abort(fmt.Errorf("%w: it has %d keys (MaxObjects)", cache.ErrFull, c.MaxObjects))
	case grows > 0 && tx.state.bytes+grows > c.MaxBytes+moreBytes:
		tx.r.refusedBytes.Store(grows)
		return tx.Abort(fmt.Errorf("%w: it may hold %d bytes (MaxBytes)", cache.ErrFull, c.MaxBytes))
	case delta != nil:
		tx.store(effectDelta, old, e, delta.Value())
	default:
		tx.store(effectPlain, old, e, e.Value)
	}
	return nil
}

// applyEdit returns the value that results from writing the collection in e. If the write modifies
// the collection in old, it also returns the change as a delta. Otherwise the delta is nil.
func applyEdit(e, old *cache.Element) (cache.Value, *collection.Delta, error) {
	edit, ok := e.Value.Held.(*collection.Edit)
	if !ok {
		whole, err := collection.Of(e.Value, e.Stamp)
		if err != nil {
			return cache.Value{}, nil, err
		}
		edit = whole.Copy()
	}
	if flat, ok := edit.Flat(cache.Stamp{}, false); ok {
		return flat, nil, nil
	}
	onto := edit.Base()
	delta := edit.Commit(onto, e.Stamp, 0)
	next := onto.Merge(delta, 0).Value()
	if old == nil || old.Value.Held != onto {
		delta = nil
	}
	return next, delta, nil
}

func (tx *Tx) matching(op cache.Op, pattern string) (rep cache.Reply, err error) {
	matches, err := cache.KeyPattern(pattern)
	if err != nil {
		return rep, err
	}
	for e := range tx.state.materialize().byHash.Scan {
		switch {
		case !tx.isLive(e.Element) || !matches(e.key):
		case op == cache.Keys:
			rep.Keys = append(rep.Keys, e.key)
		default:
			rep.Elements = append(rep.Elements, *e.Element)
			collection.DropExpired(&rep.Elements[len(rep.Elements)-1], tx.now)
		}
	}
	slices.Sort(rep.Keys)
	slices.SortFunc(rep.Elements, func(a, b cache.Element) int { return strings.Compare(a.Key, b.Key) })
	rep.Count = len(rep.Keys) + len(rep.Elements)
	return rep, nil
}
