// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"

	"lateral/cache"
	"lateral/internal/rdb"
	"lateral/internal/rdb/export"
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

// onRegion converts a time of the host.
func (c Clock) onRegion(t int64) int64 { return export.Shifted(t, c.Ahead) }

// Export returns a value without its lifetime. The result shares its strings.
func Export(v *keyspace.Value, at Clock) (out rdb.Value, found bool, err error) {
	if !v.Found() {
		return out, false, nil
	}
	kind := v.Kind()
	if kind == collection.None {
		out.Kind = rdb.String
		out.Text, err = v.Text()
		return out, true, err
	}
	all, err := v.Members(kind)
	if err != nil || all.Len() == 0 {
		return out, false, err
	}
	return export.Collection(all, keyspace.Listed, at.Ahead), true, nil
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
