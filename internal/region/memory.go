// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// A verdict is what becomes of an element.
type verdict uint8

const (
	keep      verdict = iota
	drop              // without a trace
	tombstone         // leaves a tombstone with the stamp that peers know
	uncover           // leaves what it hid (held.under)
)

// held is an element with what this node knows of its peers' copies.
type held struct {
	cache.Element
	shared bool   // peers hold this very version, and the digest counts it
	covers bool   // a version that it replaced may live longer than it does; never with MRU
	under  *aside // peers hold another version, which this node's own hides
	whole  string // see cache.Command.Whole
	until  uint64 // of a tombstone that is stored: what must be stable before it goes, if later than its stamp
}

// An aside is the version that peers hold under a key where a caller of this
// node wrote something that stays here (LocalOnly, IsLateral=false). It keeps
// its place in the digest, so that the replicas stay comparable.
type aside struct {
	stamp cache.Stamp
	attr  *cache.Attributes
	state cache.State // Tombstone, or Forgotten for a value
}

// known returns the version that peers hold too, zero if there is none.
func (h *held) known() cache.Stamp {
	switch {
	case h.under != nil:
		return h.under.stamp
	case h.shared:
		return h.Stamp
	}
	return cache.Stamp{}
}

// digested is known as the digest counts it, with the lifetime.
func (h *held) digested() cache.Stamp {
	switch {
	case h.under != nil:
		return cache.VersionOf(h.under.stamp, h.under.attr, h.under.state)
	case h.shared:
		return h.Version()
	}
	return cache.Stamp{}
}

// place is the stamp by which replicas order what they evict and floors cut:
// that of the version they have in common, if there is one.
func (h *held) place() cache.Stamp {
	if h.under != nil {
		return h.under.stamp
	}
	return h.Stamp
}

// aside returns what remains in the digest if this node hides h.
func (h *held) aside() *aside {
	switch {
	case h.under != nil:
		return h.under
	case !h.shared:
		return nil
	case h.State == cache.Live:
		return &aside{stamp: h.Stamp, attr: h.Attr, state: cache.Forgotten}
	}
	return &aside{stamp: h.Stamp, attr: h.Attr, state: h.State}
}

// common returns the element as replicas compare it: what is hidden rather
// than what hides it.
func (h *held) common() cache.Element {
	if u := h.under; u != nil {
		return cache.Element{Key: h.Key, Attr: u.attr, Stamp: u.stamp, State: u.state}
	}
	return h.Element
}

func isCollection(v *cache.Value) bool { return v.Form == cache.FormCollection }

// collection returns the collection of a live element or a tombstone, nil if it has none.
func (h *held) collection() *collection.Collection {
	c, _ := h.Value.Held.(*collection.Collection)
	return c
}

// unchanged returns what peers need of a shared collection whose members stay, else nil.
func (h *held) unchanged() *collection.Delta {
	if c := h.collection(); c != nil && h.shared {
		return c.Unchanged()
	}
	return nil
}

// began returns the stamp of the oldest write that the element may have anything of.
func (h *held) began() cache.Stamp {
	if c := h.collection(); c != nil {
		return c.Born()
	}
	return h.Stamp
}

func (h *held) live(now int64) bool {
	return h.State == cache.Live && !h.Attr.Expired(h.Stamp.UnixMilli(), h.Accessed, now)
}

// gone is told of every element that leaves memory, or never gets in, because
// there is no room for it. It reports whether a trace is to keep out what is older.
type gone func(h held) (trace bool)

// pushedOut is the state of the trace that an element leaves which a bound
// pushed out before every member had it: a member that was away may bring an
// older version when there is room again. Only tables know it.
const pushedOut cache.State = 255
