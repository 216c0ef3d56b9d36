// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Copy stores v, which must exist, under the key dst, with the same expiry time. event is the name
// of the keyspace event. If keepSource is false, the copy is part of a move, and the caller calls
// DeleteMoved next. The session must hold the command lock exclusively.
func (s *Session) Copy(v *Value, dst Key, event string, keepSource bool) error {
	return s.copyAs(v, dst, Event{classGeneric, event}, keepSource)
}

func (s *Session) copyAs(v *Value, dst Key, event Event, keepSource bool) error {
	if err := v.checkCopy(dst.Region); err != nil {
		return err
	}
	dst = dst.Clone()
	cmd := cache.Command{Op: cache.Put, Attr: v.remainingTTL(dst.Region), Caller: s.space.events.bits(event)}
	if s.buffersWrites(dst.Region) && v.CopiesByName(dst.Region) {
		// The copy counts against the memory limit in full, even if it shares memory with the
		// source.
		if keepSource {
			s.writeBuffer.bytes += int(store.Weight(dst.Name, &v.element.Value))
		}
		return s.writeBuffer.copy(s, v, dst, &cmd)
	}
	return v.putCopy(s, dst, cmd)
}

// checkCopy returns an error if v has consumer groups, and the destination region cannot have any.
func (v *Value) checkCopy(to *Region) error {
	if v.isString() || to == v.region {
		return nil
	}
	members, err := v.Members(v.Kind())
	switch {
	case err != nil:
		return err
	case members.HasGroups():
		return to.CheckOrder()
	}
	return nil
}

// CopiesByName reports whether the copy can be logged as a reference to the source key, instead of
// as the whole value.
func (v *Value) CopiesByName(to *Region) bool {
	source, destination := v.region.database(), to.database()
	return source != nil && destination != nil && destination.CopiesFrom(source, &v.element.Value)
}

func (v *Value) putCopy(s *Session, to Key, cmd cache.Command) error {
	var byName bool
	if source := s.databaseOf(v.region); source != nil && !s.buffersWrites(to.Region) && v.CopiesByName(to.Region) {
		cmd.Value, byName = source.Source(v.element)
	}
	if !byName {
		return v.putWhole(s, to, cmd)
	}
	_, err := s.doWrite(to, cmd)
	return err
}

// putWhole completes the put cmd with the content of v, and executes it.
func (v *Value) putWhole(s *Session, to Key, cmd cache.Command) error {
	cmd.Value = v.element.Value
	if !v.isString() {
		members, err := v.Members(v.Kind())
		if err != nil {
			return err
		}
		// The members get new versions, so they do not merge with older members of the destination.
		cmd.Value = s.prepared.copyOf(members).Value()
	}
	_, err := s.doWrite(to, cmd)
	return err
}

// copy buffers a write that copies whatever the source key holds at that point of the commit. Later
// writes to either key must not be merged into writes buffered before the copy, because that would
// reorder them with the copy.
func (d *writeBuffer) copy(s *Session, v *Value, to Key, cmd *cache.Command) error {
	from := Key{v.region, v.element.Key}.Clone()
	for _, key := range []*writeBufferKey{d.keys[from], d.keys[to]} {
		if key != nil {
			key.last, key.fork = nil, nil
		}
	}
	if err := s.Transaction().write(to, cmd, &cache.Element{}); err != nil {
		return err
	}
	key := d.keys[to]
	key.element.Value = v.element.Value
	key.element.Stamp.Time = max(key.element.Stamp.Time, v.element.Stamp.Time)
	key.last.source, key.last.isText = &from, false

	return nil
}

func (st *commitStep) applyCopy(s *Session, caller uint64) error {
	source := s.Lookup(*st.value.source)
	// The source was removed during the transaction through another API, such as HTTP, which does
	// not take the command lock. Treat that removal as the later write, and copy nothing.
	if !source.found {
		return nil
	}
	return source.putCopy(s, st.key, cache.Command{Op: cache.Put, Attr: st.value.attr, Caller: caller})
}

// DeleteMoved removes a key after Copy has stored its value elsewhere. The given keyspace event is
// reported instead of "del".
func (s *Session) DeleteMoved(k Key, event string) error {
	_, err := s.doWrite(k.Clone(), cache.Command{Op: cache.Remove, Caller: s.space.events.bits(Event{classGeneric, event})})
	return err
}
