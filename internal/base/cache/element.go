// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"time"
)

// A Form says how the bytes of a value are to be interpreted.
type Form uint8

// The forms of a value. Their numbers are part of the wire format, so only append to this list.
const (
	FormBytes Form = iota // plain bytes; text is UTF-8
	FormJava              // a Java object stream that has no simpler form
	// FormHash is a hash whose fields have separate versions, and are merged one by one (package
	// fields).
	FormHash
	FormByteArray  // plain bytes that are a byte[] in Java instead of a String
	FormCollection // a set, a sorted set, a list or a very large hash, as Redis clients write them
)

// A Value is the value of an element: immutable bytes, a Go value, or both. A collection is encoded
// to bytes only on demand; see [Value.Encoded].
type Value struct {
	Bytes string // immutable, hence a string
	Held  any    // the Go value, nil if only the bytes are known
	Form  Form
}

// collection is the type of Value.Held for a value of FormCollection inside a node. Such a value
// has no Bytes until it is encoded.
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

// Size returns the length of the value in bytes. For a collection that is not encoded, it returns
// an upper bound.
func (v *Value) Size() int {
	if c := v.collection(); c != nil {
		return c.Size()
	}
	return len(v.Bytes)
}

// Encoded returns the value with Bytes filled in. It encodes a collection, and returns any other
// value unchanged.
func (v *Value) Encoded() Value {
	if c := v.collection(); c != nil {
		return Value{Bytes: c.Encode(), Form: FormCollection}
	}
	return *v
}

// Attributes hold an element's TTL and tags, and say where the element may be sent (JCS:
// engine.ElementAttributes). They must not be modified once an element refers to them, because many
// elements can share them.
type Attributes struct {
	Eternal bool // never expires: MaxLife and MaxIdle are ignored
	Spool   bool // may go to disk
	Lateral bool // may be sent to peers
	Remote  bool // may be sent to a remote tier

	MaxLife time.Duration // TTL since the write; ≤ 0 is unlimited
	MaxIdle time.Duration // TTL since the last access; ≤ 0 is unlimited
	Size    int           // informational only; kept because JCS has it

	Tags string // the result of JoinTags; "" means no tags

	// LifeFrom is the time (as in Stamp.Time) at which the TTL was set, and from which MaxLife
	// counts. Zero means that the TTL was set together with the current value. After an Expire,
	// LifeFrom is later than the element's stamp. After a write that keeps the existing TTL, such
	// as INCR, it is earlier. See also [OwnLife].
	//
	// Replicas merge the TTL separately from the value: the TTL that was set later wins, and the
	// value is unaffected.
	LifeFrom uint64

	// Written is normally zero. It holds the original stamp of a write or removal that was given a
	// newer stamp in a merge. For example, node A removes a hash at time 1, and node B, unaware of
	// that, sets a field at time 2. The removal wins, so it gets a stamp after 2 in order to
	// replace B's version everywhere, and Written is 1. See fields.Merge. Only regions set the
	// field.
	Written Stamp
}

// OwnLife is a special value of Attributes.LifeFrom, for an element that just has the region's
// default TTL. It is set by writes that would keep an explicit TTL if there were one, such as INCR
// and HSET. The default TTL counts from the new value. In a merge it loses against any TTL that was
// set explicitly, so that such a write cannot undo a concurrent EXPIRE on another member.
const OwnLife = 1

// DefaultAttributes are JCS's defaults: elements may go to every kind of auxiliary, and never
// expire.
var DefaultAttributes = Attributes{Eternal: true, Spool: true, Lateral: true, Remote: true, MaxLife: -1, MaxIdle: -1}

// Expired reports whether an element with the given write and access times has expired at now. All
// times are in milliseconds. An element with a TTL of T expires when more than T has passed (JCS:
// CompositeCache.isExpired).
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

// An Element is one key of a region with its value. The wall-clock part of its Stamp is the time of
// its last write.
type Element struct {
	Key      string
	Value    Value
	Attr     *Attributes
	Stamp    Stamp
	Accessed int64 // last access, milliseconds since 1970
	State    State
}

// LifeTime returns the time (as in Stamp.Time) at which the element's TTL was set.
func (e *Element) LifeTime() uint64 {
	if e.Attr != nil && e.Attr.LifeFrom > OwnLife {
		return e.Attr.LifeFrom
	}
	return e.Stamp.Time
}

// Written returns the stamp with which the element was originally written or removed. That is
// e.Stamp, unless a merge has given the element a newer stamp and kept the original in
// Attributes.Written.
func (e *Element) Written() Stamp {
	if e.Attr == nil || e.Attr.Written.IsZero() || e.Stamp.Before(e.Attr.Written) {
		return e.Stamp
	}
	return e.Attr.Written
}

// LifeBegan returns the time from which the element's MaxLife counts, in milliseconds since 1970.
func (e *Element) LifeBegan() int64 { return Stamp{Time: e.LifeTime()}.UnixMilli() }

// Ends returns the time at which the element expires unless it is accessed, in milliseconds since 1970.
// ok is false if the element never expires.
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

// PlainAttr returns the element's attributes for systems that know neither LifeFrom nor Written:
// JCS and remote tiers. Both fields are cleared, and MaxLife is adjusted to count
// from the element's stamp.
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

// Version returns the value that replicas compare to find out whether they hold the same element.
// The stamp alone is not enough, because the TTL and the members of a collection can differ under
// one stamp. Version therefore mixes those into the stamp.
func (e *Element) Version() Stamp {
	s := VersionOf(e.Stamp, e.Attr, e.State)
	if c := e.Value.collection(); c != nil {
		s.Node ^= NodeID(c.Checksum())
	}
	return s
}

// VersionOf combines an element's stamp with its TTL, if the TTL was set separately from the value.
// For an element that is not a collection, the result equals [Element.Version].
func VersionOf(s Stamp, a *Attributes, state State) Stamp {
	if a == nil || a.LifeFrom <= OwnLife || state == Tombstone || state == Floor {
		return s
	}
	const spread = 0x9e3779b97f4a7c15 // 2^64 / golden ratio
	return Stamp{Time: s.Time, Node: s.Node ^ NodeID((a.LifeFrom*spread+a.ttlMillis())*spread|1)}
}

// ttlMillis returns MaxLife in milliseconds, or the largest uint64 if it is unlimited. It breaks
// the tie between two TTLs that were set at the same time.
func (a *Attributes) ttlMillis() uint64 {
	if a.Eternal || a.MaxLife <= 0 {
		return 1<<64 - 1
	}
	return uint64(a.MaxLife.Milliseconds())
}

// LaterLife reports whether the TTL of e was set later than the TTL of o. A region's default TTL
// (see [OwnLife]) counts as set before any other.
func (e *Element) LaterLife(o *Element) bool {
	if e.Attr == nil || o.Attr == nil || e.Attr.LifeFrom == OwnLife {
		return false
	}
	if o.Attr.LifeFrom == OwnLife {
		return true
	}
	order := cmp.Compare(e.LifeTime(), o.LifeTime())
	if order == 0 && e.Attr.LifeFrom == 0 && o.Attr.LifeFrom == 0 {
		// Two writes with the same time are ordered by their full stamps, so that each TTL stays
		// with its value.
		order = e.Stamp.Compare(o.Stamp)
	}
	return cmp.Or(order, cmp.Compare(e.Attr.ttlMillis(), o.Attr.ttlMillis())) > 0
}

// WithLife returns a copy of a that has the TTL of the given element, including the time at which
// that TTL was set.
func (a *Attributes) WithLife(of *Element) *Attributes {
	b := *a
	b.Eternal, b.MaxLife, b.MaxIdle, b.LifeFrom = of.Attr.Eternal, of.Attr.MaxLife, of.Attr.MaxIdle, of.LifeTime()
	return &b
}

// JoinLife merges the TTLs of two versions of an element. It returns the attributes of e, with the
// TTL of other if other is live and its TTL was set later.
func (e *Element) JoinLife(other *Element) *Attributes {
	if other.State != Live || !other.LaterLife(e) {
		return e.Attr
	}
	return e.Attr.WithLife(other)
}

// A State says whether an element holds a value or only records a removal.
type State uint8

// The states of an element. Their numbers are part of the wire format, so only append to this list.
const (
	Live      State = iota // has a value
	Tombstone              // removed at Stamp; kept so that an older version cannot come back
	// Forgotten means that this node dropped the value, but peers may still hold it. The key and
	// stamp remain, so that the hash of the region's contents still equals that of the other
	// replicas.
	Forgotten
	// Floor is a range tombstone: it records the removal of a prefix, a group, a tag or the whole
	// region. Key is the FloorKey of that range. Every element in the range with a stamp up to
	// Stamp counts as removed.
	Floor
)
