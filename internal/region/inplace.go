// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"strconv"
	"unsafe"

	"lateral/cache"
	"lateral/internal/collection"
)

// Most writes change a live element that their writer knew, and keep its attributes. None of the
// rules for merges, lifetimes and tombstones applies then, so the entry is changed in place, with
// one lookup and no copy of a command or an element. In any other case the functions here return
// false, having changed nothing, and the caller takes the general path (putLocked).
// TestInPlaceAsPut compares the two.

// An update is an entry whose shard is locked.
type update struct {
	r          *Region
	s          *shard
	e          *entry
	slot       uint32
	hash, turn uint64
	now        int64
	more       bool // see cache.Command.More
}

// A changeLog is an auxiliary that copies what it needs of a change, the bytes included.
type changeLog interface{ Append(*cache.Change) }

// scratch has what an update would otherwise allocate.
type scratch struct {
	change  cache.Change
	edit    collection.Edit
	encoded [512]byte
}

func (s *shard) reused() *scratch {
	if s.scratch == nil {
		s.scratch = new(scratch)
	}
	return s.scratch
}

// begin locks the entry of a key, if it can be changed in place. end must follow then.
func (u *update) begin(r *Region, now int64, key string, form cache.Form, more bool) bool {
	if !r.simple || r.Watched() {
		return false
	}
	u.r, u.now, u.more, u.hash = r, now, more, hashOf(key, r.seed)
	u.s = r.mem.shard(u.hash)
	if u.s.lock(); u.find(key, form) {
		return true
	}
	u.s.unlock()
	return false
}

func (u *update) find(key string, form cache.Form) bool {
	e, slot := u.s.find(key, uint32(u.hash))
	u.e, u.slot = e, slot
	return e != nil && e.state == cache.Live && e.form == form && e.under() == nil && e.shared == (u.r.mode == Replicate) && !u.r.Watched() &&
		(e.attr.Lateral || !e.shared) && e.attr.Written.IsZero() && (e.attr.LifeFrom == 0 || !u.r.plain()) && (e.attr.Eternal || !e.expired(u.now))
}

func (u *update) end(stored bool) bool {
	if stored {
		u.r.invalid.add(u.hash, u.now)
		u.s.puts++
	}
	if u.s.unlock(); u.r.mem.maxBytes > 0 {
		u.r.mem.evict()
	}
	return stored
}

func (u *update) fits(size int) bool {
	return size <= cache.MaxValue && (u.r.mem.maxBytes <= 0 || int64(size) <= u.r.mem.maxBytes)
}

func (u *update) has(attr *cache.Attributes) bool {
	attr = cmp.Or(attr, u.r.attr)
	return u.e.attr == attr || *u.e.attr == *attr
}

// keepsLife reports whether the entry has the attributes of a write that keeps the lifetime.
func (u *update) keepsLife() bool {
	a, own := u.e.attr, u.r.attr
	return a == u.r.kept || a.LifeFrom > cache.OwnLife && !a.Eternal && !sameLife(a, own) &&
		a.Tags == own.Tags && a.Size == own.Size && a.Spool == own.Spool && a.Lateral == own.Lateral && a.Remote == own.Remote
}

// nextStamp begins a write of this node, which send ends.
func (u *update) nextStamp() cache.Stamp {
	if u.e.shared {
		u.turn = u.r.clock.Begin()
	}
	return u.r.clock.Next(u.now)
}

func (u *update) send(replaced cache.Stamp, value string) {
	if r, e := u.r, u.e; e.shared {
		c := &u.s.reused().change
		el := &c.Element
		c.Op, c.Region, c.Replaced, c.More = cache.Put, r.s.Name, replaced, u.more
		el.Key, el.Value.Bytes, el.Value.Form, el.Attr, el.Stamp, el.Accessed = e.key(), value, e.form, e.attr, e.stamp, u.now
		r.log.Append(c)
		el.Key, el.Value.Bytes = "", ""
		r.clock.End(u.turn)
	}
}

// restamp accounts for a new value. The checksums are those of a collection, before and after.
func (u *update) restamp(stamp cache.Stamp, accessed int64, grown int, before, after uint64) {
	t, e, old := u.r.mem, u.e, u.e.stamp
	e.stamp = stamp
	if t.written(u.s, e, accessed, u.now); grown != 0 { // the counter is shared by all shards
		t.bytes.Add(int64(grown))
	}
	if stamp.Node != old.Node {
		u.s.rerank(t.policy, e, u.slot, cache.Live)
	}
	if e.shared {
		if e.attr.LifeFrom > cache.OwnLife {
			old, stamp = cache.VersionOf(old, e.attr, cache.Live), cache.VersionOf(stamp, e.attr, cache.Live)
		}
		old.Node ^= cache.NodeID(before)
		stamp.Node ^= cache.NodeID(after)
		u.r.digest.Replace(e.key(), old, stamp)
	}
}

func (u *update) setBytes(whole string, held any, stamp cache.Stamp, accessed int64) {
	grown := len(whole) - int(u.e.dataLen)
	u.e.setData(whole)
	u.e.setExtra(held, nil)
	u.restamp(stamp, accessed, grown, 0, 0)
}

func (u *update) write(whole string, held any) bool {
	if !u.fits(len(whole)) {
		return false
	}
	old := u.e.stamp
	u.setBytes(whole, held, u.nextStamp(), u.now)
	u.send(old, whole[u.e.keyLen:])
	return true
}

// Replace is a Put of bytes by the application. whole is the key and the value, and is kept.
func (r *Region) Replace(now int64, whole string, keyLen int, attr *cache.Attributes, more bool) bool {
	var u update
	return u.begin(r, now, whole[:keyLen], cache.FormBytes, more) && u.end(u.has(attr) && u.write(whole, nil))
}

// Count replaces a text by the decimal number that next makes of it, and keeps its lifetime.
func (r *Region) Count(now int64, key string, more bool, next func(old string) (n int64, ok bool)) bool {
	var u update
	if !u.begin(r, now, key, cache.FormBytes, more) {
		return false
	}
	var digits [20]byte
	n, ok := next(u.e.bytes())
	if ok = ok && u.keepsLife() && u.write(key+string(strconv.AppendInt(digits[:0], n, 10)), nil); ok {
		u.s.hits.Add(1)
	}
	return u.end(ok)
}

// Edit changes a collection as f says, unless that returns false. f runs under the shard's lock,
// and must keep neither the edit nor its base.
func (r *Region) Edit(now int64, key string, kind collection.Kind, more bool, f func(*collection.Edit) bool) (done bool) {
	var u update
	if !u.begin(r, now, key, cache.FormCollection, more) {
		return false
	}
	c := u.collection()
	if c.Kind() != kind || !u.keepsLife() {
		return u.end(false)
	}
	edit := &u.s.reused().edit
	edit.Begin(c)
	if done = f(edit) && edit.Len() > 0 && u.fits(len(key)+c.Size()+edit.Size()); done {
		u.s.hits.Add(1)
	}
	stored := done && edit.Changed()
	if stored {
		old, stamp := u.e.stamp, u.nextStamp()
		delta := edit.Commit(c, stamp, 0)
		if u.merge(delta, stamp, stamp.Time, now); u.e.shared {
			b := delta.Append(u.s.scratch.encoded[:0])
			u.send(old, unsafe.String(&b[0], len(b)))
		}
	} else if done {
		r.mem.touch(u.s, u.e, now)
	}
	*edit = collection.Edit{}
	u.end(stored)
	return done
}

func (u *update) collection() *collection.Collection { return u.e.extra.held.(*collection.Collection) }

func (u *update) merge(d *collection.Delta, stamp cache.Stamp, arrived uint64, accessed int64) {
	c := u.collection()
	if x := u.e.extra; !x.private.Load() {
		c = c.Fork()
		x.held = c
		x.private.Store(true)
	}
	size, checksum := c.Size(), c.Checksum()
	u.r.applyDelta(c, d, arrived)
	u.restamp(stamp, accessed, c.Size()-size, checksum, c.Checksum())
}

// putInPlace is putLocked for these cases.
func (r *Region) putInPlace(now int64, c *cache.Command, hash uint64) (stamp cache.Stamp, ok bool) {
	u := update{r: r, s: r.mem.shard(hash), hash: hash, now: now, more: c.More}
	switch {
	case !r.simple || c.Op != cache.Put || !u.find(c.Key, c.Value.Form) || !u.has(c.Attr) || c.Seen != nil && *c.Seen != u.e.stamp:
		return stamp, false
	case foreign(c):
		ok = u.receive(c)
	default:
		ok = c.Origin == cache.Application && c.Value.Form == cache.FormBytes && u.write(joined(c.Key, c.Value.Bytes, c.Whole), c.Value.Held)
	}
	return u.e.stamp, ok
}

// receive applies a peer's put that follows the version held here.
func (u *update) receive(c *cache.Command) bool {
	r, e, accessed := u.r, u.e, min(u.now, max(c.Accessed, c.Stamp.UnixMilli()))
	if c.Origin != cache.FromLateral || !e.shared || c.Replaced != e.stamp || !e.stamp.Before(c.Stamp) ||
		e.attr.Expired(c.Stamp.UnixMilli(), accessed, u.now) || r.overAge(u.now, c) {
		return false
	}
	if e.form == cache.FormBytes && u.fits(len(c.Key)+len(c.Value.Bytes)) && r.clock.Observe(u.now, c.Stamp) {
		u.setBytes(joined(c.Key, c.Value.Bytes, c.Whole), c.Value.Held, c.Stamp, accessed)
		return true
	}
	d, ok := c.Value.Held.(*collection.Delta)
	if !ok || !u.keepsLife() || !u.collection().Continues(d) || !u.fits(int(e.size())+d.Size()) ||
		r.validLife(e.attr, u.collection()) != e.attr || d.Floor().Before(r.floors.over(c.Key, e.attr.Tags)) || !r.clock.Observe(u.now, c.Stamp) {
		return false
	}
	u.merge(d, c.Stamp, r.clock.Reached(u.now), max(accessed, e.lastAccess()))
	return true
}
