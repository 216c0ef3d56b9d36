// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"math"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// Streams as logs of events, which job queues keep. Their consumer groups are in stream_groups.go.
var streamCommands = []Command{
	{Name: "XADD", Arity: -5, Flags: Write | DenyOOM | Series | Accumulates, Keys: oneKey, Run: runXAdd,
		Usage:   "key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT n]] *|id field value [field value …]",
		Summary: "appends an entry"},
	{Name: "XTRIM", Arity: -4, Flags: Write, Keys: oneKey, Run: runXTrim,
		Usage: "key MAXLEN|MINID [=|~] threshold [LIMIT n]", Summary: "removes the oldest entries"},
	{Name: "XDEL", Arity: -3, Flags: Write, Keys: oneKey, Run: runXDel,
		Usage: "key id [id …]", Summary: "removes entries"},
}

const errStreamID = wire.Error("ERR Invalid stream ID specified as stream command argument")

// parseStreamID reads time-seq, or time alone, which then has the given seq.
func parseStreamID(s string, seq uint64) (collection.ID, error) {
	first, second, both := strings.Cut(s, "-")
	ms, ok := parseUnsigned(first)
	if both && ok {
		seq, ok = parseUnsigned(second)
	}
	if !ok {
		return collection.ID{}, errStreamID
	}
	return collection.ID{Time: ms, Seq: seq}, nil
}

// trimOptions is the options of XADD and XTRIM. Trimming is exact, also where ~ allows less.
type trimOptions struct {
	noMkStream  bool
	given       bool // MAXLEN or MINID
	approximate bool
	maxLen      int64         // math.MaxInt64 if not given
	minID       collection.ID // zero if not given
	limited     bool
	limit       int64 // 0: none
}

// parse reads options up to the first other word, and returns the arguments from there on.
func (t *trimOptions) parse(args [][]byte) (rest [][]byte, err error) {
	t.maxLen = math.MaxInt64
	for known := true; known && len(args) > 1; {
		switch word := args[0]; {
		case isWord(word, "nomkstream"):
			t.noMkStream = true
			args = args[1:]
		case isWord(word, "limit"):
			err = t.parseLimit(args[1])
			args = args[2:]
		case isWord(word, "maxlen"), isWord(word, "minid"):
			args, err = t.parseThreshold(isWord(word, "minid"), args[1:])
		default:
			known = false
		}
		if err != nil {
			return nil, err
		}
	}
	if t.limited && !t.approximate {
		return nil, ErrSyntax + ", LIMIT cannot be used without the special ~ option"
	}
	return args, nil
}

func (t *trimOptions) parseLimit(arg []byte) (err error) {
	t.limited = true
	t.limit, err = ParseInt(arg)
	if t.limit < 0 {
		return wire.Error("ERR The LIMIT argument must be >= 0.")
	}
	return err
}

// parseThreshold reads [=|~] threshold, and returns the arguments after it.
func (t *trimOptions) parseThreshold(byID bool, args [][]byte) (rest [][]byte, err error) {
	if t.given {
		return nil, ErrSyntax + ", MAXLEN and MINID options at the same time are not compatible"
	}
	t.given = true
	if sign := text(args[0]); len(args) > 1 && (sign == "~" || sign == "=") {
		t.approximate = sign == "~"
		args = args[1:]
	}
	if byID {
		t.minID, err = parseStreamID(text(args[0]), 0)
		return args[1:], err
	}
	t.maxLen, err = ParseInt(args[0])
	if t.maxLen < 0 {
		return nil, wire.Error("ERR The MAXLEN argument must be >= 0.")
	}
	return args[1:], err
}

// trim removes the oldest entries, given that so many are about to be added, and counts them.
func (t *trimOptions) trim(e *collection.Edit, added int) int {
	if !t.given || (t.minID == collection.ID{} && int64(e.Len()+added) <= t.maxLen) {
		return 0
	}
	stream := e.Base()
	entries := stream.Entries()
	first := stream.Len() - entries // the members before them keep the last ID and the groups
	overLength := int64(entries+added) - t.maxLen
	n := max(overLength, 0)
	if t.minID != (collection.ID{}) {
		n = max(n, int64(stream.Seek(t.minID, false)-first))
	}
	return removeRanks(e, first, first+int(min(n, int64(entries), cmp.Or(t.limit, n))))
}

func runXTrim(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	var t trimOptions
	rest, err := t.parse(args[2:])
	if err != nil {
		return err
	}
	if len(rest) > 0 || !t.given || t.noMkStream {
		return ErrSyntax
	}
	return editAndCount(ks, w, args[1], collection.Stream, "xtrim", func(e *collection.Edit) int { return t.trim(e, 0) })
}

// A requestedID is the ID of XADD: *, time-*, or a whole one.
type requestedID struct {
	id      collection.ID
	anyTime bool // id has the present time, and any later one will do
	anySeq  bool
}

func parseRequestedID(arg string, now int64) (w requestedID, err error) {
	if arg == "*" {
		return requestedID{id: collection.ID{Time: uint64(now)}, anyTime: true, anySeq: true}, nil
	}
	arg, w.anySeq = strings.CutSuffix(arg, "-*")
	w.id, err = parseStreamID(arg, 0)
	switch {
	case err != nil:
		return w, err
	case w.anySeq && strings.Contains(arg, "-"):
		return w, errStreamID
	}
	return w, nil
}

// after returns the ID of the entry that follows the last one of a stream.
func (w requestedID) after(last collection.ID) (collection.ID, error) {
	sameTimeWillDo := w.anyTime || (w.anySeq && w.id.Time == last.Time)
	switch {
	case last == collection.MaxID:
		return last, wire.Error("ERR The stream has exhausted the last possible ID, unable to add more items")
	case w.id.Compare(last) > 0:
		return w.id, nil
	case sameTimeWillDo && last.Seq < math.MaxUint64:
		return collection.ID{Time: last.Time, Seq: last.Seq + 1}, nil
	case w.anyTime:
		return collection.ID{Time: last.Time + 1}, nil
	}
	return last, wire.Error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
}

// maxIDLength is that of two 64-bit numbers and a hyphen.
const maxIDLength = 41

func runXAdd(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	var t trimOptions
	rest, err := t.parse(args[2:])
	if err != nil {
		return err
	}
	if len(rest) == 0 {
		return ErrArity
	}
	wanted, err := parseRequestedID(text(rest[0]), ks.Now()-keyspace.CommonAhead(ks))
	switch {
	case err != nil:
		return err
	case len(rest) < 3 || len(rest)%2 == 0:
		return ErrArity
	case !wanted.anySeq && wanted.id == collection.ID{}:
		return wire.Error("ERR The ID specified in XADD must be greater than 0-0")
	}
	var id collection.ID
	var added bool
	err = ks.Edit(args[1], collection.Stream, "xadd", func(e *collection.Edit) (err error) {
		added = !t.noMkStream || e.Len() > 0
		if !added {
			return nil
		}
		id, err = wanted.after(e.Base().LastID())
		if err != nil {
			return err
		}
		t.trim(e, 1)
		if t.maxLen == 0 || id.Compare(t.minID) < 0 { // the entry is trimmed at once, and only its ID stays
			e.Append(id, nil)
		} else {
			e.Append(id, rest[1:])
		}
		return checkGroupReserve(e)
	})
	w.BulkOrNull(text(id.Append(make([]byte, 0, maxIDLength))), added)
	return err
}

// groupReserve is the part of a collection that XADD leaves to consumer groups. A delivery needs room too,
// so a stream that was filled up to the limit could not be drained.
const groupReserve = collection.MaxBytes / 16

func checkGroupReserve(e *collection.Edit) error {
	if e.Room() >= groupReserve || e.Freed() >= 0 || !e.Base().HasGroups() {
		return nil
	}
	return wire.OverLimit("a stream with consumer groups may have %d MiB: trim it", (collection.MaxBytes-groupReserve+1<<19)>>20)
}

func runXDel(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	// Where writes have no order, a write of the state would bring back a stream that a peer is removing.
	notes := ks.Key(args[1]).Region.OrdersWrites()
	removed := 0
	err := ks.Edit(args[1], collection.Stream, "xdel", func(e *collection.Edit) error {
		largest, err := removeEntries(e, args[2:])
		removed = e.Base().Len() - e.Len()
		if removed > 0 && notes {
			noteDeleted(e, largest)
		}
		return err
	})
	w.Int(int64(removed))
	return err
}

// removeEntries returns the largest of some IDs that the stream has had an entry for.
func removeEntries(e *collection.Edit, ids [][]byte) (largest collection.ID, err error) {
	stream := e.Base()
	if stream.Len() == 0 { // Redis does not read the IDs then
		return largest, nil
	}
	for _, arg := range ids {
		id, err := parseStreamID(text(arg), 0)
		if err != nil {
			return largest, err
		}
		for m := range stream.Range(stream.Seek(id, false), stream.Seek(id, true), false) {
			e.Remove(m.Name) // an ID may be named twice
			if id.Compare(largest) > 0 {
				largest = id
			}
		}
	}
	return largest, nil
}

// noteDeleted records the ID of a removed entry, from which consumer groups know that their lag is unknown.
func noteDeleted(e *collection.Edit, id collection.ID) {
	state := e.Base().StreamState()
	if id.Compare(state.MaxDeleted) > 0 {
		state.MaxDeleted = id
		e.SetStreamState(state)
	}
}
