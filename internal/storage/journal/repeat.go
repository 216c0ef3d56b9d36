// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"fmt"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The code in this file replays puts. It is shared by replicas that apply the log, by full syncs
// and by restarts.

// ErrNoBase is returned when a change, such as a patch, builds on a version of the key that this
// node does not have. A replica can recover only through a full sync.
var ErrNoBase = errors.New("the change builds on a version that this copy lacks")

// A Put is a change to be replayed that stores a value or applies an effect. Dataset.Prepare
// assembles it if it arrives in parts.
type Put struct {
	cache.Change
	whole string // the key followed by the value, if Prepare assembled them from parts
	// Source is the element to copy, if the put is a copy and this node holds the source.
	Source *Source
}

// Base returns the version that the put builds on, or zero.
func (p *Put) Base() cache.Stamp {
	if p.Element.Value.Form < changelog.FormOperations {
		// A full value records the version it replaces, but does not depend on it.
		return cache.Stamp{}
	}
	return p.Replaced
}

// Prepare fills in a Put of which only Change is set: it resolves the source of a copy, and
// assembles a value that was split into parts. complete is false for every part but the last. No
// shard lock may be held.
func (d *Dataset) Prepare(p *Put) (complete bool, err error) {
	e := &p.Element
	if e.Value.Form == changelog.FormCopy {
		p.Source = d.Copies.find(e.Value.Bytes)
	}
	if p.Hash == 0 {
		return true, nil
	}
	if size, first := changelog.FirstPart(p.Hash); first && !changelog.IsGathered(&e.Value) {
		d.Table.Budget().Prepare(size)
	}
	d.joinMu.Lock()
	defer d.joinMu.Unlock()
	p.whole, err = d.joiner.Add(e, p.Hash)
	if p.whole == "" {
		return false, err
	}
	e.Value.Bytes, p.Hash = p.whole[len(e.Key):], 0
	return true, nil
}

// DropParts discards a partly assembled value whose remaining parts will never arrive.
func (d *Dataset) DropParts() {
	d.joinMu.Lock()
	defer d.joinMu.Unlock()
	d.joiner = changelog.Joiner{}
}

// Reload reads an element that is missing from the table back from a disk tier, and reports whether
// it found one.
func (d *Dataset) Reload(at *store.Cursor, key string, now int64) (found bool) {
	rec := store.Record{Shared: d.Shared}
	rec.Element, found = d.History.OnDisk(key)
	if !found {
		return false
	}
	var err error
	rec.Value, err = Decoded(&rec.Element)
	if err != nil {
		return false
	}
	rec.Attr = d.Table.Attributes().Of(rec.Attr)
	at.Put(&rec, now)
	return true
}

// Replay replays a put on the key at the cursor. It does not check for expiry, because the writer
// already found the base version live. It retains none of the put's strings, except a value that
// Prepare assembled from parts. If it returns ErrNoBase, the caller must drop the key.
func (d *Dataset) Replay(at *store.Cursor, p *Put, now int64) error {
	e, base := &p.Element, p.Base()
	attr, accessed := d.Table.Attributes().Of(e.Attr), min(e.Accessed, now)
	if !base.IsZero() && (!at.Live() || at.Entry.Stamp() != base) {
		return ErrNoBase
	}
	// Modify the existing entry in place if possible.
	if at.Live() && at.Entry.IsShared() == d.Shared {
		done, err := d.repeatInPlace(at, p)
		if done {
			at.Restamp(e.Stamp, max(accessed, at.Entry.LastAccess()), now)
			at.SetAttr(attr)
			return err
		}
	}
	rec := store.Record{Element: cache.Element{Key: e.Key, Attr: attr, Stamp: e.Stamp, Accessed: accessed}, Whole: p.whole, Shared: d.Shared}
	// If the operations create a new collection, try to build it in a pooled buffer.
	if kind := collection.KindOfOperations(e.Value.Bytes); e.Value.Form == changelog.FormOperations && base.IsZero() && kind != collection.None {
		replay := func(members *collection.Collection) error { return d.replayPaced(members, e.Value.Bytes) }
		built := store.Build(kind, replay, func(members *collection.Collection) {
			members.Restamp(e.Stamp)
			rec.Value = members.Value()
			at.Put(&rec, now)
		})
		if built {
			return nil
		}
	}
	// Otherwise compute the new value from the base, and replace the entry.
	var onto cache.Element
	if !base.IsZero() {
		onto = at.Entry.Record().Element
	}
	var err error
	rec.Value, err = p.result(&onto, &rec.Whole)
	if err == nil {
		at.Put(&rec, now)
	}
	return err
}

// repeatInPlace applies a put directly to the existing entry. done is false if the forms of the put
// and the entry do not allow that.
func (d *Dataset) repeatInPlace(at *store.Cursor, p *Put) (done bool, err error) {
	v, builds, isString := &p.Element.Value, !p.Replaced.IsZero(), at.Entry.Form() == cache.FormBytes
	switch {
	case v.Form == cache.FormBytes && isString:
		at.SetBytes(v.Bytes, p.whole, v.Held)
	case v.Form == changelog.FormTTL && builds:
	case v.Form == changelog.FormPatch && builds && isString:
		length, err := changelog.PatchedLength(v.Bytes, len(at.Entry.Bytes()), changelog.MaxString)
		if err != nil {
			return false, err
		}
		at.PatchBytes(length, func(b []byte) bool {
			changelog.ApplyPatch(b, v.Bytes)
			return true
		})
	case v.Form == changelog.FormOperations && builds && at.HoldsPlain():
		members := at.OwnCollection()
		defer at.CollectionChanged()
		return true, replay(members, p, d.replayPaced)
	default:
		return false, nil
	}
	return true, nil
}

func (d *Dataset) replayPaced(members *collection.Collection, operations string) error {
	return members.ReplayPaced(operations, d.Table.Budget().Throttle)
}

// ApplyTo applies the put to an element that is not in a table, and returns the result. It returns
// ErrNoBase unless base is the live version that the put builds on.
func (p *Put) ApplyTo(base *cache.Element) (e cache.Element, err error) {
	if base.Attr == nil || base.State != cache.Live || base.Stamp != p.Base() {
		return e, ErrNoBase
	}
	e = p.Element
	e.Value, err = p.result(base, new(string))
	return e, err
}

// result returns the value produced by applying the put to base. base is a zero element if the put
// needs none.
func (p *Put) result(base *cache.Element, whole *string) (cache.Value, error) {
	switch v := p.Element.Value; {
	case v.Form < changelog.FormOperations && v.Form != cache.FormCollection:
		return v, nil
	case v.Form == changelog.FormOperations:
		return p.replayed(base, (*collection.Collection).Replay)
	case v.Form == changelog.FormPatch && base.Value.Form == cache.FormBytes:
		return p.patched(base.Value.Bytes, whole)
	case v.Form == changelog.FormTTL && base.Attr != nil:
		return base.Value, nil
	case v.Form == changelog.FormCopy && p.Source == nil:
		return cache.Value{}, ErrNoBase
	case v.Form == changelog.FormCopy:
		*whole = p.Source.Element.Value.Bytes
		return p.Source.Copy(p.Element.Stamp), nil
	}
	return cache.Value{}, fmt.Errorf("%w: an effect of the form %d", changelog.ErrRecord, p.Element.Value.Form)
}

// Decoded returns an element's value in its in-memory form. It decodes a collection that was read
// from a tier.
func Decoded(e *cache.Element) (cache.Value, error) {
	if !store.IsCollection(&e.Value) {
		return e.Value, nil
	}
	members, err := collection.Of(e.Value, e.Stamp)
	return members.Value(), err
}

// A replayFunc applies encoded operations to a collection, like Collection.Replay and
// Collection.Salvage.
type replayFunc func(*collection.Collection, string) error

func (p *Put) replayed(base *cache.Element, operate replayFunc) (v cache.Value, err error) {
	kind := collection.KindOfOperations(p.Element.Value.Bytes)
	members := collection.Empty(kind)
	if collection.KindOf(&base.Value) == kind {
		members, err = collection.Of(base.Value, base.Stamp)
	}
	if err != nil || kind == collection.None {
		return v, collection.ErrEncoding
	}
	members = members.ForkPlain()
	return members.Value(), replay(members, p, operate)
}

func replay(members *collection.Collection, p *Put, operate replayFunc) error {
	members.Restamp(p.Element.Stamp)
	err := operate(members, p.Element.Value.Bytes)
	// The writer logs a removal, not operations, when a collection becomes empty. An empty result
	// therefore means that this node's collection differed from the writer's.
	if err == nil && members.Len() == 0 {
		return ErrNoBase
	}
	return err
}

func (p *Put) patched(old string, whole *string) (cache.Value, error) {
	e := &p.Element
	length, err := changelog.PatchedLength(e.Value.Bytes, len(old), changelog.MaxString)
	if err != nil {
		return cache.Value{}, err
	}
	joined := make([]byte, len(e.Key)+length)
	value := joined[copy(joined, e.Key):]
	borrow.Copy(value, old)
	changelog.ApplyPatch(value, e.Value.Bytes)
	*whole = borrow.String(joined)
	return cache.Value{Bytes: (*whole)[len(e.Key):]}, nil
}
