// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// Copy stores a value that was found, with its lifetime, under another key. event names the
// keyspace event. Without keeps, DeleteMoved follows. The session holds the gate exclusively.
func (s *Session) Copy(v *Value, to Key, event string, keeps bool) error {
	if err := v.checkCopy(to.Region); err != nil {
		return err
	}
	to = to.Clone()
	cmd := cache.Command{Op: cache.Put, Attr: v.remainingTTL(to.Region), Caller: s.space.events.bits(Event{classGeneric, event})}
	if s.buffersWrites(to.Region) && v.copiesByName(to.Region) {
		if keeps { // the copy counts against the memory limit, whatever it shares
			s.writeBuffer.bytes += int(store.Weight(to.Name, &v.element.Value))
		}
		return s.writeBuffer.copy(s, v, to, &cmd)
	}
	return v.putCopy(s, to, cmd)
}

// checkCopy fails if another region cannot hold all of a value.
func (v *Value) checkCopy(to *Region) error {
	if v.isString() || to == v.region {
		return nil
	}
	members, err := v.Members(v.Kind())
	switch {
	case err != nil:
		return err
	case members.HasGroups():
		return to.CheckGroups()
	case members.NextDeadline() != 0:
		return to.CheckExtension(FieldTTLs)
	}
	return nil
}

// copiesByName reports whether a copy of the value costs a region nothing but the name of its key.
func (v *Value) copiesByName(to *Region) bool {
	source, destination := v.region.database(), to.database()
	return source != nil && destination != nil && destination.CopiesFrom(source, &v.element.Value)
}

func (v *Value) putCopy(s *Session, to Key, cmd cache.Command) error {
	var byName bool
	if source := s.databaseOf(v.region); source != nil && !s.buffersWrites(to.Region) && v.copiesByName(to.Region) {
		cmd.Value, byName = source.Source(v.element)
	}
	switch {
	case byName:
	case v.isString():
		cmd.Value = v.element.Value
	default:
		members, err := v.Members(v.Kind())
		if err != nil {
			return err
		}
		cmd.Value = s.prepared.copyOf(members).Value() // its members are written now, and merge with nothing older
	}
	_, err := s.doWrite(to, cmd)
	return err
}

// copy adds a step that copies what the source holds at that point of the commit. So no later write of either key
// may join an earlier step.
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
	if !source.found { // another API has removed it from a local region, which counts as the later write
		return nil
	}
	return source.putCopy(s, st.key, cache.Command{Op: cache.Put, Attr: st.value.attr, Caller: caller})
}

// DeleteMoved removes a key after Copy has stored its value elsewhere. event takes the place of del.
func (s *Session) DeleteMoved(k Key, event string) error {
	_, err := s.doWrite(k.Clone(), cache.Command{Op: cache.Remove, Caller: s.space.events.bits(Event{classGeneric, event})})
	return err
}
