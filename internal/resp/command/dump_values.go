// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"

	"lateral/cache"
	"lateral/internal/rdb"
	"lateral/internal/resp/keyspace"
	"lateral/internal/store/collection"
)

// The values of a region in the terms of package rdb, and back.

// A Clock is a time of a region's clock, and by how much that is ahead of the host's, both in ms. Files and
// payloads have the host's times.
type Clock struct{ Now, Ahead int64 }

// ClockOf reads the clock of a region.
func ClockOf[R interface {
	Now() int64
	Ahead() int64
}](r R) Clock {
	return Clock{r.Now(), r.Ahead()}
}

var exportedKinds = [...]rdb.Kind{
	collection.None:      rdb.String,
	collection.Hash:      rdb.Hash,
	collection.Set:       rdb.Set,
	collection.SortedSet: rdb.SortedSet,
	collection.List:      rdb.List,
	collection.Stream:    rdb.Stream,
}

// onHost converts a time of the region, and onRegion one of the host. Zero and less stand for none, and stay.
func (c Clock) onHost(t int64) int64   { return shifted(t, -c.Ahead) }
func (c Clock) onRegion(t int64) int64 { return shifted(t, c.Ahead) }

func shifted(t, by int64) int64 {
	if t <= 0 || t > math.MaxInt64/2 {
		return t
	}
	return max(t+by, 1)
}

// Export returns a value without its lifetime. The result shares its strings.
func Export(v *keyspace.Value, at Clock) (out rdb.Value, found bool, err error) {
	if !v.Found() {
		return out, false, nil
	}
	kind := v.Kind()
	out.Kind = exportedKinds[kind]
	if kind == collection.None {
		out.Text, err = v.Text()
		return out, true, err
	}
	all, err := v.Members(kind)
	if err != nil || all.Len() == 0 {
		return out, false, err
	}
	if kind == collection.Stream {
		out.Stream = exportStream(all, at)
		return out, true, nil
	}
	out.Members = make([]rdb.Member, 0, all.Len())
	for _, m := range keyspace.Listed(all) {
		out.Members = append(out.Members, exportMember(kind, m, at))
	}
	return out, true, nil
}

func exportMember(kind collection.Kind, m *collection.Member, at Clock) rdb.Member {
	switch kind {
	case collection.List:
		return rdb.Member{Name: m.Value}
	case collection.SortedSet:
		return rdb.Member{Name: m.Name, Score: collection.ParseScore(m.Value)}
	}
	return rdb.Member{Name: m.Name, Value: m.Value, Expires: at.onHost(m.Deadline())}
}

func exportStream(all *collection.Collection, at Clock) *rdb.StreamValue {
	state := all.StreamState()
	s := &rdb.StreamValue{LastID: rdb.ID(state.LastID), MaxDeleted: rdb.ID(state.MaxDeleted), Added: uint64(state.Added)}
	var previous collection.ID
	for m := range all.Range(all.Seek(collection.ID{}, false), all.Len(), false) {
		id, words := m.Entry()
		if id.Compare(previous) <= 0 { // two nodes of a replicated region gave out one ID, which no file may have
			id = collection.ID{Time: previous.Time, Seq: previous.Seq + 1}
		}
		s.Entries = append(s.Entries, rdb.StreamEntry{ID: rdb.ID(id), Words: words})
		previous = id
	}
	if previous.Compare(state.LastID) > 0 {
		s.LastID = rdb.ID(previous)
	}
	for _, g := range all.Groups() {
		group := rdb.Group{Name: g.Name, LastID: rdb.ID(g.LastDelivered), Read: g.EntriesRead}
		for _, c := range all.Consumers(g.Name) {
			group.Consumers = append(group.Consumers, rdb.Consumer{Name: c.Name, Seen: at.onHost(c.Seen), Active: at.onHost(c.Active)})
		}
		for p := range all.Pending(g.Name).All() {
			group.Pending = append(group.Pending, rdb.Pending{
				ID: rdb.ID(p.ID), Consumer: p.Consumer, Delivered: at.onHost(p.Delivered), Deliveries: uint64(p.Deliveries),
			})
		}
		s.Groups = append(s.Groups, group)
	}
	return s
}

// Import returns the value of a Put that replaces a key of a region. It does not exist if all its fields
// have expired.
func Import(v *rdb.Value, r keyspace.RegionAt) (_ cache.Value, exists bool, err error) {
	var e *collection.Edit
	switch v.Kind {
	case rdb.String:
		return cache.Value{Bytes: v.Text}, true, nil
	case rdb.List:
		e = collection.Replace(collection.List)
		for i := range v.Members {
			e.Push(collection.Tail, v.Members[i].Name)
		}
	case rdb.Set:
		e = collection.Replace(collection.Set)
		for i := range v.Members {
			e.Add(v.Members[i].Name, "")
		}
	case rdb.SortedSet:
		e = collection.Replace(collection.SortedSet)
		for i := range v.Members {
			e.Add(v.Members[i].Name, collection.Score(v.Members[i].Score))
		}
	case rdb.Hash:
		e, err = importHash(v, r)
	case rdb.Stream:
		e, err = importStream(v.Stream, r)
	}
	if err != nil {
		return cache.Value{}, false, err
	}
	return e.Value(), e.Len() > 0, nil
}

func importHash(v *rdb.Value, r keyspace.RegionAt) (*collection.Edit, error) {
	e, at := collection.Replace(collection.Hash), ClockOf(r)
	for _, f := range v.Members {
		deadline := at.onRegion(min(f.Expires, maxFieldDeadline))
		if deadline == 0 {
			e.Add(f.Name, f.Value)
		} else if deadline > at.Now {
			e.AddUntil(f.Name, f.Value, deadline)
		}
	}
	if e.HasLifetimes() {
		return e, r.CheckExtension(keyspace.FieldLifetimes)
	}
	return e, nil
}

func importStream(s *rdb.StreamValue, r keyspace.RegionAt) (*collection.Edit, error) {
	if len(s.Groups) > 0 {
		if err := r.CheckGroups(); err != nil {
			return nil, err
		}
	}
	e, at := collection.Replace(collection.Stream), ClockOf(r)
	for _, g := range s.Groups {
		e.SetGroup(collection.Group{Name: g.Name, LastDelivered: collection.ID(g.LastID), EntriesRead: g.Read})
		for _, c := range g.Consumers {
			e.SetConsumer(g.Name, collection.Consumer{Name: c.Name, Seen: at.onRegion(c.Seen), Active: at.onRegion(c.Active)})
		}
		for _, p := range g.Pending {
			e.SetPending(g.Name, collection.Pending{
				ID: collection.ID(p.ID), Consumer: p.Consumer, Delivered: at.onRegion(p.Delivered), Deliveries: asCount(p.Deliveries),
			})
		}
	}
	var words [][]byte
	for _, entry := range s.Entries {
		words = words[:0]
		for _, word := range entry.Words {
			words = append(words, []byte(word))
		}
		e.Append(collection.ID(entry.ID), words)
	}
	e.SetStreamState(collection.StreamState{LastID: collection.ID(s.LastID), Added: asCount(s.Added), MaxDeleted: collection.ID(s.MaxDeleted)})
	return e, nil
}

func asCount(n uint64) int64 { return int64(min(n, math.MaxInt64)) }
