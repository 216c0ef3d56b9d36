// SPDX-License-Identifier: Apache-2.0

package command

import (
	"iter"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// This file implements the commands that pop members from one end of a list or sorted set, and
// their blocking variants.

var (
	listHead     = popEnd{collection.List, collection.Head, "lpop"}
	listTail     = popEnd{collection.List, collection.Tail, "rpop"}
	lowestScore  = popEnd{collection.SortedSet, collection.Head, "zpopmin"}
	highestScore = popEnd{collection.SortedSet, collection.Tail, "zpopmax"}

	listEnds   = popEnds{"left", "right", listHead, listTail}
	sortedEnds = popEnds{"min", "max", lowestScore, highestScore}

	keysBeforeTimeout = Keys{First: 1, Last: -2, Step: 1}
)

const blockingPop = Write | Atomic | Blocking

var listPopCommands = []Command{
	{Name: "LPOP", Arity: -2, Flags: Write | Series, Keys: oneKey, Run: listHead.runOnList,
		Usage: "key [count]", Summary: "removes and returns items from the head"},
	{Name: "RPOP", Arity: -2, Flags: Write | Series, Keys: oneKey, Run: listTail.runOnList,
		Usage: "key [count]", Summary: "removes and returns items from the tail"},
	{Name: "LMPOP", Arity: -4, Flags: Write | Atomic, Keys: Keys{NumKeys: 1}, Run: popFirst(listEnds.parseMany),
		Usage: "numkeys key [key …] LEFT|RIGHT [COUNT n]", Summary: "removes and returns items from the first non-empty list"},
	{Name: "LMOVE", Arity: 5, Flags: Write | Atomic, Keys: twoKeys, Run: runLMove,
		Usage: "source destination LEFT|RIGHT LEFT|RIGHT", Summary: "moves an item from one list to another"},
	{Name: "RPOPLPUSH", Arity: 3, Flags: Write | Atomic, Keys: twoKeys, Run: runLMove,
		Usage: "source destination", Summary: "LMOVE from tail to head"},
	{Name: "BLPOP", Arity: -3, Flags: blockingPop, Keys: keysBeforeTimeout,
		Run: popFirst(listHead.parseBlocking), ParseWait: listHead.parseBlocking,
		Usage: "key [key …] seconds", Summary: "blocking form of LPOP"},
	{Name: "BRPOP", Arity: -3, Flags: blockingPop, Keys: keysBeforeTimeout,
		Run: popFirst(listTail.parseBlocking), ParseWait: listTail.parseBlocking,
		Usage: "key [key …] seconds", Summary: "blocking form of RPOP"},
	{Name: "BLMPOP", Arity: -5, Flags: blockingPop, Keys: Keys{NumKeys: 2},
		Run: popFirst(listEnds.parseManyBlocking), ParseWait: listEnds.parseManyBlocking,
		Usage: "seconds numkeys key [key …] LEFT|RIGHT [COUNT n]", Summary: "blocking form of LMPOP"},
	{Name: "BLMOVE", Arity: 6, Flags: blockingPop, Keys: twoKeys, Run: runLMove, ParseWait: parseLMove,
		Usage: "source destination LEFT|RIGHT LEFT|RIGHT seconds", Summary: "blocking form of LMOVE"},
	{Name: "BRPOPLPUSH", Arity: 4, Flags: blockingPop, Keys: twoKeys, Run: runLMove, ParseWait: parseLMove,
		Usage: "source destination seconds", Summary: "blocking form of RPOPLPUSH"},
}

var sortedPopCommands = []Command{
	{Name: "ZPOPMIN", Arity: -2, Flags: Write | Series, Keys: oneKey, Run: lowestScore.runOnSorted,
		Usage: "key [count]", Summary: "removes and returns the members with the lowest scores"},
	{Name: "ZPOPMAX", Arity: -2, Flags: Write | Series, Keys: oneKey, Run: highestScore.runOnSorted,
		Usage: "key [count]", Summary: "removes and returns the members with the highest scores"},
	{Name: "ZMPOP", Arity: -4, Flags: Write | Atomic, Keys: Keys{NumKeys: 1}, Run: popFirst(sortedEnds.parseMany),
		Usage: "numkeys key [key …] MIN|MAX [COUNT n]", Summary: "removes and returns members from the first non-empty sorted set"},
	{Name: "BZPOPMIN", Arity: -3, Flags: blockingPop, Keys: keysBeforeTimeout,
		Run: popFirst(lowestScore.parseBlocking), ParseWait: lowestScore.parseBlocking,
		Usage: "key [key …] seconds", Summary: "blocking form of ZPOPMIN"},
	{Name: "BZPOPMAX", Arity: -3, Flags: blockingPop, Keys: keysBeforeTimeout,
		Run: popFirst(highestScore.parseBlocking), ParseWait: highestScore.parseBlocking,
		Usage: "key [key …] seconds", Summary: "blocking form of ZPOPMAX"},
	{Name: "BZMPOP", Arity: -5, Flags: blockingPop, Keys: Keys{NumKeys: 2},
		Run: popFirst(sortedEnds.parseManyBlocking), ParseWait: sortedEnds.parseManyBlocking,
		Usage: "seconds numkeys key [key …] MIN|MAX [COUNT n]", Summary: "blocking form of ZMPOP"},
}

// A popEnd identifies the end of a list or sorted set that a command pops from, and the keyspace
// event of the pop.
type popEnd struct {
	kind  collection.Kind
	end   collection.End
	event string
}

// takeOne removes and returns the member at this end. found reports whether the key existed.
func (p popEnd) takeOne(ks *keyspace.Session, w *wire.Writer, key []byte) (m collection.Member, found bool, err error) {
	err = ks.Edit(key, p.kind, p.event, func(e *collection.Edit) error {
		found = e.Len() > 0
		if found {
			m = e.RemoveAt(p.rank(e.Len()))
		}
		return w.Deliverable(len(m.Name) + len(m.Value))
	})
	return m, found, err
}

// poppedMembers holds the members that a command has removed. Once the removal is applied, the
// reply must not be refused for its size, because the members would be lost.
type poppedMembers struct {
	count   int
	members iter.Seq[collection.Member]
}

// take removes up to n members from this end, outermost first. found reports whether the key
// existed.
func (p popEnd) take(ks *keyspace.Session, w *wire.Writer, key []byte, n int) (taken poppedMembers, found bool, err error) {
	err = ks.Edit(key, p.kind, p.event, func(e *collection.Edit) (err error) {
		found = e.Len() > 0
		taken, err = popMany(ks, w, e, p.end, min(n, e.Len()))
		return err
	})
	return taken, found, err
}

// popMany removes count members from one end of the collection. It fails if there is not enough
// memory, or if the reply would be too large.
func popMany(ks *keyspace.Session, w *wire.Writer, e *collection.Edit, end collection.End, count int) (poppedMembers, error) {
	if e.Defer(count) {
		return poppedMembers{}, nil
	}
	// In a region that merges concurrent writes, members have versions, and the edit records a
	// separate change for each member. That needs extra memory.
	if !e.IsPlain() {
		if err := reserveForPops(ks, e.Base(), count); err != nil {
			return poppedMembers{}, err
		}
	}
	taken := poppedMembers{count, e.PopMany(end, count)}
	return taken, taken.check(w, e.Kind())
}

// check returns an error if the reply with these members would be too large. It is called inside
// the edit, while the pop can still be undone.
func (p poppedMembers) check(w *wire.Writer, kind collection.Kind) error {
	if p.count == 0 || (p.count == 1 && w.Ceiling == 0) {
		return nil
	}
	size, digits := 0, make([]byte, 0, 32)
	for m := range p.members {
		switch kind {
		case collection.List:
			size += wire.BulkSize(len(m.Value))
		case collection.SortedSet:
			score := wire.AppendDouble(digits, collection.ParseScore(m.Value))
			size += wire.BulkSize(len(m.Name)) + wire.BulkSize(len(score))
		default:
			size += wire.BulkSize(len(m.Name))
		}
	}
	// For a single member, check only that the reply is small enough to be delivered, and not
	// whether this host has free memory. Clients can then still drain a queue on a full host.
	if p.count == 1 {
		return w.Deliverable(size)
	}
	return w.Allows(size)
}

// rank returns the rank of the member at this end of a collection with size members.
func (p popEnd) rank(size int) int {
	if p.end == collection.Tail {
		return size - 1
	}
	return 0
}

// write writes an item of a list, or a member of a sorted set and its score.
func (p popEnd) write(w *wire.Writer, m collection.Member) {
	if p.kind == collection.SortedSet {
		w.Bulk(m.Name)
	}
	writeValue(w, p.kind, m.Value)
}

// writeAll writes the popped members as an array. For a sorted set, each name and score form a
// nested pair if nested is set, and are listed flat otherwise.
func (p popEnd) writeAll(w *wire.Writer, taken poppedMembers, nested bool) {
	pairs := p.kind == collection.SortedSet
	if pairs && !nested {
		w.Array(2 * taken.count)
	} else {
		w.Array(taken.count)
	}
	for m := range taken.members {
		if pairs && nested {
			w.Array(2)
		}
		p.write(w, m)
	}
}

// runOnList implements LPOP and RPOP.
func (p popEnd) runOnList(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) > 3 {
		return ErrArity
	}
	if len(args) == 2 {
		m, found, err := p.takeOne(ks, w, args[1])
		w.BulkOrNull(m.Value, found)
		return err
	}
	n, err := parseOptionalCount(args)
	if err != nil {
		return err
	}
	taken, found, err := p.take(ks, w, args[1], n)
	switch {
	case err != nil:
		return err
	case found:
		p.writeAll(w, taken, false)
	default:
		w.NullArray()
	}
	return nil
}

// runOnSorted implements ZPOPMIN and ZPOPMAX.
func (p popEnd) runOnSorted(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) == 2 {
		return p.runOneOnSorted(ks, w, args[1])
	}
	n, err := parseOptionalCount(args)
	if err != nil {
		return err
	}
	taken, _, err := p.take(ks, w, args[1], n)
	if err != nil {
		return err
	}
	p.writeAll(w, taken, w.RESP3)
	return nil
}

// runOneOnSorted implements ZPOPMIN and ZPOPMAX without a count. The reply is a flat name and
// score, even in RESP3.
func (p popEnd) runOneOnSorted(ks *keyspace.Session, w *wire.Writer, key []byte) error {
	m, found, err := p.takeOne(ks, w, key)
	switch {
	case err != nil:
		return err
	case found:
		w.Array(2)
		p.write(w, m)
	default:
		w.Array(0)
	}
	return nil
}

// readOrBlock tries the read r on each of its keys in turn. If no key has data, it blocks the
// client if the command and its context allow blocking. handled is false if there was no data and
// the client was not blocked; the caller must then reply with null.
func readOrBlock(ks *keyspace.Session, w *wire.Writer, r keyspace.Read) (handled bool, err error) {
	for _, key := range r.Keys {
		if keyspace.MustQueue(ks, &r, key) {
			continue
		}
		answered, err := r.Try(ks, w, key)
		if answered || err != nil {
			return true, err
		}
	}
	return ks.Block(r, w)
}

// popFirst returns the implementation of a command that pops from the first non-empty key of
// several.
func popFirst(parse func(now int64, args [][]byte) (keyspace.Read, error)) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		r, err := parse(ks.Now(), args)
		if err != nil {
			return err
		}
		handled, err := readOrBlock(ks, w, r)
		if !handled {
			w.NullArray()
		}
		return err
	}
}

// parseBlocking parses BLPOP, BRPOP, BZPOPMIN or BZPOPMAX.
func (p popEnd) parseBlocking(now int64, args [][]byte) (keyspace.Read, error) {
	timeout, err := parseSeconds(lastArgument(args), now)
	if err != nil {
		return keyspace.Read{}, err
	}
	return keyspace.Read{Keys: args[1 : len(args)-1], Kind: p.kind, End: p.end, Blocks: true, Timeout: timeout, Try: p.tryOne}, nil
}

func (p popEnd) tryOne(ks *keyspace.Session, w *wire.Writer, key []byte) (answered bool, err error) {
	m, found, err := p.takeOne(ks, w, key)
	if err != nil || !found {
		return false, err
	}
	if p.kind == collection.SortedSet {
		w.Array(3)
	} else {
		w.Array(2)
	}
	w.Bytes(key)
	p.write(w, m)
	return true, nil
}

// popEnds holds both ends of a collection type, and the keywords that select them, such as LEFT and
// RIGHT.
type popEnds struct {
	headWord, tailWord string
	head, tail         popEnd
}

func (e popEnds) parse(arg []byte) (popEnd, error) {
	end, err := parseEnd(arg, e.headWord, e.tailWord)
	if end == collection.Tail {
		return e.tail, err
	}
	return e.head, err
}

// parseMany parses LMPOP or ZMPOP.
func (e popEnds) parseMany(_ int64, args [][]byte) (r keyspace.Read, err error) {
	numKeys, err := parseCount(args[1], 1, errNumKeys)
	if err != nil {
		return r, err
	}
	if numKeys >= len(args)-2 {
		return r, ErrSyntax
	}
	keys, options := args[2:2+numKeys], args[2+numKeys:]
	p, err := e.parse(options[0])
	if err != nil {
		return r, err
	}
	n, err := parsePopCount(options[1:])
	if err != nil {
		return r, err
	}
	// try pops from one key. It is called for each key in turn, and again for a blocked client when
	// a key is written.
	try := func(ks *keyspace.Session, w *wire.Writer, key []byte) (answered bool, err error) {
		taken, found, err := p.take(ks, w, key, n)
		if err != nil || !found {
			return false, err
		}
		w.Array(2)
		w.Bytes(key)
		p.writeAll(w, taken, true)
		return true, nil
	}
	return keyspace.Read{Keys: keys, Kind: p.kind, End: p.end, Try: try}, nil
}

// parsePopCount parses [COUNT n]. The default is 1.
func parsePopCount(options [][]byte) (int, error) {
	if len(options) == 0 {
		return 1, nil
	}
	if len(options) < 2 || !isWord(options[0], "count") {
		return 0, ErrSyntax
	}
	n, err := parseCount(options[1], 1, wire.Error("ERR count should be greater than 0"))
	if err == nil && len(options) > 2 {
		return 0, ErrSyntax
	}
	return n, err
}

// parseManyBlocking parses BLMPOP or BZMPOP.
func (e popEnds) parseManyBlocking(now int64, args [][]byte) (keyspace.Read, error) {
	r, err := e.parseMany(now, args[1:])
	if err != nil {
		return r, err
	}
	r.Blocks = true
	r.Timeout, err = parseSeconds(args[1], now)
	return r, err
}

// parseLMove parses LMOVE, BLMOVE, RPOPLPUSH or BRPOPLPUSH, which it tells apart by their number of
// arguments.
func parseLMove(now int64, args [][]byte) (r keyspace.Read, err error) {
	m := listMove{from: listTail, to: collection.Head, destination: args[2]}
	rest := args[3:]
	if len(rest) >= 2 {
		m.from, err = listEnds.parse(rest[0])
		if err != nil {
			return r, err
		}
		m.to, err = parseEnd(rest[1], listEnds.headWord, listEnds.tailWord)
		if err != nil {
			return r, err
		}
		rest = rest[2:]
	}
	r = keyspace.Read{Keys: args[1:2], Destination: args[2], Kind: collection.List, Blocks: len(rest) > 0, Try: m.try}
	if r.Blocks {
		r.Timeout, err = parseSeconds(rest[0], now)
	}
	return r, err
}

func runLMove(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	r, err := parseLMove(ks.Now(), args)
	if err != nil {
		return err
	}
	handled, err := readOrBlock(ks, w, r)
	if !handled {
		w.Null()
	}
	return err
}

type listMove struct {
	from        popEnd
	to          collection.End
	destination []byte
}

// try moves one item from source to the destination, if source is not empty. It pushes the item
// before removing it, so that a failed write loses no data.
func (m listMove) try(ks *keyspace.Session, w *wire.Writer, source []byte) (answered bool, err error) {
	list, err := ks.Members(source, collection.List)
	if err != nil || list.Len() == 0 {
		return false, err
	}
	item := list.At(m.from.rank(list.Len()))
	// Check that the reply can reach the client before changing anything.
	if err := w.Deliverable(len(item.Value)); err != nil {
		return false, err
	}
	err = ks.Edit(m.destination, collection.List, pushEvents[m.to], func(e *collection.Edit) error {
		e.Push(m.to, item.Value)
		return nil
	})
	if err != nil {
		return false, err
	}
	err = ks.Edit(source, collection.List, m.from.event, func(e *collection.Edit) error {
		e.Pop(item.Name)
		return nil
	})
	if err != nil {
		return false, err
	}
	w.Bulk(item.Value)
	return true, nil
}
