// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"maps"
	"strconv"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// doWrite carries out a write that is a command. k must own its name.
func (s *Session) doWrite(k Key, cmd cache.Command) (reply cache.Reply, err error) {
	if s.readErr != nil {
		return reply, s.readErr
	}
	d := s.databaseOf(k.Region)
	inPlace := d != nil && d.Complete()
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
	s.wroteViaStore = s.wroteViaStore || (!inPlace && !reply.Conflict && !s.atomic)
	if reply.Conflict && s.guard != nil {
		return reply, errRestart
	}
	return reply, err
}

func (s *Session) apply(d *db.DB, r *Region, cmd *cache.Command) (cache.Reply, error) {
	if !s.committing { // else the draft has checked it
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
	cmd.Checked = s.committing || (s.wroteViaStore && k.Region.Backed()) // a tier that fails must not refuse half of a command
	cmd.AllowOOM = s.AllowOOM
	cmd.Caller |= s.caller
	cmd.More = s.deferFlush(k.Region)
	if s.WritePermit.needsNote(k.Region) {
		s.WritePermit.replicator.Notes.Note(k.Name, s.note(cmd.Caller))
	}
	if cmd.Value.Held != nil {
		s.space.waiters.noteWrite(k) // they are served when this session has finished its command
	}
	return k.Region.Do(s.ctx, *cmd)
}

// forgetFetched keeps later commands of a transaction from finding what a write has replaced.
func forgetFetched(s *Session, k Key, op cache.Op) {
	switch op {
	case cache.Expire:
	case cache.RemoveAll:
		maps.DeleteFunc(s.fetched, func(other Key, _ readResult) bool { return other.Region == k.Region })
	default:
		delete(s.fetched, k)
	}
}

// Put stores a string with the region's default lifetime, whatever the key held.
func (s *Session) Put(key, value []byte) error { return s.put(s.Key(key), value, nil) }

// PutFor is Put with a lifetime of so many ms.
func (s *Session) PutFor(key, value []byte, ms int64) error {
	k := s.Key(key)
	return s.put(k, value, s.lastTTL.of(k.Region, ms))
}

func (s *Session) put(k Key, value []byte, attr *cache.Attributes) error {
	var event Event
	if attr != nil {
		event = setAndExpire
	}
	text, whole := borrow.String(value), ""
	if len(text) > store.MaxPrivate && !s.buffersWrites(k.Region) { // too long to copy under the lock
		whole = borrow.Join(k.Name, text)
		text = whole[len(k.Name):]
	}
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
	if s.writeBuffer != nil || k.Region.Ordered || (attr != nil && s.frozen > 0) { // Store.Put has its own time
		if whole == "" {
			text = borrow.Keep(value)
		}
		_, err := s.doWrite(k.Clone(), cache.Command{Op: cache.Put, Value: cache.Value{Bytes: text}, Whole: whole, Attr: attr, Caller: bits})
		return err
	}
	if whole == "" && s.writable(k.Region) && k.Region.memory.Region.InPlace() {
		stored := k.Region.memory.Region.PutBytes(s.now, k.Name, text, attr, s.InLoop())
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

// TrySwap stores a string if a key of a database holds an expected one, with a lifetime of so many ms or, for 0, the
// database's. After false nothing has changed, and the caller uses Update.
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

// TryExpire gives a key of a database a lifetime of so many ms, which are more than 0. After false nothing has changed,
// and the caller uses Update.
func TryExpire(s *Session, key []byte, ms int64) (done bool) {
	k := s.Key(key)
	w := s.beginWrite(k, Event{classGeneric, "expire"})
	if w == nil {
		return false
	}
	done = w.Renew(s.lastTTL.of(k.Region, ms))
	if done {
		s.Hits++
	}
	s.endWrite(k.Region, w, done)
	return done
}

// MaxTries limits how often a command or script is repeated because a key was written between
// its read and its write.
const MaxTries = 1000

// optimisticTries is the number of conflicts after which a command excludes the other sessions.
// A slow one, such as LREM on a long list, would never win against a stream of quick ones.
const optimisticTries = 4

// ErrBusy ends a command after MaxTries.
var ErrBusy = errors.New("the key is being written by others all the time; try again")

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
	if len(s.fetched) > 0 && !k.Region.tiered.Load() { // an element that was fetched is not what the write will find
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
		if try == optimisticTries && s.shared {
			s.Lock()
			exclusive = true
		}
		if old.err != nil {
			return old.err
		}
		old.now = s.now // it moves while a large edit or a retry waits for the gate
		change, err := decide(old)
		if err != nil || change.action == keep {
			return err
		}
		cmd := s.commandFor(&change, &old.element, inMemory && old.generation == 0)
		if s.buffersWrites(k.Region) {
			return s.Transaction().write(k, &cmd, &old.element)
		}
		seen := writeCondition{generation: old.generation}
		if inMemory {
			seen.stamp = old.element.Stamp
		}
		seen.imposeOn(&cmd)
		reply, err := s.doWrite(k, cmd)
		if err != nil || !reply.Conflict {
			return err
		}
		if !reply.Found && k.Region.tiered.Load() { // it may have left memory
			old = readTiered(s, k).value(k.Region, s.now)
			inMemory = old.found
			continue
		}
		inMemory = reply.Found
		old.generation = 0
		old.element = reply.Element
		old.found = reply.Found && exists(&reply.Element)
	}
	return ErrBusy
}

// A writeCondition is what a write expects of a key; see cache.Command.Seen.
type writeCondition struct {
	stamp      cache.Stamp // zero: no element
	generation uint64      // 0 in a region without tiers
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
		if !inMemory { // the region may have no element to take them from
			cmd.Value = old.Value
			cmd.Stamp = old.Stamp
			cmd.Accessed = old.Accessed
		}
	}
	return cmd
}

// UpdateInt replaces a string by the integer that next makes of it, and keeps its lifetime. next may be
// called several times, and must not keep the string.
func (s *Session) UpdateInt(key []byte, next func(old string, found bool) (int64, error)) (n int64, err error) {
	k := s.Key(key)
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

// StoreText replaces a key by a string, which the session keeps, or removes it if that is empty.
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
