// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"sync"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A region is sequential while one sequence of writes decides what every copy holds. Its collections are then plain,
// its removals leave no tombstones, and its log and journal get the effects of writes (package changelog) in place
// of their results. This file makes the effects, and repeat.go applies them.

// MaxString is the length of the longest string in a sequential region, which is that of Redis.
const MaxString = 512 << 20

// Sequential reports whether the region is local, or follows the log of an order; and has no tier, and no peer
// that merges.
func (r *Region) Sequential() bool {
	return r.mayBeSequential() && (r.settings.Mirrored == nil || !r.settings.Mirrored())
}

func (r *Region) mayBeSequential() bool {
	return len(r.settings.Auxiliaries) == 0 || (r.log != nil && r.role() != store.Independent)
}

// SequentialFor is Sequential for a value of a size. One that no merging peer can hold stays writable beside it.
func (r *Region) SequentialFor(size int) bool {
	return r.Sequential() || (size > cache.MaxValue && r.mayBeSequential())
}

// MaxValue returns the length of the longest string that the region takes at present.
func (r *Region) MaxValue() int {
	if r.Sequential() {
		return MaxString
	}
	return cache.MaxValue
}

// reachesCopies reports whether a write of this node goes to all copies, and builds on what they hold.
func (r *Region) reachesCopies(c *cache.Command, w *store.Write) bool {
	if r.merge == nil {
		return true
	}
	return c.Origin == cache.Application && cmp.Or(c.Attr, r.attrs.Default).Lateral && (!w.Live || w.Prev.Shared)
}

// An effect is how a write has made its value.
type effect struct {
	form  cache.Form
	bytes string
	base  cache.Stamp // the version that it builds on, or zero
	// standalone has the journal get the value, because it could not repeat the effect.
	standalone bool
}

// minPatched is the length from which a string is worth a patch, and a value a copy by reference.
const minPatched = 64

// putSequential is putOwn for the writes that have an effect. If done is false it has changed nothing.
func (r *Region) putSequential(c *cache.Command, w *store.Write) (stamp cache.Stamp, done bool) {
	value, how := c.Value, effect{form: c.Value.Form, bytes: c.Value.Bytes}
	switch held := c.Value.Held.(type) {
	case *collection.Edit:
		done = r.SequentialFor(max(held.ResultSize(), w.Prev.Value.Size())) && r.reachesCopies(c, w)
		if done {
			value, how = r.edited(held, w)
		}
	case *Source:
		value, how, done = held.value(), held.effect(r), true
	default:
		done = len(value.Bytes) >= minPatched && r.SequentialFor(len(value.Bytes)) && r.reachesCopies(c, w)
		if done && c.Depends != cache.Independent {
			how = r.patchFor(&value, w)
		}
		done = done && (how.form == changelog.FormPatch || len(how.bytes) > changelog.PartSize)
	}
	if !done {
		return stamp, false
	}
	stamp = r.clock.Next(w.Now)
	r.storeOwnEffect(c, w, stamp, value, how)
	return stamp, true
}

func (r *Region) storeOwnEffect(c *cache.Command, w *store.Write, stamp cache.Stamp, value cache.Value, how effect) {
	rec := store.Record{Element: cache.Element{Key: c.Key, Value: value, Stamp: stamp, Accessed: w.Now}, Whole: c.Whole}
	rec.Attr = store.OwnAttr(r.attributesAt(c, stamp))
	if members := rec.Collection(); members != nil {
		if members.Len() == 0 {
			r.storeRemoval(&cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller, More: c.More}, w, stamp, nil)
			return
		}
		members.Restamp(stamp)
		if !how.base.IsZero() && w.Prev.Collection() != nil {
			rec.Attr = w.Prev.Attr
		}
		rec.Attr = r.attrs.ForCollection(&rec.Element, true)
	}
	r.storeEffect(c, w, &rec, how)
}

// edited returns what an edit makes of its key.
func (r *Region) edited(edit *collection.Edit, w *store.Write) (cache.Value, effect) {
	onto, how := collection.Empty(edit.Kind()), effect{form: changelog.FormOperations}
	if w.Live && !edit.Replaces() && edit.Len() > 0 && collection.KindOf(&w.Prev.Value) == edit.Kind() {
		if held, err := collection.Of(w.Prev.Value, w.Prev.Stamp); err == nil {
			onto, how.base = held, w.Prev.Stamp
		}
	}
	if r.log != nil || r.journal != nil {
		how.bytes = borrow.String(edit.AppendOperations(make([]byte, 0, edit.Size())))
	}
	return edit.Result(onto).Value(), how
}

// patchFor returns a patch that makes a string of what its key holds, or the string itself if that is no longer.
func (r *Region) patchFor(v *cache.Value, w *store.Write) effect {
	whole := effect{form: v.Form, bytes: v.Bytes}
	var old cache.Element
	if w.Live {
		old = w.Prev.Element
	}
	strings := v.Form == cache.FormBytes && old.Value.Form == cache.FormBytes
	if !strings || len(old.Value.Bytes) > len(v.Bytes) || (r.log == nil && r.journal == nil) {
		return whole
	}
	patch := changelog.AppendDifference(changelog.BeginPatch(nil, len(v.Bytes)), old.Value.Bytes, v.Bytes)
	if len(patch) >= len(v.Bytes) {
		return whole
	}
	return effect{form: changelog.FormPatch, bytes: borrow.String(patch), base: old.Stamp}
}

// storeEffect is publish and commit for a write that has an effect.
func (r *Region) storeEffect(c *cache.Command, w *store.Write, rec *store.Record, how effect) {
	rec.Shared = r.mode.Replicated()
	ch := &r.scratchOf(w.Hash).change
	*ch = cache.Change{Op: cache.Put, Region: r.settings.Name, Element: rec.Element, Replaced: how.base, More: c.More}
	ch.Element.Value = cache.Value{Bytes: how.bytes, Form: how.form}
	if how.standalone && r.journal != nil {
		r.journalWhole(rec.Element)
	}
	r.record(ch, !how.standalone, !foreign(c))
	*ch = cache.Change{}
	if r.tiered { // of a follower whose primary has none
		r.aux.sendPut(c, rec, how.base, nil)
	}
	r.merge.UpdateDigest(&w.Prev, rec)
	r.watchers.notifyExpired(w)
	r.mem.Store(*rec, w.Hash, w.Now)
	r.aux.invalidateDiskCopies(c, rec)
	r.notifyWritten(c, rec, w.Hash, w.Live)
}

// parts keeps those of different puts from mixing in the log and the journal, and joins them again.
type parts struct {
	sending sync.Mutex // taken under the lock of a shard

	mu     sync.Mutex
	joiner changelog.Joiner
}

// garbageOf estimates what the write of an effect or a value leaves.
func garbageOf(v *cache.Value) int {
	const copies = 4                        // in the request or frame, the edit, the log and the journal
	const manyMembers, leaves = 1 << 10, 64 // each member may move a leaf
	if v.Form == changelog.FormOperations && len(v.Bytes) > manyMembers {
		return leaves * min(len(v.Bytes), changelog.PartSize)
	}
	return copies * len(v.Bytes)
}

// record passes an effect or a long value to the journal and the log.
func (r *Region) record(ch *cache.Change, toJournal, toLog bool) {
	r.mem.Budget().Allocated(garbageOf(&ch.Element.Value))
	if len(ch.Element.Value.Bytes) > changelog.PartSize {
		r.parts.sending.Lock()
		defer r.parts.sending.Unlock()
	}
	changelog.Split(ch, func(part *cache.Change) bool {
		if toJournal && r.journal != nil {
			r.journal.to.Append(recordEffect, *part)
		}
		if toLog && r.log != nil {
			r.log.Append(part)
		}
		return true
	})
}

// sendEffect is send for a write that has an effect.
func (u *update) sendEffect(how effect) {
	u.recordEffect(how, true)
	if u.Entry.IsShared() {
		u.region.clock.End(u.turn)
	}
}

func (u *update) recordEffect(how effect, toLog bool) {
	c := &u.scratch().change
	*c = entryChange(u.Entry, borrow.Lend(how.bytes))
	c.Region, c.Replaced, c.More = u.region.settings.Name, how.base, u.more
	c.Element.Value.Form = how.form
	u.region.record(c, true, toLog)
	borrow.Revoke(c.Element.Value.Bytes)
	*c = cache.Change{}
}
