// SPDX-License-Identifier: Apache-2.0

package region

import (
	"errors"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// Extend pads a string of a sequential region to a length, and writes a text into it. It does nothing if the key has
// no string. Unlike Patch it works in place beside watchers, which get one event, when the string is complete.
func (r *Region) Extend(now int64, key string, length, offset int, text string) error {
	u := update{region: r, hash: r.mem.Hash(key), now: now}
	r.mem.Lock(u.hash)
	u.Seek(r.mem, key, u.hash)
	if !u.holdsOrdinary(cache.FormBytes) {
		u.end(false)
		return nil
	}
	if length < len(u.Entry.Bytes()) || offset < 0 || offset > length-len(text) {
		u.end(false)
		return errors.New("a part does not fit its string")
	}
	u.PatchBytes(length, func(b []byte) bool {
		copy(b[offset:], text)
		return true
	})
	base := u.Entry.Stamp()
	u.restamp(u.nextStamp(), now, 0, 0)
	u.sendPatch(base, []Span{{offset, len(text)}})
	if offset+len(text) == length {
		r.notifyWritten(&cache.Command{Op: cache.Put, Key: key}, &store.Record{Element: cache.Element{Key: key}}, u.hash, true)
	}
	u.end(true)
	return nil
}
