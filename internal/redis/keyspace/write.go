// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"maps"
	"strconv"

	"lateral/cache"
	"lateral/internal/base/borrow"
)

// do carries out a write on the general path. k must own its name.
func (s *Session) do(k Key, cmd cache.Command) (cache.Reply, error) {
	if s.unread != nil {
		return cache.Reply{}, s.unread
	}
	if s.draft != nil {
		return cache.Reply{}, s.Transaction().write(k, &cmd, &cache.Element{})
	}
	if !s.Turn.mayWrite(k.Region) {
		return cache.Reply{}, errNoTurn
	}
	s.NoteWrite(k.Region)
	cmd.Key, cmd.Now = k.Name, s.now
	cmd.Checked = s.committing
	cmd.Caller |= s.caller
	cmd.More = s.deferFlush(k.Region)
	if s.Turn.needsNote(k.Region) {
		s.note(&cmd)
	}
	if cmd.Value.Held != nil {
		s.space.waiters.noteWrite(k) // they are served when this session has finished its command
	}
	if len(s.fetched) > 0 {
		forgetFetched(s, k, cmd.Op)
	}
	if s.committing && k.Region.isolates() && k.Region.memory.Writable() && cmd.Op != cache.RemoveAll {
		return s.inPlace().commit(k.Region.memory, &cmd)
	}
	if s.guard == nil {
		return k.Region.Do(s.ctx, cmd)
	}
	s.guard.imposeOn(&cmd)
	reply, err := k.Region.Do(s.ctx, cmd)
	if reply.Conflict {
		return reply, errRestart
	}
	return reply, err
}

// forgetFetched keeps later commands of a transaction from finding what a write has replaced.
func forgetFetched(s *Session, k Key, op cache.Op) {
	switch op {
	case cache.Expire:
	case cache.RemoveAll:
		maps.DeleteFunc(s.fetched, func(other Key, _ reading) bool { return other.Region == k.Region })
	default:
		delete(s.fetched, k)
	}
}

// Put stores a string with the region's default lifetime, whatever the key held.
func (s *Session) Put(key, value []byte) error { return s.put(s.Key(key), value, nil) }

// PutFor is Put with a lifetime of so many ms.
func (s *Session) PutFor(key, value []byte, ms int64) error {
	k := s.Key(key)
	return s.put(k, value, s.lastLifetime.of(k.Region, ms))
}

func (s *Session) put(k Key, value []byte, attr *cache.Attributes) error {
	stored := s.inPlace().put(k, borrow.String(value), attr)
	if stored {
		return nil
	}
	var event uint64
	if attr != nil {
		event = s.space.events.bits(setAndExpire)
	}
	if s.draft != nil || (attr != nil && s.frozen > 0) || !s.Turn.writesPlainly(k.Region) { // Store.Put has its own time
		_, err := s.do(k.Clone(), cache.Command{Op: cache.Put, Value: cache.Value{Bytes: borrow.Keep(value)}, Attr: attr, Caller: event})
		return err
	}
	s.NoteWrite(k.Region)
	whole := borrow.Join(k.Name, borrow.String(value))
	return k.Region.Put(s.ctx, whole, len(k.Name), attr, s.caller|event, s.deferFlush(k.Region))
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
	if len(s.fetched) > 0 && k.Region.tiers == nil { // an element that was fetched is not what the write will find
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
		if s.draft != nil {
			return s.Transaction().write(k, &cmd, &old.element)
		}
		seen := condition{generation: old.generation}
		if inMemory {
			seen.stamp = old.element.Stamp
		}
		seen.imposeOn(&cmd)
		reply, err := s.do(k, cmd)
		if err != nil || !reply.Conflict {
			return err
		}
		if !reply.Found && k.Region.tiers != nil { // it may have left memory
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

// A condition is what a write expects of a key; see cache.Command.Seen.
type condition struct {
	stamp      cache.Stamp // zero: no element
	generation uint64      // 0 in a region without tiers
}

func (c condition) imposeOn(cmd *cache.Command) {
	stamp := c.stamp
	cmd.Seen, cmd.SeenGeneration = &stamp, c.generation
}

func (s *Session) commandFor(change *Change, old *cache.Element, inMemory bool) cache.Command {
	cmd := cache.Command{Op: cache.Put, Value: change.value, Attr: change.attr, Caller: s.space.events.bits(change.event)}
	cmd.Depends = change.depends
	switch change.action {
	case remove:
		cmd.Op = cache.Remove
	case setLifetime:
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
	counted := s.inPlace().count(k, func(old string) (int64, bool) {
		n, err = next(old, true)
		return n, err == nil
	})
	if counted {
		return n, nil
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
	elsewhere := s.fetched[k].found
	if s.draft != nil {
		elsewhere = s.Lookup(k).found
	} else if k.Region.tiers != nil {
		old := readTiered(s, k).value(k.Region, s.now)
		failRead(s, k.Region, old.err)
		elsewhere = old.found
	}
	reply, err := s.do(k, cache.Command{Op: cache.Remove})
	return reply.Found || elsewhere, err
}

// StoreText replaces a key by a string, which the session keeps, or removes it if that is empty.
func (s *Session) StoreText(key []byte, text string) error {
	cmd := cache.Command{Op: cache.Remove}
	if text != "" {
		cmd = cache.Command{Op: cache.Put, Value: cache.Value{Bytes: text}}
	}
	_, err := s.do(s.Key(key).Clone(), cmd)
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
	_, err := s.do(Key{Region: r}, cache.Command{Op: cache.RemoveAll})
	return err
}
