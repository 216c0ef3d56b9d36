// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Most collections are small and short-lived: a job, a session, a queue that is emptied as fast as it is filled. In a
// sequential region they are built in reused memory, and then stored as on the general path.

// canCreate reports whether the key is free for a plain collection that nothing but the table will keep.
func (u *update) canCreate() bool {
	r := u.region
	return u.Entry == nil && r.InPlace() && r.Sequential() && r.settings.MaxObjects != 0
}

// create is Region.Edit for such a key.
func (u *update) create(key string, kind collection.Kind, f func(*collection.Edit) bool) (done, changed bool) {
	r, ed := u.region, &u.scratch().editor
	edit := &ed.edit
	edit.Begin(collection.Empty(kind))
	defer edit.End()
	edit.SetPlain()
	done = edit.Run(f)
	if !done || !edit.Changed() {
		return done, false
	}
	if edit.Len() == 0 || edit.Size() > maxEncoded || !u.canPut(key, len(key)+edit.ResultSize(), nil) {
		return false, false
	}
	operations := edit.AppendOperations(ed.encoded)
	ed.encoded = operations[:0]
	perform := func(members *collection.Collection) error {
		members.Perform(edit)
		return nil
	}
	turn := r.clock.Begin()
	defer r.clock.End(turn)
	store.Build(kind, perform, func(members *collection.Collection) {
		c := cache.Command{Op: cache.Put, Key: strings.Clone(key), More: u.more}
		how := effect{form: changelog.FormOperations, bytes: borrow.String(operations)}
		r.storeOwnEffect(&c, &store.Write{Now: u.now, LogTime: u.now, Hash: u.hash}, r.clock.Next(u.now), members.Value(), how)
	})
	r.invalid.add(u.hash, u.now)
	u.CountPuts(1)
	return true, true
}

// repeatCreation does the same for an effect of the log. After false it has changed nothing.
func (u *update) repeatCreation(c *cache.Command) (done bool) {
	if c.Value.Form != changelog.FormOperations || !c.Replaced.IsZero() || !u.canCreate() || u.region.settings.MaxBytes > 0 {
		return false
	}
	r, kind := u.region, collection.KindOfOperations(c.Value.Bytes)
	replay := func(members *collection.Collection) error { return members.Replay(c.Value.Bytes) }
	return kind != collection.None && store.Build(kind, replay, func(members *collection.Collection) {
		members.Restamp(c.Stamp)
		var rec store.Record
		rec.Element = cache.Element{Key: c.Key, Value: members.Value(), Attr: r.attrs.Of(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed}
		r.storeEffect(c, &store.Write{Now: u.now, LogTime: u.now, Hash: u.hash}, &rec, effect{form: c.Value.Form, bytes: c.Value.Bytes})
	})
}
