// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

const (
	chunk      = 256     // elements per request
	writeChunk = 1024    // elements per pipeline of writes
	chunkBytes = 1 << 20 // bytes per pipeline, which holds an encoded copy of each collection
	retry      = 100 * time.Millisecond
	retryMost  = time.Second
	// minExpiry is the shortest TTL that is set on the server. A write sets the TTL of the key's
	// whole hash, which may also hold a newer version by another node. The minimum gives the writer
	// time to notice that version and restore its TTL. Readers check expiry themselves, so nothing
	// is served for longer.
	minExpiry = time.Second
)

// writeLoop writes the queued changes, with backoff after failures, until ctx ends.
func (t *Tier) writeLoop(ctx context.Context) {
	backoff := sleep.Backoff{First: retry, Limit: retryMost}
	for ctx.Err() == nil {
		taken := t.take()
		if !taken {
			select {
			case <-ctx.Done():
			case <-t.wake:
			}
			continue
		}
		left := t.write(ctx)
		t.finish(left)
		if left.size() == 0 {
			backoff.Reset()
			continue
		}
		sleep.For(ctx, backoff.Next())
	}
}

// write writes t.writing, and returns the changes that must be retried. It reads t.writing without
// the lock, since only the goroutine of writeLoop changes it.
func (t *Tier) write(ctx context.Context) (left changeBatch) {
	left = newBatch()
	b := t.writing
	if len(b.floors) > 0 && t.writeFloors(ctx, b.floors) != nil {
		left.floors = b.floors
	}
	part := make([]cache.Element, 0, min(len(b.notes), writeChunk))
	size := int64(0)
	flush := func() {
		for _, e := range t.writePart(ctx, part) {
			left.notes[e.Key] = e
		}
		part, size = part[:0], 0
	}
	for _, e := range b.notes {
		part = append(part, e)
		size += weight(&e)
		if len(part) == writeChunk || size >= chunkBytes {
			flush()
		}
	}
	if len(part) > 0 {
		flush()
	}
	return left
}

// perElement is the number of commands for writing one element.
const perElement = 3

// writePart writes elements in one pipeline, and then deletes the superseded versions of their
// keys. It returns the elements that must be retried.
func (t *Tier) writePart(ctx context.Context, part []cache.Element) (left []cache.Element) {
	cl, err := t.s.dataClient()
	if err != nil {
		return slices.Clone(part)
	}
	ctx, cancel := t.s.requestContext(ctx, t.s.c.Silent)
	defer cancel()
	now := t.s.c.Now().UnixMilli()
	fields := make([]string, len(part))
	cmds := make([]valkey.Completed, 0, perElement*len(part))
	for i := range part {
		fields[i] = format.Field(&part[i])
		cmds = t.appendWrite(cmds, cl, &part[i], fields[i], now)
	}
	res := cl.DoMulti(ctx, cmds...)
	var written []*cache.Element
	var clean []valkey.Completed
	var diverged []cache.Element
	var refused error
	for i := range part {
		e := &part[i]
		r := res[perElement*i : perElement*(i+1)]
		err := cmp.Or(r[0].Error(), r[1].Error())
		added := err == nil
		// If the key is a plain string, delete it and write again. If the server is full, at least
		// delete the outdated value.
		if isKind(err, "WRONGTYPE") || isKind(err, "OOM") {
			if isKind(err, "OOM") {
				refused = err
			}
			err = t.replace(ctx, cl, e, now, isKind(err, "OOM"))
		}
		if err != nil {
			refused = err
			t.s.failed(err)
			left = append(left, *e)
			continue
		}
		exists, _ := r[1].AsBool()
		// PEXPIRE found no key, so an older version's TTL expired the hash right after HSET. Write
		// the element again.
		if added && !exists {
			left = append(left, *e)
			continue
		}
		written = append(written, e)
		names, err := r[2].AsStrSlice()
		switch {
		case err != nil || len(names) <= 1:
		case needsJoin(e, names):
			diverged = append(diverged, *e)
		default:
			clean = append(clean, t.cleanupCommands(cl, e, fields[i], names, now)...)
		}
	}
	t.wrote(written)
	t.s.recordWriteResult(refused)
	t.countLeft(len(left))
	if len(clean) > 0 {
		cl.DoMulti(ctx, clean...) // on failure, the next write of the key deletes the old versions
		t.touched(part)
	}
	if len(diverged) > 0 {
		t.reconcile(ctx, cl, diverged, now)
	}
	return left
}

// appendWrite appends the perElement commands that write an element: HSET, PEXPIRE and HKEYS. field
// is the element's encoded field name.
func (t *Tier) appendWrite(cmds []valkey.Completed, cl valkey.Client, e *cache.Element, field string, now int64) []valkey.Completed {
	k := t.key(e.Key)
	set := cl.B().Hset().Key(k).FieldValue().FieldValue(field, format.Value(e))
	if end, ok := t.writing.ends[e.Key]; ok {
		set = set.FieldValue(format.Field(&end), format.Value(&end))
	}
	return append(cmds, set.Build(), t.expireCommand(cl, k, e, now), cl.B().Hkeys().Key(k).Build())
}

// replace deletes a key after a failed write, and then writes the element again. If the server is
// full it only deletes the key, so that the outdated value is not served.
func (t *Tier) replace(ctx context.Context, cl valkey.Client, e *cache.Element, now int64, full bool) error {
	if err := cl.Do(ctx, cl.B().Del().Key(t.key(e.Key)).Build()).Error(); err != nil {
		return err
	}
	if full {
		if e.State == cache.Live {
			t.mu.Lock()
			t.count.lost++
			t.mu.Unlock()
		}
		return nil
	}
	return cl.DoMulti(ctx, t.appendWrite(nil, cl, e, format.Field(e), now)...)[0].Error()
}

// cleanupCommands returns commands that delete all versions of a key except the newest. own is the
// field that was just written.
func (t *Tier) cleanupCommands(cl valkey.Client, e *cache.Element, own string, names []string, now int64) (cmds []valkey.Completed) {
	// Among equal versions, such as two TTLs set within one millisecond, format.Newest picks the
	// first. Move the field just written to the front so that it wins.
	if i := slices.Index(names, own); i > 0 {
		names[0], names[i] = names[i], names[0]
	}
	if len(names) == 2 && names[0] == own && format.IsEarlier(names[1], own) { // the usual case
		return append(cmds, cl.B().Hdel().Key(t.key(e.Key)).Field(names[1]).Build())
	}
	field, top, older := format.Newest(names)
	if len(older) == 0 {
		return nil
	}
	k := t.key(e.Key)
	cmds = append(cmds, cl.B().Hdel().Key(k).Field(older...).Build())
	// Another node's version is newer than the one just written. This write has overwritten the
	// hash's TTL, so restore the newer version's TTL.
	if field != own {
		top.Key = e.Key
		cmds = append(cmds, t.expireCommand(cl, k, &top, now))
	}
	return cmds
}

// expireCommand returns the PEXPIRE for a version. The TTL is relative, because the server's clock
// may differ.
func (t *Tier) expireCommand(cl valkey.Client, k string, e *cache.Element, now int64) valkey.Completed {
	left := expiryTime(e, now, t.tombstoneTTL()) - now
	return cl.B().Pexpire().Key(k).Milliseconds(max(left, minExpiry.Milliseconds())).Build()
}

// wrote updates the counters, and records that the next invalidation of each key is caused by
// this node.
func (t *Tier) wrote(written []*cache.Element) {
	if len(written) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range written {
		if e.State == cache.Live {
			t.count.written++
		} else {
			t.count.removed++
		}
		t.ownLocked(e.Key)
	}
}

func (t *Tier) touched(part []cache.Element) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range part {
		t.ownLocked(part[i].Key)
	}
}

func (t *Tier) countLeft(n int) {
	t.mu.Lock()
	t.count.failures += uint64(min(n, 1))
	t.mu.Unlock()
}

// writeFloors stores range tombstones, and schedules the deletion of the keys that they cover. If
// the server is full, it deletes the keys first and tries again.
func (t *Tier) writeFloors(ctx context.Context, fs format.Floors) error {
	err := t.addFloors(ctx, fs)
	if isKind(err, "OOM") {
		t.makeRoom(ctx, fs)
		err = t.addFloors(ctx, fs)
	}
	return err
}

func (t *Tier) addFloors(ctx context.Context, fs format.Floors) error {
	cl, err := t.s.dataClient()
	if err != nil {
		return err
	}
	ctx, cancel := t.s.requestContext(ctx, t.s.c.Silent)
	defer cancel()
	t.mu.Lock()
	asked := t.asked
	t.mu.Unlock()
	set := cl.B().Hset().Key(t.hash).FieldValue()
	for k, s := range fs {
		set = set.FieldValue(k.Field(s), "")
	}
	res := cl.DoMulti(ctx, set.Build(), cl.B().Pexpire().Key(t.hash).Milliseconds(eternalTTL.Milliseconds()).Build(), cl.B().Hkeys().Key(t.hash).Build())
	for _, r := range res[:2] {
		if err := r.Error(); err != nil {
			t.s.recordWriteResult(err)
			return t.s.failed(err)
		}
	}
	names, err := res[2].AsStrSlice()
	if err != nil {
		return t.s.failed(err)
	}
	all, idle := format.ParseFloors(names)
	// Bound the number of tombstones by replacing the older half with one that removes all keys.
	if len(all) > format.MaxFloors {
		everything := format.Floor{Op: cache.RemoveAll}.Field(all.Median())
		if err := cl.Do(ctx, cl.B().Hset().Key(t.hash).FieldValue().FieldValue(everything, "").Build()).Error(); err != nil {
			return t.s.failed(err)
		}
		all, idle = format.ParseFloors(append(names, everything))
	}
	if len(idle) > 0 {
		cl.Do(ctx, cl.B().Hdel().Key(t.hash).Field(idle...).Build())
	}
	t.adoptFloors(all, asked)
	t.mu.Lock()
	t.count.removed += uint64(len(fs))
	t.swept = format.Floors{}
	t.mu.Unlock()
	sleep.Wake(t.sweeps)
	return nil
}

// makeRoom deletes the keys that range tombstones cover, because a full server cannot store the
// tombstones. The tombstones are still stored once memory is free, so that other nodes drop their
// cached copies.
func (t *Tier) makeRoom(ctx context.Context, fs format.Floors) {
	t.mu.Lock()
	done := true
	for k, s := range fs {
		done = done && s.Compare(t.swept[k]) <= 0
	}
	t.mu.Unlock()
	if !done && t.sweepAll(ctx) {
		t.mu.Lock()
		maps.Copy(t.swept, fs)
		t.mu.Unlock()
	}
}

// maxWriteDelay is how long a failed write of a value is retried. An older value is discarded,
// which bounds how long tombstones must be kept to hide late writes.
const maxWriteDelay = 30 * time.Minute

// eternalTTL is the TTL of a key that never expires: about 292 years. Unlike PERSIST it needs no
// further permission, and it lets a server with a volatile-* policy evict the key.
const eternalTTL = time.Duration(1<<63 - 1)

// expiryTime returns when a version may be deleted, in Unix ms. The last argument is how long
// tombstones are kept.
func expiryTime(e *cache.Element, now int64, forget time.Duration) int64 {
	at := e.Stamp.UnixMilli()
	if e.State == cache.Tombstone {
		return max(at, now) + forget.Milliseconds()
	}
	end := at + eternalTTL.Milliseconds()
	if a := e.Attr; a != nil && !a.Eternal {
		if a.MaxLife > 0 {
			end = min(end, at+a.MaxLife.Milliseconds())
		}
		if a.MaxIdle > 0 {
			end = min(end, max(now, e.Accessed)+a.MaxIdle.Milliseconds())
		}
	}
	return end + 1 // an element expires only when more than its TTL has passed
}
