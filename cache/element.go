// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"time"
)

// A Form says how the bytes of a value are to be interpreted.
type Form uint8

// The forms of a value. Wire numbers: only append to this list.
const (
	FormBytes      Form = iota // plain bytes; text is UTF-8
	FormJava                   // a Java object stream that has no simpler form
	FormHash                   // fields with their own versions (package fields), which replicas merge one by one
	FormByteArray              // plain bytes that are a byte[] in Java instead of a String
	FormCollection             // a set, a sorted set, a list or a very large hash, as Redis clients write them
)

// A Value is the value of an element: immutable bytes, or a Go value with the codec that
// encodes it on demand.
type Value struct {
	Bytes string // immutable, hence a string
	Held  any    // the Go value, nil if only the bytes are known
	Form  Form
}

// collection is what a value of FormCollection holds inside a node, in place of its bytes.
type collection interface {
	Size() int
	Checksum() uint64
	Encode() string
}

func (v *Value) collection() collection {
	if v.Form != FormCollection {
		return nil
	}
	c, _ := v.Held.(collection)
	return c
}

// Size returns the length of the value's bytes; for a collection that is not encoded, an upper
// bound of it.
func (v *Value) Size() int {
	if c := v.collection(); c != nil {
		return c.Size()
	}
	return len(v.Bytes)
}

// Encoded returns the value with its bytes, which a collection gets only on demand.
func (v *Value) Encoded() Value {
	if c := v.collection(); c != nil {
		return Value{Bytes: c.Encode(), Form: FormCollection}
	}
	return *v
}

// Attributes are the rights and the lifetime of an element (JCS: engine.ElementAttributes).
// They are never changed once an element has them, so many elements can share them.
type Attributes struct {
	Eternal bool // never expires: MaxLife and MaxIdle are ignored
	Spool   bool // may go to disk
	Lateral bool // may be sent to peers
	Remote  bool // may be sent to a remote tier

	MaxLife time.Duration // since the write; ≤ 0 is unlimited
	MaxIdle time.Duration // since the last access; ≤ 0 is unlimited
	Size    int           // informational, as JCS carries it

	Tags string // what JoinTags returns; "" is none

	// LifeFrom is the time (Stamp.Time) at which the lifetime was set, if it was not set with
	// this value: later (Op Expire), or earlier, if the write kept the lifetime. MaxLife
	// counts from then. Replicas merge the lifetime separately from the value: the later
	// lifetime wins without changing the value. 0: it was set with the value; see also
	// OwnLife.
	LifeFrom uint64

	// Written is the stamp of the write or removal that created this state of the element, if
	// it has won against a later write to a hash that it had ended. The element's stamp is
	// then newer than that write (region.Join). Zero: it is the element's own stamp. Only
	// regions set it.
	Written Stamp
}

// OwnLife is the LifeFrom of a write that keeps the lifetime of an element that has none of
// its own: the region's lifetime starts again with the value, and is replaced by one that
// another member has set concurrently.
const OwnLife = 1

// DefaultAttributes are those of JCS: everything allowed, nothing expires.
var DefaultAttributes = Attributes{Eternal: true, Spool: true, Lateral: true, Remote: true, MaxLife: -1, MaxIdle: -1}

// Expired reports whether an element that was written and last accessed at the given times
// (milliseconds) has expired at now. A lifetime of T has ended when more than T has passed
// (JCS: CompositeCache.isExpired).
func (a *Attributes) Expired(written, accessed, now int64) bool {
	if a.Eternal {
		return false
	}
	if a.LifeFrom > OwnLife {
		written = Stamp{Time: a.LifeFrom}.UnixMilli()
	}
	return a.MaxLife > 0 && now-written > a.MaxLife.Milliseconds() ||
		a.MaxIdle > 0 && now-accessed > a.MaxIdle.Milliseconds()
}

// An Element is one key of a region with its value. Its creation time is the
// wall-clock part of its Stamp.
type Element struct {
	Key      string
	Value    Value
	Attr     *Attributes
	Stamp    Stamp
	Accessed int64 // last access, milliseconds since 1970
	State    State
}

// LifeTime returns the time (Stamp.Time) at which the element's lifetime was set.
func (e *Element) LifeTime() uint64 {
	if e.Attr != nil && e.Attr.LifeFrom > OwnLife {
		return e.Attr.LifeFrom
	}
	return e.Stamp.Time
}

// Written returns the stamp of the write or removal that created this state of the element:
// its own, or an older one (Attributes.Written).
func (e *Element) Written() Stamp {
	if e.Attr == nil || e.Attr.Written.IsZero() || e.Stamp.Before(e.Attr.Written) {
		return e.Stamp
	}
	return e.Attr.Written
}

// LifeBegan is LifeTime in milliseconds since 1970: MaxLife counts from then.
func (e *Element) LifeBegan() int64 { return Stamp{Time: e.LifeTime()}.UnixMilli() }

// Ends returns when the element expires if it is not accessed (ms since 1970); ok is false if
// it never does.
func (e *Element) Ends() (at int64, ok bool) {
	a := e.Attr
	if a == nil || a.Eternal {
		return 0, false
	}
	if a.MaxLife > 0 {
		at, ok = e.LifeBegan()+a.MaxLife.Milliseconds()+1, true
	}
	if a.MaxIdle > 0 {
		if idle := e.Accessed + a.MaxIdle.Milliseconds() + 1; !ok || idle < at {
			at, ok = idle, true
		}
	}
	return at, ok
}

// PlainAttr returns the element's attributes with a MaxLife that counts from its stamp, and
// without Written, for systems that know neither: JCS, remote tiers and earlier versions.
func (e *Element) PlainAttr() *Attributes {
	if e.Attr == nil || e.Attr.LifeFrom == 0 && e.Attr.Written.IsZero() {
		return e.Attr
	}
	a := *e.Attr
	a.LifeFrom, a.Written = 0, Stamp{}
	if a.MaxLife > 0 {
		a.MaxLife = max(a.MaxLife+time.Duration(e.LifeBegan()-e.Stamp.UnixMilli())*time.Millisecond, time.Millisecond)
	}
	return &a
}

// Version returns the stamp by which replicas compare their contents: that of the element,
// combined with its lifetime if that was set later, and with the members of a collection. It
// changes if any of these does.
func (e *Element) Version() Stamp {
	s := VersionOf(e.Stamp, e.Attr, e.State)
	if c := e.Value.collection(); c != nil {
		s.Node ^= NodeID(c.Checksum())
	}
	return s
}

// VersionOf is Element.Version for its parts.
func VersionOf(s Stamp, a *Attributes, state State) Stamp {
	if a == nil || a.LifeFrom <= OwnLife || state == Tombstone || state == Floor {
		return s
	}
	const spread = 0x9e3779b97f4a7c15 // 2^64 / golden ratio
	return Stamp{Time: s.Time, Node: s.Node ^ NodeID((a.LifeFrom*spread+a.ttlMillis())*spread|1)}
}

// ttlMillis returns the lifetime in milliseconds, which decides between two that were set at the
// same time.
func (a *Attributes) ttlMillis() uint64 {
	if a.Eternal || a.MaxLife <= 0 {
		return 1<<64 - 1
	}
	return uint64(a.MaxLife.Milliseconds())
}

// LaterLife reports whether the lifetime of e was set later than that of o. One that a write
// started because it knew of no other (OwnLife) counts as the earliest.
func (e *Element) LaterLife(o *Element) bool {
	if e.Attr == nil || o.Attr == nil || e.Attr.LifeFrom == OwnLife {
		return false
	}
	if o.Attr.LifeFrom == OwnLife {
		return true
	}
	order := cmp.Compare(e.LifeTime(), o.LifeTime())
	if order == 0 && e.Attr.LifeFrom == 0 && o.Attr.LifeFrom == 0 {
		order = e.Stamp.Compare(o.Stamp) // two writes of the same instant: each lifetime stays with its value
	}
	return cmp.Or(order, cmp.Compare(e.Attr.ttlMillis(), o.Attr.ttlMillis())) > 0
}

// WithLife returns the attributes with the lifetime of another element, and the time at which
// that was set.
func (a *Attributes) WithLife(of *Element) *Attributes {
	b := *a
	b.Eternal, b.MaxLife, b.MaxIdle, b.LifeFrom = of.Attr.Eternal, of.Attr.MaxLife, of.Attr.MaxIdle, of.LifeTime()
	return &b
}

// JoinLife returns the attributes of the element, with the lifetime of another
// version of it if that was set later.
func (e *Element) JoinLife(other *Element) *Attributes {
	if other.State != Live || !other.LaterLife(e) {
		return e.Attr
	}
	return e.Attr.WithLife(other)
}

// A State is the state of an element.
type State uint8

// The states of an element. Wire numbers: only append to this list.
const (
	Live      State = iota // has a value
	Tombstone              // was removed at Stamp; kept so that no older version comes back
	Forgotten              // dropped on this node only; it remains as a placeholder in the digest
	Floor                  // a range tombstone: Key is a FloorKey, and all elements that it covers are newer than Stamp
)
