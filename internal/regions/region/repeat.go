// SPDX-License-Identifier: Apache-2.0

package region

import (
	"errors"
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A follower, a refill and a restart repeat effects by this code. An effect applies to one version of its key, so none
// is applied twice, although a snapshot is read while the log goes on.

// ErrNoBase is final for a follower, which is then refilled.
var ErrNoBase = errors.New("the change builds on a version that this copy lacks")

// A replay is the source of an effect.
type replay uint8

const (
	ofLog     replay = iota // of the primary
	ofRefill                // its keys
	ofFiles                 // a snapshot, and then the journal
	ofDamaged               // the same with holes, where a collection is kept with whatever is left of it
)

// repeat applies an effect or a part. It keeps no string of the command, but for its key if that is of the log.
func (r *Region) repeat(now int64, c *cache.Command, from replay) error {
	if size, first := changelog.FirstPart(c.Hash); first {
		r.mem.Budget().Prepare(size)
	}
	complete, err := r.parts.join(c)
	if from >= ofFiles && err != nil {
		return nil // the journal has begun amid the parts, so the snapshot has the value
	}
	if !complete {
		return err
	}
	var source *Source
	if c.Value.Form == changelog.FormCopy {
		source = r.settings.Copies.find(c.Value.Bytes) // first, since it may be in the same shard
		defer r.settings.Copies.note(r, c.Key)
	}
	u := update{region: r, hash: r.mem.Hash(c.Key), now: now}
	r.mem.Lock(u.hash)
	defer r.mem.Unlock(u.hash)
	if from == ofLog {
		r.invalid.add(u.hash, now)
		r.count.received.Add(1)
	}
	u.Seek(r.mem, c.Key, u.hash)
	if u.canRepeat(c) && !r.buildsOnRemnant(c, from) {
		return u.repeat(c, from)
	}
	created := from == ofLog && u.repeatCreation(c)
	if created {
		return nil
	}
	return r.repeatLocked(c, &store.Write{Now: now, LogTime: now, Hash: u.hash}, source, from)
}

// join gives the command of a last part the whole value.
func (p *parts) join(c *cache.Command) (complete bool, err error) {
	if c.Hash == 0 {
		return true, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.Whole, err = p.joiner.Add(&cache.Element{Key: c.Key, Value: c.Value, Stamp: c.Stamp}, c.Hash)
	if c.Whole == "" {
		return false, err
	}
	c.Value.Bytes, c.Hash = c.Whole[len(c.Key):], 0
	return true, nil
}

// drop frees the parts of a put whose writer has stopped before the last.
func (p *parts) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.joiner = changelog.Joiner{}
}

// canRepeat reports whether an effect changes nothing but the value and the stamp of the entry.
func (u *update) canRepeat(c *cache.Command) bool {
	r, e := u.region, u.Entry
	if !r.allowsInPlace || e == nil || !e.HasValue() || e.IsShared() != r.mode.Replicated() {
		return false
	}
	if e.Stamp() != c.Replaced || !u.hasAttr(c.Attr) {
		return false
	}
	if c.Value.Form == changelog.FormOperations {
		return u.HoldsPlain()
	}
	return c.Value.Form == changelog.FormPatch && e.Form() == cache.FormBytes
}

func (u *update) repeat(c *cache.Command, from replay) error {
	before, after, err := u.repeatValue(c)
	u.restamp(c.Stamp, max(merge.LastAccessOf(u.now, c), u.Entry.LastAccess()), before, after)
	if err != nil || from != ofLog {
		return err
	}
	u.recordEffect(effect{form: c.Value.Form, bytes: c.Value.Bytes, base: c.Replaced}, false)
	u.region.notifyWritten(c, &store.Record{Element: cache.Element{Key: c.Key}}, u.hash, true)
	return nil
}

// repeatValue returns the checksums of a collection.
func (u *update) repeatValue(c *cache.Command) (before, after uint64, err error) {
	if c.Value.Form == changelog.FormOperations {
		members := u.OwnCollection()
		defer u.CollectionChanged()
		members.Restamp(c.Stamp)
		before, err = members.Checksum(), members.Replay(c.Value.Bytes)
		return before, members.Checksum(), err
	}
	length, err := changelog.PatchedLength(c.Value.Bytes, len(u.Entry.Bytes()), MaxString)
	if err != nil {
		return 0, 0, err
	}
	u.PatchBytes(length, func(b []byte) bool {
		changelog.ApplyPatch(b, c.Value.Bytes)
		return true
	})
	return 0, 0, nil
}

// repeatLocked is the general path. It judges no lifetime: the writer has found the base live.
func (r *Region) repeatLocked(c *cache.Command, w *store.Write, source *Source, from replay) error {
	w.Found = r.mem.PeekInto(&w.Prev, c.Key, w.Hash)
	w.Live = w.Found && w.Prev.State == cache.Live
	base := w.Prev.Element
	if r.tiered && !w.Found && !c.Replaced.IsZero() {
		base, _ = r.diskCopy(c.Key)
	}
	if from >= ofFiles && c.Stamp.Before(base.Stamp) {
		return nil
	}
	if c.Replaced.IsZero() {
		base, w.Live = cache.Element{}, w.Live && w.Prev.Live(c.Stamp.UnixMilli())
	}
	lacks := base.Stamp != c.Replaced || (!c.Replaced.IsZero() && base.State != cache.Live)
	value, err := cache.Value{}, ErrNoBase
	switch {
	case !lacks && !r.buildsOnRemnant(c, from):
		value, err = resultOf(c, &base, source)
	case from == ofDamaged && c.Value.Form == changelog.FormOperations && (!lacks || base.Stamp != c.Stamp):
		value, err = replayed(c, &base, (*collection.Collection).Salvage)
		r.remnants.Store(strings.Clone(c.Key), c.Stamp)
	case !lacks:
		value, err = resultOf(c, &base, source)
		r.remnants.Store(strings.Clone(c.Key), c.Stamp)
	}
	if err != nil {
		return r.missEffect(c, w, from, err)
	}
	rec := store.Record{Whole: c.Whole, Shared: r.mode.Replicated()}
	rec.Element = cache.Element{Key: c.Key, Value: value, Attr: r.attrs.Of(c.Attr), Stamp: c.Stamp, Accessed: max(c.Accessed, base.Accessed)}
	if from == ofLog {
		standalone := (!w.Found && !c.Replaced.IsZero()) || (source != nil && source.Region.journal == nil)
		r.storeEffect(c, w, &rec, effect{c.Value.Form, c.Value.Bytes, c.Replaced, standalone})
		return nil
	}
	r.merge.UpdateDigest(&w.Prev, &rec)
	r.mem.Store(rec, w.Hash, w.Now)
	return nil
}

// buildsOnRemnant reports whether the base of an effect is a collection of which damaged files have lost a part.
func (r *Region) buildsOnRemnant(c *cache.Command, from replay) bool {
	if from != ofDamaged {
		return false
	}
	version, _ := r.remnants.Load(c.Key)
	return version == c.Replaced
}

// missEffect follows an effect that could not be applied, and returns its error unless there is a good reason.
func (r *Region) missEffect(c *cache.Command, w *store.Write, from replay, err error) error {
	prev := &w.Prev
	switch {
	case err != ErrNoBase && from != ofDamaged:
		return err
	case from >= ofFiles && prev.Stamp == c.Stamp: // the snapshot has its result
		return nil
	case from == ofFiles && w.Found && !c.Replaced.IsZero() && prev.Stamp.Before(c.Replaced): // records are missing
		return err
	case from >= ofFiles, r.partials.refilling.Load() && from == ofLog: // the key is gone later, or still to come
	case w.Found && (prev.State == cache.Forgotten || !prev.Shared): // the program has replaced it on this node
		return nil
	case r.hasRemote:
		r.dropPartial(w.Now, strings.Clone(c.Key), c.Stamp, w.Hash)
	default:
		return err
	}
	r.merge.RemoveFromDigest(prev)
	r.mem.Drop(c.Key, w.Hash)
	return nil
}

// resultOf returns the value that an effect makes of its base, which is zero if it has none.
func resultOf(c *cache.Command, base *cache.Element, source *Source) (cache.Value, error) {
	switch form := c.Value.Form; {
	case form < changelog.FormOperations && form != cache.FormCollection:
		return c.Value, nil
	case form == changelog.FormOperations:
		return replayed(c, base, (*collection.Collection).Replay)
	case form == changelog.FormPatch && base.Value.Form == cache.FormBytes:
		return patched(c, base.Value.Bytes)
	case form == changelog.FormLifetime && base.Attr != nil:
		return decoded(base)
	case form == changelog.FormCopy && source == nil:
		return cache.Value{}, ErrNoBase
	case form == changelog.FormCopy:
		value := source.value()
		if members, ok := value.Held.(*collection.Collection); ok {
			members.Restamp(c.Stamp)
		}
		return value, nil
	}
	return cache.Value{}, fmt.Errorf("%w: an effect of the form %d", changelog.ErrRecord, c.Value.Form)
}

// decoded returns the value of an element, which may be of a disk, as memory holds it.
func decoded(e *cache.Element) (cache.Value, error) {
	if !store.IsCollection(&e.Value) {
		return e.Value, nil
	}
	members, err := collection.Of(e.Value, e.Stamp)
	return members.Value(), err
}

func replayed(c *cache.Command, base *cache.Element, replay func(*collection.Collection, string) error) (v cache.Value, err error) {
	kind := collection.KindOfOperations(c.Value.Bytes)
	members := collection.Empty(kind)
	if collection.KindOf(&base.Value) == kind {
		members, err = collection.Of(base.Value, base.Stamp)
	}
	if err != nil || kind == collection.None {
		return v, collection.ErrEncoding
	}
	members = members.ForkPlain()
	members.Restamp(c.Stamp)
	err = replay(members, c.Value.Bytes)
	if err == nil && members.Len() == 0 { // its writer would have logged a removal
		err = ErrNoBase
	}
	return members.Value(), err
}

func patched(c *cache.Command, old string) (cache.Value, error) {
	length, err := changelog.PatchedLength(c.Value.Bytes, len(old), MaxString)
	if err != nil {
		return cache.Value{}, err
	}
	whole := make([]byte, len(c.Key)+length)
	value := whole[copy(whole, c.Key):]
	borrow.Copy(value, old)
	changelog.ApplyPatch(value, c.Value.Bytes)
	c.Whole = borrow.String(whole)
	return cache.Value{Bytes: c.Whole[len(c.Key):]}, nil
}
