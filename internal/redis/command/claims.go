// SPDX-License-Identifier: Apache-2.0

package command

import (
	"iter"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// What results take of the heap, for keyspace.Session.Claim. The figures include garbage, and what another host
// takes to repeat a write.
const (
	listedBytes = 80  // a member in a slice
	mappedBytes = 112 // a name in a map
	keyBytes    = 16  // a key in the result of KEYS
)

// reserveEvery is after how many short items a result of unknown length renews its claim.
const reserveEvery = 1 << 16

// storedBytes returns what it takes to store so many members, whose names and values have a size: the collection, and
// its operations.
func storedBytes(kind collection.Kind, count, size int) int {
	const framing = 8
	bytes := 5 * (size + count*framing) / 2
	if kind == collection.SortedSet { // it has each name in two trees
		bytes += 3 * (size + count*framing) / 2
	}
	return bytes
}

// estimateTextBytes returns the size of the names and values of so many average members.
func estimateTextBytes(all *collection.Collection, count int) int {
	const overhead = 25 // see collection.MaxBytes
	return max(all.Size()/max(all.Len(), 1)-overhead+1, 0) * count
}

// storeResult replaces a key by distinct members, and answers with their number. They come from some sources, and are
// counted in a pass of their own if all of those would not fit.
func storeResult(ks *keyspace.Session, w *wire.Writer, key []byte, kind collection.Kind, event string,
	sources []*collection.Collection, members iter.Seq[collection.Member],
) error {
	count, size := 0, 0
	for _, all := range sources {
		count, size = count+all.Len(), size+estimateTextBytes(all, all.Len())
	}
	err := ks.ReserveToStore(storedBytes(kind, count, size), size)
	if err != nil {
		count, size = measureMembers(members)
		err = ks.ReserveToStore(storedBytes(kind, count, size), size)
	}
	if err != nil {
		return err
	}
	result := collection.Replace(kind)
	for m := range members {
		if kind == collection.Set {
			m.Value = ""
		}
		result.Add(m.Name, m.Value)
		ks.Fold(result)
	}
	w.Int(int64(result.Len()))
	return ks.Store(key, kind, event, result)
}

func measureMembers(members iter.Seq[collection.Member]) (count, size int) {
	for m := range members {
		count, size = count+1, size+len(m.Name)+len(m.Value)
	}
	return count, size
}

// reserveForPops precedes the removal of so many members for a reply, each of which is listed, copied and written.
func reserveForPops(ks *keyspace.Session, all *collection.Collection, count int) error {
	const perMember = 2*listedBytes + mappedBytes
	return ks.Reserve(count*perMember + (1+wire.ReplyCopies)*estimateTextBytes(all, count))
}

// writeEach ends a reply with members of a collection that never changes, which have about a size.
func writeEach(w *wire.Writer, size int, members iter.Seq[collection.Member], write func(*wire.Writer, collection.Member)) error {
	all := func(w *wire.Writer) error {
		from := len(w.B)
		for m := range members {
			write(w, m)
			if err := w.CheckSize(from); err != nil {
				return err
			}
		}
		return nil
	}
	if !w.WouldStream(size) {
		return all(w)
	}
	w.Stream(size, all)
	return nil
}

// replySize estimates that of so many members.
func replySize(all *collection.Collection, count int) int {
	return all.Size() / max(all.Len(), 1) * count
}

// KeyCount returns how many keys a request names, and at least 1.
func (cmd *Command) KeyCount(args [][]byte) (count int) {
	for range cmd.Keys.In(args) {
		count++
	}
	return max(count, 1)
}

// Work estimates from the words of a request what it takes beside them, and how much of that it keeps as data. The
// host of the client and the primary both check it, so neither begins what it cannot finish.
func (cmd *Command) Work(args [][]byte) (bytes, stored int) {
	const wordFraming, recordFraming, entryBytes, mostOptions = 4, 24, 64, 8
	size, words, keys := wire.Size(args), len(args), cmd.KeyCount(args)
	switch {
	case !cmd.Has(Write):
		bytes = size // the message to the primary, or else the reply
	case cmd.Has(Stepwise) && words > keyspace.LongEdit+mostOptions:
		bytes = size + wordFraming*words // one record, which the log and the queue for the disk share
	case cmd.Has(Stores) && keyspace.SharesValue(int64(size/keys)): // the records refer to the values
	case !cmd.Has(DenyOOM) && keys == 1 && !cmd.Has(Script):
		bytes = size + listedBytes*words // an edit has a change for each member that it removes
	case !cmd.Has(DenyOOM):
		bytes = size + recordFraming*keys // further copies of the records take the place of what is removed
	default:
		bytes = 2 * (size + recordFraming*keys) // an edit and its record, or short records for log and disk
	}
	switch {
	case !cmd.Has(DenyOOM), cmd.Category == "hyperloglog":
	case cmd.Category == "sortedset", cmd.Category == "geo": // each name and score is in two trees
		stored = 2 * size
	default:
		stored = size + wordFraming*words + entryBytes*keys
	}
	return bytes + stored, stored
}
