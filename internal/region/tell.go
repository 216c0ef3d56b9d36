// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
	"lateral/internal/mutant"
)

// tellPut lets the auxiliaries know of a put. It reports what peers were sent:
// the value, if any lateral took it. Of a collection they are sent the delta, if there is one.
func (r *Region) tellPut(c *cache.Command, h *held, replaced cache.Stamp, delta *collection.Delta) Sending {
	sent := Nothing
	for i := range r.s.Auxiliaries {
		b := &r.s.Auxiliaries[i]
		what := Fanout(c.Origin, b.Kind, c.Op, h.Attr, b.Gates)
		if b.Kind == cache.Disk && r.own(c.Origin, h.Attr) {
			continue // see supersede
		}
		if h.State == cache.Tombstone && b.Kind != cache.Lateral { // an emptied collection
			what = Fanout(c.Origin, b.Kind, cache.Remove, h.Attr, b.Gates)
		}
		switch what {
		case TheValue:
			ch := cache.Change{Op: cache.Put, Region: r.s.Name, Element: h.Element, Replaced: replaced, More: c.More}
			if b.Kind == cache.RemoteTier { // which knows no lifetime apart, and keeps of one version that which was used last
				ch.Element.Attr, ch.Element.Accessed = h.PlainAttr(), max(h.Accessed, h.LifeBegan())
			}
			if b.Kind == cache.Lateral && isCollection(&h.Value) {
				noteCollection(b.Aux, ch, delta)
			} else {
				b.Aux.Note(ch)
			}
		case TheRemoval:
			ch := r.removal(cache.Remove, h.Key, h.Stamp)
			if ch.More = c.More; c.Op != cache.Update {
				ch.Hash = valueHash(&h.Value)
			}
			if b.Kind == cache.Disk {
				ch.Element.Value = h.Value
			}
			b.Aux.Note(ch)
		default:
			if b.Kind == cache.RemoteTier && c.Origin == cache.Application && b.UseRemote { // what it has is older, and void
				b.Aux.Note(cache.Change{Op: cache.Put, Region: r.s.Name, Element: cache.Element{Key: h.Key, Stamp: h.Stamp, State: cache.Forgotten}})
			}
		}
		if b.Kind == cache.Lateral && what != Nothing && sent != TheValue {
			sent = what
		}
	}
	return sent
}

// noteCollection encodes a change of a collection for peers: the delta, or without one all of it.
func noteCollection(peers cache.Auxiliary, ch cache.Change, delta *collection.Delta) {
	if delta != nil {
		ch.Element.Value = delta.Value()
		peers.Note(ch)
		return
	}
	for part := range collection.Parts(ch.Element.Value) {
		ch.Element.Value, ch.Replaced = part.Encoded(), cache.Stamp{}
		peers.Note(ch)
	}
}

// tellRemove lets the auxiliaries know of a removal.
func (r *Region) tellRemove(c *cache.Command, op cache.Op, key string, s cache.Stamp) {
	for i := range r.s.Auxiliaries {
		b := &r.s.Auxiliaries[i]
		if Fanout(c.Origin, b.Kind, op, r.attr, b.Gates) == TheRemoval {
			if mutant.Off(mutant.DiskGetsEveryRemoval) && b.Kind == cache.Disk {
				continue
			}
			ch := r.removal(op, key, s)
			if b.Kind == cache.Disk && r.own(c.Origin, r.attr) {
				ch.Element.State = cache.Forgotten
			}
			ch.Hash, ch.More = c.Hash, c.More
			ch.Element.Value = c.Value // of a removal: the version, see VersionValue
			b.Aux.Note(ch)
		} else if b.Kind == cache.RemoteTier && fromPeer(c.Origin) {
			ch := r.removal(op, key, s) // the peer writes it, but may not have yet
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// own reports whether a change of a replicated region concerns this node alone.
// None of that is kept on disk: from there it would be told to peers.
func (r *Region) own(o cache.Origin, a *cache.Attributes) bool {
	return r.mode.Replicated() && (o == cache.LocalOnly || !a.Lateral)
}

// supersede makes disks that were not sent a new value drop older versions, which would come back
// after an eviction or a restart. It is called after the store.
func (r *Region) supersede(c *cache.Command, h *held) {
	for i := range r.s.Auxiliaries {
		b := &r.s.Auxiliaries[i]
		if b.Kind == cache.Disk && c.Origin != cache.FromDisk && (r.own(c.Origin, h.Attr) || Fanout(c.Origin, b.Kind, c.Op, h.Attr, b.Gates) != TheValue) {
			b.Aux.Note(cache.Change{Op: cache.Put, Region: r.s.Name, Element: cache.Element{Key: h.Key, Stamp: h.Stamp, State: cache.Forgotten}})
		}
	}
}

// tellDisks lets the disks know that elements left memory for good: expired,
// or dropped because they may be stale. Neither that version nor an older one
// must come back from there. It is no removal: peers may hold them.
func (r *Region) tellDisks(op cache.Op, key string, s cache.Stamp) {
	for i := range r.s.Auxiliaries {
		if b := &r.s.Auxiliaries[i]; b.Kind == cache.Disk {
			ch := r.removal(op, key, s)
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// tellDisksLate sends the disks a removal that memory has no use for.
func (r *Region) tellDisksLate(op cache.Op, key string, s cache.Stamp) {
	r.Forget(s.Time)
	for i := range r.s.Auxiliaries {
		if b := &r.s.Auxiliaries[i]; b.Kind == cache.Disk {
			b.Aux.Note(r.removal(op, key, s))
		}
	}
}

// spool hands the disks an element that memory has no room for.
func (r *Region) spool(h *held) {
	r.handToDisks(h, func(b *Binding) bool {
		return Spools(b.Kind, h.Attr, b.Gates) || b.Kind == cache.Disk && h.Attr.Spool && r.doubted.Load() > 0
	})
}

// handToDisks hands an element to the auxiliaries that take it, and reports whether any did.
func (r *Region) handToDisks(h *held, takes func(b *Binding) bool) (handed bool) {
	if h.State != cache.Live || r.mode.Replicated() && (!h.shared || h.under != nil) {
		return false // see own
	}
	for i := range r.s.Auxiliaries {
		if b := &r.s.Auxiliaries[i]; takes(b) {
			b.Aux.Note(cache.Change{Op: cache.Put, Region: r.s.Name, Element: h.Element})
			handed = true
		}
	}
	return handed
}

func (r *Region) removal(op cache.Op, key string, s cache.Stamp) cache.Change {
	return cache.Change{Op: op, Region: r.s.Name, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
}

// redigest keeps the digest in step with memory when h takes the place of prev.
func (r *Region) redigest(prev, h *held) {
	old, now := prev.digested(), h.digested()
	if old == now {
		return
	}
	switch {
	case old.IsZero():
		r.digest.Add(h.Key, now)
	case now.IsZero():
		r.digest.Remove(h.Key, old)
	default:
		r.digest.Replace(h.Key, old, now)
	}
}

func (r *Region) undigest(h *held) {
	if s := h.digested(); !s.IsZero() {
		r.digest.Remove(h.Key, s)
	}
}

// stripped keeps the digest in step when an element becomes a tombstone with
// the stamp that peers know (tombstone).
func (r *Region) stripped(h *held) {
	if old, now := h.digested(), h.known(); old != now {
		r.digest.Replace(h.Key, old, now)
	}
}

// ValueHash is the hash that a removal sent in place of a put carries, so that
// a peer that holds the same value need not drop it. It is never 0.
func ValueHash(value string) uint64 { return hashOf(value, 0) | 1 }

// valueHash is 0, which is never compared, for a Go value whose bytes no caller has asked for
// yet: all of these would look alike.
func valueHash(v *cache.Value) uint64 {
	if v.Held != nil && v.Bytes == "" {
		return 0
	}
	return ValueHash(v.Bytes)
}
