// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/store/collection"
)

// sendPut passes a put to the auxiliaries, as Fanout says. It returns what peers were sent: the
// value, if any lateral took it. Of a collection they are sent the delta, if there is one.
func (r *Region) sendPut(c *cache.Command, rec *record, replaced cache.Stamp, delta *collection.Delta) Sending {
	sent := Nothing
	for i := range r.settings.Auxiliaries {
		b := &r.settings.Auxiliaries[i]
		if b.Kind == cache.Disk && r.staysLocal(c.Origin, rec.Attr) {
			continue // see invalidateDiskCopies
		}
		op := c.Op
		if rec.State == cache.Tombstone && (b.Kind != cache.Lateral || !r.mode.Replicated()) {
			op = cache.Remove // an emptied collection; only replicas take it as a value
		}
		what := Fanout(c.Origin, b.Kind, op, rec.Attr, b.Gates)
		switch what {
		case TheValue:
			r.sendValue(b, c, rec, replaced, delta)
		case TheRemoval:
			r.sendPutAsRemoval(b, c, rec)
		case Nothing:
			if b.Kind == cache.RemoteTier && c.Origin == cache.Application && b.UseRemote {
				b.Aux.Note(r.outdates(rec)) // else a miss would fetch the tier's older version
			}
		}
		if b.Kind == cache.Lateral && what != Nothing && sent != TheValue {
			sent = what
		}
	}
	return sent
}

func (r *Region) sendValue(b *Binding, c *cache.Command, rec *record, replaced cache.Stamp, delta *collection.Delta) {
	ch := cache.Change{Op: cache.Put, Region: r.settings.Name, Element: rec.Element, Replaced: replaced, More: c.More}
	if b.Kind == cache.RemoteTier {
		// It knows no lifetime apart from the value, and keeps the copy of a version that was used last.
		ch.Element.Attr = rec.PlainAttr()
		ch.Element.Accessed = max(rec.Accessed, rec.LifeBegan())
	}
	if b.Kind == cache.Lateral && isCollection(&rec.Value) {
		sendCollection(b.Aux, ch, delta)
		return
	}
	b.Aux.Note(ch)
}

func (r *Region) sendPutAsRemoval(b *Binding, c *cache.Command, rec *record) {
	ch := r.removal(cache.Remove, rec.Key, rec.Stamp)
	ch.More = c.More
	if c.Op != cache.Update { // after an update peers drop even an equal value
		ch.Hash = valueHash(&rec.Value)
	}
	if b.Kind != cache.Lateral {
		ch.Element.Value = rec.Value // an emptied collection
	}
	b.Aux.Note(ch)
}

// outdates returns the change that makes a tier drop the versions before rec, without storing rec.
func (r *Region) outdates(rec *record) cache.Change {
	placeholder := cache.Element{Key: rec.Key, Stamp: rec.Stamp, State: cache.Forgotten}
	return cache.Change{Op: cache.Put, Region: r.settings.Name, Element: placeholder}
}

// sendCollection encodes a change of a collection for peers: the delta, or without one all of it.
func sendCollection(peers cache.Auxiliary, ch cache.Change, delta *collection.Delta) {
	if delta != nil {
		ch.Element.Value = delta.Value()
		if delta.IsWhole() {
			ch.Replaced = cache.Stamp{}
		}
		peers.Note(ch)
		return
	}
	for part := range collection.Parts(ch.Element.Value) {
		ch.Element.Value, ch.Replaced = part.Encoded(), cache.Stamp{}
		peers.Note(ch)
	}
}

// sendRemoval passes a removal to the auxiliaries, as Fanout says.
func (r *Region) sendRemoval(c *cache.Command, op cache.Op, key string, s cache.Stamp) {
	for i := range r.settings.Auxiliaries {
		b := &r.settings.Auxiliaries[i]
		if mutant.Off(mutant.DiskGetsEveryRemoval) && b.Kind == cache.Disk {
			continue
		}
		switch {
		case Fanout(c.Origin, b.Kind, op, r.attr, b.Gates) == TheRemoval:
			ch := r.removal(op, key, s)
			if b.Kind == cache.Disk && r.staysLocal(c.Origin, r.attr) {
				ch.Element.State = cache.Forgotten
			}
			ch.Hash, ch.More = c.Hash, c.More
			ch.Element.Value = c.Value // of a removal: the version, see VersionValue
			b.Aux.Note(ch)
		case b.Kind == cache.RemoteTier && fromPeer(c.Origin):
			ch := r.removal(op, key, s) // the peer writes it, but may not have yet
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// staysLocal reports whether a change of a replicated region concerns this node alone. None of
// that is kept on disk: from there it would reach peers after a restart.
func (r *Region) staysLocal(o cache.Origin, a *cache.Attributes) bool {
	return r.mode.Replicated() && (o == cache.LocalOnly || !a.Lateral)
}

// invalidateDiskCopies makes disks that were not sent a new value drop older versions, which would
// come back after an eviction or a restart. It is called after the store.
func (r *Region) invalidateDiskCopies(c *cache.Command, rec *record) {
	if c.Origin == cache.FromDisk {
		return
	}
	for i := range r.settings.Auxiliaries {
		b := &r.settings.Auxiliaries[i]
		if b.Kind != cache.Disk {
			continue
		}
		hasValue := !r.staysLocal(c.Origin, rec.Attr) && Fanout(c.Origin, b.Kind, c.Op, rec.Attr, b.Gates) == TheValue
		if !hasValue {
			b.Aux.Note(r.outdates(rec))
		}
	}
}

// dropFromDisks notifies the disks that elements left memory for good: expired,
// or dropped because they may be stale. Neither that version nor an older one
// must come back from there. It is no removal: peers may hold them.
func (r *Region) dropFromDisks(op cache.Op, key string, s cache.Stamp) {
	for i := range r.settings.Auxiliaries {
		if b := &r.settings.Auxiliaries[i]; b.Kind == cache.Disk {
			ch := r.removal(op, key, s)
			ch.Element.State = cache.Forgotten
			b.Aux.Note(ch)
		}
	}
}

// sendLateRemoval sends the disks a removal that memory has no use for.
func (r *Region) sendLateRemoval(op cache.Op, key string, s cache.Stamp) {
	r.Forget(s.Time)
	for i := range r.settings.Auxiliaries {
		if b := &r.settings.Auxiliaries[i]; b.Kind == cache.Disk {
			b.Aux.Note(r.removal(op, key, s))
		}
	}
}

// spool hands the disks an element that memory has no room for.
func (r *Region) spool(rec *record) {
	r.handToDisks(rec, func(b *Binding) bool {
		if Spools(b.Kind, rec.Attr, b.Gates) {
			return true
		}
		return b.Kind == cache.Disk && rec.Attr.Spool && r.Doubted() // even a disk that takes every put may lack it
	})
}

// handToDisks hands an element to the auxiliaries that take it, and reports whether any did.
func (r *Region) handToDisks(rec *record, takes func(b *Binding) bool) (handed bool) {
	if rec.State != cache.Live {
		return false
	}
	if r.mode.Replicated() && (!rec.shared || rec.hidden != nil) {
		return false // see staysLocal
	}
	for i := range r.settings.Auxiliaries {
		if b := &r.settings.Auxiliaries[i]; takes(b) {
			b.Aux.Note(cache.Change{Op: cache.Put, Region: r.settings.Name, Element: rec.Element})
			handed = true
		}
	}
	return handed
}

func (r *Region) removal(op cache.Op, key string, s cache.Stamp) cache.Change {
	return cache.Change{Op: op, Region: r.settings.Name, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
}

// ValueHash is the hash that a removal sent in place of a put carries, so that
// a peer that holds the same value need not drop it. It is never 0.
func ValueHash(value string) uint64 { return hashOf(value, 0) | 1 }

// valueHash is 0, which is never compared, for a Go value that has not been encoded
// yet: all of these would have the same hash.
func valueHash(v *cache.Value) uint64 {
	if v.Held != nil && v.Bytes == "" {
		return 0
	}
	return ValueHash(v.Bytes)
}
