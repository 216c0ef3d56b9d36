// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"strconv"
	"unsafe"

	"lateral/cache"
	"lateral/internal/collection"
)

// Most writes add a key, or change a live element that their writer knew and keep its attributes.
// None of the rules for merges, lifetimes and tombstones applies then, so the entry is written in
// place, with one lookup and no copy of a command or an element. In any other case the functions
// here return false, having changed nothing, and the caller takes the general path (putLocked).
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
	change cache.Change
	digits [20]byte
	editor Editor
	flat   *collection.FlatEditor
}

func (s *shard) reused() *scratch {
	if s.scratch == nil {
		s.scratch = new(scratch)
	}
	return s.scratch
}

// InPlace reports whether the region allows changes in place now.
func (r *Region) InPlace() bool { return r.simple && !r.Watched() }

// begin locks the shard of a key, if the region allows changes in place. end must follow then.
func (u *update) begin(r *Region, now int64, key string, more bool) bool {
	if !r.InPlace() {
		return false
	}
	u.r, u.now, u.more, u.hash = r, now, more, hashOf(key, r.seed)
	u.s = r.mem.shard(u.hash)
	if u.s.lock(); r.Watched() {
		u.s.unlock()
		return false
	}
	u.e, u.slot = u.s.find(key, uint32(u.hash))
	return true
}

func (u *update) absent() bool { return u.e == nil || u.e.state == pushedOut }

// holds reports whether the entry is a live value of a form, with nothing special about it.
func (u *update) holds(form cache.Form) bool {
	e := u.e
	return e != nil && e.state == cache.Live && e.form == form && e.under() == nil && e.shared == u.r.mode.Replicated() &&
		(e.attr.Lateral || !e.shared) && e.attr.Written.IsZero() && (e.attr.LifeFrom == 0 || !u.r.plain()) && (e.attr.Eternal || !e.expired(u.now))
}

func (u *update) end(stored bool) bool {
	if stored {
		u.r.invalid.add(u.hash, u.now)
		u.s.puts++
		u.r.wrote(u.e.key())
	}
	u.s.unlock()
	u.r.mem.evict()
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
	if u.r.mode.Replicated() {
		u.turn = u.r.clock.Begin()
	}
	return u.r.clock.Next(u.now)
}

func (u *update) send(replaced cache.Stamp, value string) {
	if r, e := u.r, u.e; e.shared {
		c := &u.s.reused().change
		el := &c.Element
		c.Op, c.Region, c.Replaced, c.More = cache.Put, r.s.Name, replaced, u.more
		el.Key, el.Value.Bytes, el.Value.Form, el.Attr, el.Stamp, el.Accessed = e.key(), value, e.form, e.attr, e.stamp(), u.now
		r.log.Append(c)
		el.Key, el.Value.Bytes = "", ""
		r.clock.End(u.turn)
	}
}

// restamp accounts for a new value. The checksums are those of a collection, before and after.
func (u *update) restamp(stamp cache.Stamp, accessed int64, grown int, before, after uint64) {
	t, e, old := u.r.mem, u.e, u.e.stamp()
	e.time = stamp.Time
	if t.written(u.s, e, accessed, u.now); grown != 0 { // the counter is shared by all shards
		t.bytes.Add(int64(grown))
	}
	if stamp.Node != old.Node {
		e.traits = t.traits.withWriter(e.traits, stamp.Node)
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

// setBytes replaces the value. whole is that of cache.Command.
func (u *update) setBytes(value, whole string, held any, stamp cache.Stamp, accessed int64) {
	e, before := u.e, u.e.dataLen()
	if e.setValue(value, whole); e.extra != nil {
		e.extra.held = held
	} else if held != nil {
		e.traits = u.r.mem.traits.get(e.attr, e.writer, extra{held: held})
	}
	u.restamp(stamp, accessed, e.dataLen()-before, 0, 0)
}

func (u *update) overwrite(value, whole string, held any) {
	old := u.e.stamp()
	u.setBytes(value, whole, held, u.nextStamp(), u.now)
	u.send(old, u.e.bytes())
}

// takes reports whether put may be called.
func (u *update) takes(key string, size int, a *cache.Attributes) bool {
	if !u.absent() {
		return u.fits(size) && u.holds(cache.FormBytes) && u.has(a)
	}
	return u.fits(size) && u.r.s.MaxObjects != 0 && len(key) <= cache.MaxKey && !cache.IsPrefix(key) && checkKey(key) == nil &&
		(a == nil || a.Lateral == u.r.attr.Lateral && a.LifeFrom == 0 && a.Written.IsZero() && a.Tags == "")
}

func (u *update) put(key, value, whole string, object any, attr *cache.Attributes) {
	if !u.absent() {
		u.overwrite(value, whole, object)
		return
	}
	var h held
	private := whole == "" && value != "" && len(key)+len(value) <= maxPrivate
	if private {
		h.whole = privateCopy(key, value)
	} else {
		h.whole = joined(key, value, whole)
	}
	h.Key, h.Value.Bytes, h.Value.Held = h.whole[:len(key)], h.whole[len(key):], object
	h.Attr, h.Stamp, h.Accessed, h.shared = u.r.attributes(attr), u.nextStamp(), u.now, u.r.mode.Replicated()
	if u.e = u.r.mem.storeAt(u.s, u.e, u.slot, &h, u.hash, u.now); h.shared {
		u.r.digest.Add(h.Key, h.Stamp)
	}
	if private {
		u.e.length |= privateBit
	}
	u.send(cache.Stamp{}, h.Value.Bytes)
}

// PutBytes is a Put by the application. It copies key and value.
func (r *Region) PutBytes(now int64, key, value string, attr *cache.Attributes, more bool) bool {
	var u update
	var whole string
	if len(value) > maxPrivate && r.InPlace() { // too long to copy under the lock
		whole = key + value
		value = whole[len(key):]
	}
	if !u.begin(r, now, key, more) {
		return false
	}
	if !u.takes(key, len(key)+len(value), attr) {
		return u.end(false)
	}
	u.put(key, value, whole, nil, attr)
	return u.end(true)
}

func (u *update) canRewrite() bool { return u.keepsLife() || u.e.attr == u.r.attr && !u.r.plain() }

// rewrite stores bytes that were computed from the old ones, and keeps the lifetime.
func (u *update) rewrite(value []byte) {
	if u.s.hits.Add(1); u.e.attr == u.r.attr {
		u.e.traits = u.r.mem.traits.get(u.r.kept, u.e.writer, extra{})
	}
	u.overwrite(unsafe.String(&value[0], len(value)), "", nil)
}

// Count replaces a text by the decimal number that next makes of it, and keeps its lifetime. next
// must not keep the text.
func (r *Region) Count(now int64, key string, more bool, next func(old string) (n int64, ok bool)) bool {
	var u update
	if !u.begin(r, now, key, more) {
		return false
	}
	if !u.holds(cache.FormBytes) || !u.fits(len(key)+len("-9223372036854775808")) || !u.canRewrite() {
		return u.end(false)
	}
	n, ok := next(u.e.bytes())
	if ok {
		u.rewrite(strconv.AppendInt(u.s.reused().digits[:0], n, 10))
	}
	return u.end(ok)
}

func (u *update) collection() *collection.Collection { return u.e.extra.held.(*collection.Collection) }

// ownCollection returns the collection for a change in place.
func (u *update) ownCollection() *collection.Collection {
	if !u.e.private() {
		u.e.extra.held = u.collection().Fork()
		u.e.length |= privateBit
	}
	return u.collection()
}

func (u *update) merge(d *collection.Delta, stamp cache.Stamp, arrived uint64, accessed int64) {
	c := u.ownCollection()
	size, checksum := c.Size(), c.Checksum()
	u.r.applyDelta(c, d, arrived)
	u.restamp(stamp, accessed, c.Size()-size, checksum, c.Checksum())
}

// putInPlace is putLocked for these cases.
func (r *Region) putInPlace(now int64, c *cache.Command, hash uint64) (stamp cache.Stamp, ok bool) {
	if !r.InPlace() || c.Op != cache.Put {
		return stamp, false
	}
	u := update{r: r, s: r.mem.shard(hash), hash: hash, now: now, more: c.More}
	if u.e, u.slot = u.s.find(c.Key, uint32(hash)); !u.absent() {
		stamp = u.e.stamp()
	}
	switch {
	case c.Seen != nil && *c.Seen != stamp:
	case foreign(c):
		return c.Stamp, u.holds(c.Value.Form) && u.has(c.Attr) && u.receive(c)
	case c.Origin == cache.Application && c.Value.Form == cache.FormBytes && u.takes(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr):
		u.put(c.Key, c.Value.Bytes, c.Whole, c.Value.Held, c.Attr)
		return u.e.stamp(), true
	}
	return stamp, false
}

// receive applies a peer's put that follows the version held here.
func (u *update) receive(c *cache.Command) bool {
	r, e, accessed := u.r, u.e, min(u.now, max(c.Accessed, c.Stamp.UnixMilli()))
	if c.Origin != cache.FromLateral || !e.shared || c.Replaced != e.stamp() || !e.stamp().Before(c.Stamp) ||
		e.attr.Expired(c.Stamp.UnixMilli(), accessed, u.now) || r.overAge(u.now, c) {
		return false
	}
	if u.replacedBy(c) && u.fits(len(c.Key)+len(c.Value.Bytes)) && r.clock.Observe(u.now, c.Stamp) {
		u.setBytes(c.Value.Bytes, c.Whole, c.Value.Held, c.Stamp, accessed)
		return true
	}
	d, ok := c.Value.Held.(*collection.Delta)
	if !ok || !u.keepsLife() || !u.collection().Continues(d) || !u.fits(int(e.size())+d.Size()) ||
		r.validLife(e.attr, u.collection()) != e.attr || u.collection().Floor().Before(r.floors.over(c.Key, e.attr.Tags)) || !r.clock.Observe(u.now, c.Stamp) {
		return false
	}
	u.merge(d, c.Stamp, r.clock.Reached(u.now), max(accessed, e.lastAccess()))
	return true
}

// replacedBy reports whether a newer value of the entry's form leaves nothing of it.
func (u *update) replacedBy(c *cache.Command) bool {
	e := u.e
	if e.form != cache.FormHash || u.r.s.Join == nil {
		return e.form == cache.FormBytes
	}
	_, same := u.r.s.Join(cache.Element{Key: c.Key, Value: cache.Value{Bytes: e.bytes(), Form: e.form}, Attr: e.attr, Stamp: e.stamp()},
		cache.Element{Key: c.Key, Value: c.Value, Attr: e.attr, Stamp: c.Stamp})
	return same
}
