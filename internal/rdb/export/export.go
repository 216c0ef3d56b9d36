// SPDX-License-Identifier: Apache-2.0

// Package export gives the collections of a region the form of package rdb.
package export

import (
	"math"

	"lateral/internal/rdb"
	"lateral/internal/store/collection"
)

var exportedKinds = [...]rdb.Kind{
	collection.None:      rdb.String,
	collection.Hash:      rdb.Hash,
	collection.Set:       rdb.Set,
	collection.SortedSet: rdb.SortedSet,
	collection.List:      rdb.List,
	collection.Stream:    rdb.Stream,
}

// Shifted moves a time from one clock to another. Zero and less stand for none, and stay.
func Shifted(t, by int64) int64 {
	if t <= 0 || t > math.MaxInt64/2 {
		return t
	}
	return max(t+by, 1)
}

// Collection returns a value that shares the strings of the collection. list gives the order of the members, and
// ahead is by how many ms the region's clock is ahead of that of the file.
func Collection(all *collection.Collection, list func(*collection.Collection) []collection.Member, ahead int64) rdb.Value {
	kind := all.Kind()
	out := rdb.Value{Kind: exportedKinds[kind]}
	if kind == collection.Stream {
		out.Stream = exportStream(all, ahead)
		return out
	}
	out.Members = make([]rdb.Member, 0, all.Len())
	for _, m := range list(all) {
		out.Members = append(out.Members, exportMember(kind, m, ahead))
	}
	return out
}

func exportMember(kind collection.Kind, m collection.Member, ahead int64) rdb.Member {
	switch kind {
	case collection.List:
		return rdb.Member{Name: m.Value}
	case collection.SortedSet:
		return rdb.Member{Name: m.Name, Score: collection.ParseScore(m.Value)}
	}
	return rdb.Member{Name: m.Name, Value: m.Value, Expires: Shifted(m.Deadline(), -ahead)}
}

func exportStream(all *collection.Collection, ahead int64) *rdb.StreamValue {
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
			group.Consumers = append(group.Consumers, rdb.Consumer{Name: c.Name, Seen: Shifted(c.Seen, -ahead), Active: Shifted(c.Active, -ahead)})
		}
		for p := range all.Pending(g.Name).All() {
			group.Pending = append(group.Pending, rdb.Pending{
				ID: rdb.ID(p.ID), Consumer: p.Consumer, Delivered: Shifted(p.Delivered, -ahead), Deliveries: uint64(p.Deliveries),
			})
		}
		s.Groups = append(s.Groups, group)
	}
	return s
}
