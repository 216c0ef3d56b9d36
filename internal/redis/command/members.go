// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// This file holds the helpers shared by the commands for hashes, sets, sorted sets, lists and
// streams.

// membersOfAll returns the collections of several keys.
func membersOfAll(ks *keyspace.Session, keys [][]byte, kinds ...collection.Kind) ([]*collection.Collection, error) {
	all := make([]*collection.Collection, len(keys))
	for i, key := range keys {
		members, err := ks.Members(key, kinds...)
		if err != nil {
			return nil, err
		}
		all[i] = members
	}
	return all, nil
}

// editAndCount edits the collection at key with f, and replies with the number that f returns. The
// rules of Session.Edit apply to f.
func editAndCount(ks *keyspace.Session, w *wire.Writer, key []byte, kind collection.Kind, event string, f func(*collection.Edit) int) error {
	n := 0
	err := ks.Edit(key, kind, event, func(e *collection.Edit) error {
		n = f(e)
		return nil
	})
	w.Int(int64(n))
	return err
}

// cardinality returns the implementation of SCARD, ZCARD or LLEN.
func cardinality(kind collection.Kind) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		return ks.View(args[1], kind, func(all *collection.Collection) { w.Int(int64(all.Len())) })
	}
}

// editEach edits the collection at key by passing words to f in batches, and replies with the sum
// of f's results. width is the number of words per member; see Session.EditEach.
func editEach(ks *keyspace.Session, w *wire.Writer, key []byte, kind collection.Kind, event string, words [][]byte, width int,
	f func(*collection.Edit, [][]byte) int,
) error {
	n, err := ks.EditEach(key, kind, event, words, width, f)
	w.Int(int64(n))
	return err
}

// removeMembers returns the implementation of HDEL, SREM or ZREM.
func removeMembers(kind collection.Kind, event string) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		return editEach(ks, w, args[1], kind, event, args[2:], 1, func(e *collection.Edit, names [][]byte) int {
			before := e.Len()
			for _, name := range names {
				e.Remove(text(name))
			}
			return before - e.Len()
		})
	}
}

// removeRanks removes the members with ranks [from, to), and returns their number. No earlier
// change in the edit e may have touched these members.
func removeRanks(e *collection.Edit, from, to int) int {
	e.RemoveRange(from, to)
	return to - from
}

// writeValue writes the value of a member. For a sorted set, the value is the score.
func writeValue(w *wire.Writer, kind collection.Kind, value string) {
	if kind == collection.SortedSet {
		w.Double(collection.ParseScore(value))
	} else {
		w.Bulk(value)
	}
}

// A memberList writes an array of members.
type memberList struct {
	w      *wire.Writer
	from   int // the offset in w.B at which the reply starts
	format memberFormat
}

// A memberFormat describes how a reply lists members: as names only, or with their values. Names
// and values are nested pairs in RESP3, and a flat sequence in RESP2.
type memberFormat struct {
	kind   collection.Kind
	values bool
}

func (f memberFormat) write(w *wire.Writer, m collection.Member) {
	if f.values && w.RESP3 {
		w.Array(2)
	}
	w.Bulk(m.Name)
	if f.values {
		writeValue(w, f.kind, m.Value)
	}
}

func writeName(w *wire.Writer, m collection.Member) { w.Bulk(m.Name) }

// beginMembers writes the header of an array of n members, and returns a memberList for adding
// them.
func beginMembers(w *wire.Writer, kind collection.Kind, n int, values bool) memberList {
	l := memberList{w: w, from: len(w.B), format: memberFormat{kind, values}}
	if values && !w.RESP3 {
		n *= 2
	}
	w.Array(n)
	return l
}

func (l memberList) add(m collection.Member) error {
	l.format.write(l.w, m)
	return l.w.CheckSize(l.from)
}

func writeMembers(w *wire.Writer, kind collection.Kind, members []collection.Member, values bool) error {
	list := beginMembers(w, kind, len(members), values)
	for _, m := range members {
		if err := list.add(m); err != nil {
			return err
		}
	}
	return nil
}
