// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/cache"
)

// An entry is an element as memory holds it, in one cache line. Key and value share one
// allocation.
type entry struct {
	data     *byte // the key, then the bytes of the value; a string would take four bytes more
	extra    *extra
	attr     *cache.Attributes // nil in a free slot
	stamp    cache.Stamp
	accessed uint64 // ms << tickBits, and bits of the policy; readers write it atomically
	dataLen  uint32
	keyLen   uint32
	hash     uint32
	state    cache.State
	form     cache.Form
	shared   bool // see held.shared
	mark     bool // byMRU: read since it was put; else see held.covers
}

// extra has what an entry of plain bytes does not need.
type extra struct {
	held  any
	under *aside
	// private says that no reader has seen the collection in held, so it may be changed in place.
	private atomic.Bool
}

// tickBits order accesses within one millisecond.
const tickBits = 16

func isLive(s cache.State) bool { return s == cache.Live }

func (e *entry) key() string   { return unsafe.String(e.data, e.keyLen) }
func (e *entry) bytes() string { return unsafe.String(e.data, e.dataLen)[e.keyLen:] }

func (e *entry) setData(whole string) {
	e.data, e.dataLen = unsafe.StringData(whole), uint32(len(whole))
}

func (e *entry) setExtra(held any, under *aside) {
	if e.extra = nil; held != nil || under != nil {
		e.extra = &extra{held: held, under: under}
	}
}

// share returns the Go value for use outside the shard's lock.
func (e *entry) share() any {
	if e.extra == nil {
		return nil
	}
	if e.extra.private.Load() {
		e.extra.private.Store(false)
	}
	return e.extra.held
}

// under returns the version that the entry hides, or nil.
func (e *entry) under() *aside {
	if e.extra == nil {
		return nil
	}
	return e.extra.under
}

func (e *entry) place() cache.Stamp {
	if u := e.under(); u != nil {
		return u.stamp
	}
	return e.stamp
}

func (e *entry) lastAccess() int64 { return int64(atomic.LoadUint64(&e.accessed) >> tickBits) }

func (e *entry) expired(now int64) bool {
	return e.attr.Expired(e.stamp.UnixMilli(), e.lastAccess(), now)
}

// load fills in an element. Returning one would copy its 96 bytes at every level of the call.
func (e *entry) load(el *cache.Element) {
	el.Key, el.Value.Bytes, el.Value.Held, el.Value.Form = e.key(), e.bytes(), e.share(), e.form
	el.Attr, el.Stamp, el.Accessed, el.State = e.attr, e.stamp, e.lastAccess(), e.state
}

func (e *entry) version() (h held) {
	e.load(&h.Element)
	h.shared, h.under, h.covers = e.shared, e.under(), e.mark
	return h
}

// size counts the bytes of key and value.
func (e *entry) size() int64 {
	if e.form != cache.FormCollection || e.extra == nil {
		return int64(e.dataLen)
	}
	v := cache.Value{Bytes: e.bytes(), Held: e.extra.held, Form: e.form}
	return int64(int(e.keyLen) + v.Size())
}

// fill makes the entry hold h, except for its access and rank.
func (e *entry) fill(h *held) {
	e.setData(joined(h.Key, h.Value.Bytes, h.whole))
	e.setExtra(h.Value.Held, h.under)
	e.keyLen, e.form = uint32(len(h.Key)), h.Value.Form
	e.attr, e.stamp, e.state, e.shared, e.mark = h.Attr, h.Stamp, h.State, h.shared, h.covers
}

// joined returns key and value in one string. A key alone is copied, too: it may be a part of
// something large that it would keep alive.
func joined(key, value, whole string) string {
	switch {
	case value == "":
		return strings.Clone(key)
	case len(whole) == len(key)+len(value) && whole[:len(key)] == key && unsafe.StringData(whole[len(key):]) == unsafe.StringData(value):
		return whole
	}
	return key + value
}
