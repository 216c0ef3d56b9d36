// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"maps"
	"strconv"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// doWrite executes a write given as a cache.Command. It sends the write to the write buffer, the
// storage engine or the Store, whichever applies. The name of k must not be borrowed from a
// request.
func (s *Session) doWrite(k Key, cmd cache.Command) (reply cache.Reply, err error) {
	if s.readErr != nil {
		return reply, s.readErr
	}
	if s.attempt.active {
		return reply, s.Attempt().Abandon()
	}
	d := s.databaseOf(k.Region)
	inPlace := d != nil && d.HasAllKeys()
	// Only the storage engine can store an edit in the compact form that collection.Edit.Fold
	// produces, so expand it for any other path.
	if edit, ok := cmd.Value.Held.(*collection.Edit); ok && !inPlace {
		edit.Unfold()
	}
	if s.buffersWrites(k.Region) {
		return reply, s.Transaction().write(k, &cmd, &cache.Element{})
	}
	if !s.WritePermit.mayWrite(k.Region) {
		return reply, errNoWritePermit
	}
	cmd.Key, cmd.Now = k.Name, s.now
	if len(s.fetched) > 0 {
		forgetFetched(s, k, cmd.Op)
	}
	if s.guard != nil {
		s.guard.imposeOn(&cmd)
	}
	if inPlace {
		reply, err = s.apply(d, k.Region, &cmd)
	} else {
		reply, err = s.doInStore(k, &cmd)
	}
	// A write through the Store cannot be undone, so the request must not be repeated after it.
	s.wroteViaStore = s.wroteViaStore || (!inPlace && !reply.Conflict && !s.atomic)
	if reply.Conflict && s.guard != nil {
		return reply, errRestart
	}
	if cmd.Op == cache.RemoveAll && err == nil && reply.Count > 0 {
		s.noteAction(Action{ActionFlush, k.Region.Name(), reply.Stamp.Time})
	}
	return reply, err
}

func (s *Session) apply(d *db.DB, r *Region, cmd *cache.Command) (cache.Reply, error) {
	if !s.committing { // During a commit, the write was already checked when it was buffered.
		if err := r.Check(*cmd); err != nil {
			return cache.Reply{}, err
		}
	}
	defer s.afterWrite(r)
	by := s.writer(r, cmd.Caller)
	return d.Apply(&by, cmd)
}

func (s *Session) doInStore(k Key, cmd *cache.Command) (cache.Reply, error) {
	s.NoteWrite(k.Region)
	s.WritePermit.extentUnknown = true
	// Skip the check after a command's first write, so that a failing backing tier cannot refuse
	// half of the command.
	cmd.Checked = s.committing || (s.wroteViaStore && k.Region.Backed())
	cmd.AllowOOM = s.AllowOOM
	cmd.Caller |= s.caller
	cmd.More = s.deferFlush(k.Region)
	if s.WritePermit.needsNote(k.Region) {
		s.WritePermit.replicator.Notes.Note(k.Name, s.note(cmd.Caller))
	}
	if cmd.Value.Held != nil {
		// Blocked reads of the key are served when this session has finished its command.
		s.space.waiters.noteWrite(k)
	}
	return k.Region.Do(s.ctx, *cmd)
}

// forgetFetched drops the fetched values that a write replaces, so that later commands of a
// transaction do not read them.
func forgetFetched(s *Session, k Key, op cache.Op) {
	switch op {
	case cache.Expire:
	case cache.RemoveAll:
		maps.DeleteFunc(s.fetched, func(other Key, _ readResult) bool { return other.Region == k.Region })
	default:
		delete(s.fetched, k)
	}
}

// Put stores a string with the region's default TTL, replacing whatever the key held.
func (s *Session) Put(key, value []byte) error { return s.put(s.Key(key), value, nil) }

// PutFor stores a string with a TTL of ms milliseconds, replacing whatever the key held.
func (s *Session) PutFor(key, value []byte, ms int64) error {
	k := s.Key(key)
	return s.put(k, value, s.lastTTL.of(k.Region, ms))
}

// put stores a string through the fastest path that applies. attr is nil for the default TTL.
func (s *Session) put(k Key, value []byte, attr *cache.Attributes) error {
	var event Event
	if attr != nil {
		event = setAndExpire
	}
	text, whole := borrow.String(value), ""
	// The value is too long to copy under the shard lock, so copy it in advance.
	if len(text) > store.MaxPrivate && !s.buffersWrites(k.Region) {
		whole = borrow.Join(k.Name, text)
		text = whole[len(k.Name):]
	}
	// Fastest path: write in place through the storage engine.
	if w := s.beginWrite(k, event); w != nil {
		admitted := w.Admits(len(text), attr)
		if admitted {
			w.SetText(text, whole, attr)
		}
		s.endWrite(k.Region, w, admitted)
		if admitted {
			return nil
		}
	}
	bits := s.space.events.bits(event)
	// Use doWrite instead of Store.Put in a transaction or an ordered region. Also use it for a TTL
	// under the exclusive lock: that TTL must count from the command's frozen time, and Store.Put
	// reads the clock itself.
	if s.writeBuffer != nil || k.Region.Ordered || (attr != nil && s.frozen > 0) {
		if whole == "" {
			text = borrow.CloneString(value)
		}
		_, err := s.doWrite(k.Clone(), cache.Command{Op: cache.Put, Value: cache.Value{Bytes: text}, Whole: whole, Attr: attr, Caller: bits})
		return err
	}
	// In a cache region, try to write directly to memory, and fall back to Store.Put.
	if c := k.Region.cacheRegion(); whole == "" && s.writable(k.Region) && c != nil && c.InPlace() {
		stored := c.PutBytes(s.now, k.Name, text, attr, s.InLoop())
		if stored {
			s.afterWrite(k.Region)
			return nil
		}
	}
	if whole == "" {
		whole = borrow.Join(k.Name, text)
	}
	s.NoteWrite(k.Region)
	return k.Region.Put(s.ctx, whole, len(k.Name), attr, s.caller|bits, s.deferFlush(k.Region))
}

// TrySwap is a fast path for compare-and-swap: it stores value if key holds the string expected. ms
// is the new TTL, or 0 for the region's default. If it returns false, nothing has changed and the
// caller must use Update.
func TrySwap(s *Session, key, expected, value []byte, ms int64) (done bool) {
	k, event := s.Key(key), Event{}
	var attr *cache.Attributes
	if ms != 0 {
		attr, event = s.lastTTL.of(k.Region, ms), setAndExpire
	}
	if max(len(expected), len(value)) > store.MaxPrivate { // too long to compare or copy under the lock
		return false
	}
	w := s.beginWrite(k, event)
	if w == nil {
		return false
	}
	text, isText := w.Text()
	done = isText && text == borrow.String(expected)
	if done {
		w.SetText(borrow.String(value), "", attr)
		s.Hits++
	}
	s.endWrite(k.Region, w, done)
	return done
}

// TryExpire is a fast path that sets the TTL of key to ms, which must be positive. If it returns
// false, nothing has changed and the caller must use Update.
func TryExpire(s *Session, key []byte, ms int64) (done bool) {
	k := s.Key(key)
	w := s.beginWrite(k, Event{classGeneric, "expire"})
	if w == nil {
		return false
	}
	done = w.SetTTL(s.lastTTL.of(k.Region, ms))
	if done {
		s.Hits++
	}
	s.endWrite(k.Region, w, done)
	return done
}

// MaxTries limits how often a command or script is repeated because a key was written between
// its read and its write.
const MaxTries = 1000

// optimisticTries is the number of conflicts after which a command takes the command lock
// exclusively. Otherwise a slow command, such as LREM on a long list, would never win against a
// stream of quick ones.
const optimisticTries = 4

// ErrBusy is returned when a command still conflicts after MaxTries attempts.
var ErrBusy = errors.New("the key has too many concurrent writes; try again")

// Update reads a key, calls decide with it, and makes the change that decide returns. If the key was
// written in between, on this node or elsewhere, it starts again. So decide may be called several
// times, and only its last call counts.
func (s *Session) Update(key []byte, decide func(old Value) (Change, error)) error {
	return s.update(s.Key(key), decide)
}

func (s *Session) update(k Key, decide func(old Value) (Change, error)) error {
	k = k.Clone()
	old := s.Lookup(k)
	inMemory := old.found
	// The conditional write below compares with memory. A value fetched from a peer is not stored
	// there, so check whether the key really is in memory.
	if len(s.fetched) > 0 && !k.Region.tiered.Load() {
		_, inMemory = k.Region.probe(s.now, k.Name)
	}
	exclusive := false
	defer func() {
		if exclusive {
			s.Unlock()
			s.Share()
		}
	}()
	for try := range MaxTries {
		// After a few conflicts, lock out the other sessions.
		if try == optimisticTries && s.shared {
			s.Lock()
			exclusive = true
		}
		if old.err != nil {
			return old.err
		}
		// The time advances while a large edit or a retry waits for the command lock.
		old.now = s.now
		change, err := decide(old)
		if err != nil || change.action == keep {
			return err
		}
		cmd := s.commandFor(&change, &old.element, inMemory && old.generation == 0)
		if s.buffersWrites(k.Region) {
			return s.Transaction().write(k, &cmd, &old.element)
		}
		// Write on the condition that the key still has the version that was read.
		seen := writeCondition{generation: old.generation}
		if inMemory {
			seen.stamp = old.element.Stamp
		}
		seen.imposeOn(&cmd)
		reply, err := s.doWrite(k, cmd)
		if err != nil || !reply.Conflict {
			return err
		}
		// Conflict. If the key is not in memory, it may have been evicted, so read the tiers again.
		if !reply.Found && k.Region.tiered.Load() {
			old = readTiered(s, k).value(k.Region, s.now)
			inMemory = old.found
			continue
		}
		// Otherwise retry with the current element, which the reply contains.
		inMemory = reply.Found
		old.generation = 0
		old.element = reply.Element
		old.found = reply.Found && exists(&reply.Element)
	}
	return ErrBusy
}

// A writeCondition is the version that a key must have for a conditional write to succeed; see
// cache.Command.Seen.
type writeCondition struct {
	stamp      cache.Stamp // zero if there must be no element
	generation uint64      // the key's change counter (see tiers); 0 in a region without tiers
}

func (c writeCondition) imposeOn(cmd *cache.Command) {
	stamp := c.stamp
	cmd.Seen, cmd.SeenGeneration = &stamp, c.generation
}

func (s *Session) commandFor(change *Change, old *cache.Element, inMemory bool) cache.Command {
	cmd := cache.Command{Op: cache.Put, Value: change.value, Whole: change.whole, Attr: change.attr, Caller: s.space.events.bits(change.event)}
	cmd.Depends = change.depends
	switch change.action {
	case remove:
		cmd.Op = cache.Remove
	case setTTL:
		cmd.Op = cache.Expire
		cmd.SeenAttr = old.Attr
		if !inMemory { // The region may not have the element in memory, so pass it along.
			cmd.Value = old.Value
			cmd.Stamp = old.Stamp
			cmd.Accessed = old.Accessed
		}
	}
	return cmd
}

// UpdateInt replaces the string at key with the integer that next computes from it, and keeps the
// TTL. next may be called several times, and must not retain the string.
func (s *Session) UpdateInt(key []byte, next func(old string, found bool) (int64, error)) (n int64, err error) {
	k := s.Key(key)
	// Fast path: rewrite an existing string in place.
	if w := s.beginWrite(k, Event{classString, "incrby"}); w != nil {
		text, isText := w.Text()
		if isText {
			lend(text, func(lent string) { n, err = next(lent, true) })
			s.Hits++
		}
		if isText && err == nil {
			w.Rewrite(borrow.String(strconv.AppendInt(s.digits[:0], n, 10)))
		}
		s.endWrite(k.Region, w, isText && err == nil)
		if isText {
			return n, err
		}
	}
	// General path, which also handles a missing key and other types.
	err = s.update(k, func(old Value) (Change, error) {
		text, err := old.Text()
		if err != nil {
			return Change{}, err
		}
		lend(text, func(lent string) { n, err = next(lent, old.found) })
		if err != nil {
			return Change{}, err
		}
		return old.Rewrite(strconv.FormatInt(n, 10), "incrby")
	})
	return n, err
}

// Delete removes a key and reports whether it existed.
func (s *Session) Delete(key []byte) (found bool, err error) {
	if s.attempt.active {
		return false, s.Attempt().remove(s.Key(key))
	}
	k := s.Key(key).Clone()
	elsewhere := s.fetched[k].found && !k.Region.Ordered
	if s.buffersWrites(k.Region) {
		elsewhere = s.Lookup(k).found
	} else if k.Region.tiered.Load() {
		old := readTiered(s, k).value(k.Region, s.now)
		failRead(s, k.Region, old.err)
		elsewhere = old.found
	}
	reply, err := s.doWrite(k, cache.Command{Op: cache.Remove})
	return reply.Found || elsewhere, err
}

// StoreText stores text at key without copying it. If text is empty, it removes the key instead.
func (s *Session) StoreText(key []byte, text string) error {
	cmd := cache.Command{Op: cache.Remove}
	if text != "" {
		cmd = cache.Command{Op: cache.Put, Value: cache.Value{Bytes: text}}
	}
	_, err := s.doWrite(s.Key(key).Clone(), cmd)
	return err
}

// ClearDatabase clears the selected database's own region. Keys with a mapped prefix stay: they
// belong to every database, and their region may be another database's too.
func (s *Session) ClearDatabase() error { return s.clear(s.selected.db.Base) }

// ClearAll clears every region.
func (s *Session) ClearAll() error {
	s.space.OpenUsed()
	for _, r := range s.space.Regions() {
		if err := r.Check(cache.Command{Op: cache.RemoveAll}); err != nil {
			return err
		}
	}
	for _, r := range s.space.Regions() {
		if err := s.clear(r); err != nil {
			return err
		}
	}
	return nil
}

func (s *Session) clear(r *Region) error {
	_, err := s.doWrite(Key{Region: r}, cache.Command{Op: cache.RemoveAll})
	return err
}
