// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var streamReadCommands = []Command{
	{Name: "XLEN", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: runXLen,
		Usage: "key", Summary: "returns the number of entries"},
	{Name: "XRANGE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: xrange{}.run,
		Usage: "key start end [COUNT n]", Summary: "returns a range of entries"},
	{Name: "XREVRANGE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: xrange{reverse: true}.run,
		Usage: "key end start [COUNT n]", Summary: "returns a range of entries, newest first"},
	{Name: "XREAD", Arity: -4, Flags: ReadOnly | Atomic | Blocking, Keys: Keys{Find: findStreams}, Run: runXRead, ParseWait: waitOfXRead,
		Usage: "[COUNT n] [BLOCK ms] STREAMS key [key …] id [id …]", Summary: "returns the entries after an ID, or waits for them"},
}

func runXLen(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	stream, err := ks.Members(args[1], collection.Stream)
	if err != nil {
		return err
	}
	w.Int(int64(stream.Entries()))
	return nil
}

// A streamBound is the lower or upper bound of a range of entries.
type streamBound struct {
	id   collection.ID
	open bool // the bound is exclusive
}

// parseStreamBound parses "-", "+", an ID, or "(" followed by an ID for an exclusive bound. seq is
// the sequence number for an ID that gives only a time.
func parseStreamBound(arg []byte, seq uint64) (streamBound, error) {
	switch text(arg) {
	case "-":
		return streamBound{}, nil
	case "+":
		return streamBound{id: collection.MaxID}, nil
	}
	s, open := strings.CutPrefix(text(arg), "(")
	id, err := parseStreamID(s, seq)
	return streamBound{id, open}, err
}

// parseStreamStart parses the lower bound of a range.
func parseStreamStart(arg []byte) (streamBound, error) {
	b, err := parseStreamBound(arg, 0)
	if b.open && b.id == collection.MaxID {
		return b, wire.Error("ERR invalid start ID for the interval")
	}
	return b, err
}

// parseStreamEnd parses the upper bound of a range.
func parseStreamEnd(arg []byte) (streamBound, error) {
	b, err := parseStreamBound(arg, math.MaxUint64)
	if err == nil && b.open && b.id == (collection.ID{}) {
		return b, wire.Error("ERR invalid end ID for the interval")
	}
	return b, err
}

// An xrange holds the parsed arguments of XRANGE or XREVRANGE.
type xrange struct {
	reverse   bool
	low, high streamBound
	count     int64
}

func (x *xrange) parse(first, last []byte, options [][]byte) (err error) {
	if x.reverse {
		first, last = last, first
	}
	x.low, err = parseStreamStart(first)
	if err != nil {
		return err
	}
	x.high, err = parseStreamEnd(last)
	if err != nil {
		return err
	}
	x.count = math.MaxInt64
	for ; len(options) > 0; options = options[2:] {
		if len(options) < 2 || !isWord(options[0], "count") {
			return ErrSyntax
		}
		x.count, err = ParseInt(options[1])
		if err != nil {
			return err
		}
	}
	return nil
}

func (x xrange) run(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := x.parse(args[2], args[3], args[4:]); err != nil {
		return err
	}
	stream, err := ks.Members(args[1], collection.Stream)
	if err != nil {
		return err
	}
	from, to := stream.Seek(x.low.id, x.low.open), stream.Seek(x.high.id, !x.high.open)
	_, n := applyLimit(0, x.count, max(to-from, 0))
	if x.reverse {
		from = to - n
	}
	switch size := replySize(stream, n); {
	case x.count <= 0 && stream.Len() > 0:
		w.NullArray()
	case w.WouldStream(size):
		w.Array(n)
		return writeEach(w, size, stream.Range(from, from+n, x.reverse), func(w *wire.Writer, m collection.Member) { writeEntry(w, &m) })
	default:
		writeEntries(w, stream, from, from+n, x.reverse)
	}
	return nil
}

func writeEntries(w *wire.Writer, stream *collection.Collection, from, to int, reverse bool) {
	w.Array(to - from)
	for m := range stream.Range(from, to, reverse) {
		writeEntry(w, &m)
	}
}

func writeEntry(w *wire.Writer, m *collection.Member) {
	beginEntry(w, m, 0)
}

// beginEntry writes the ID and the fields of an entry. The caller adds extra further items.
func beginEntry(w *wire.Writer, m *collection.Member, extra int) {
	w.Array(2 + extra)
	writeID(w, m.ID())
	w.Bulks(m.AppendWords(make([]string, 0, 16)))
}

func writeID(w *wire.Writer, id collection.ID) { w.Bytes(id.Append(make([]byte, 0, maxIDLength))) }

// beginStreams begins the reply of XREAD or XREADGROUP for n streams. Call beginStream before the
// entries of each stream.
func beginStreams(w *wire.Writer, n int) {
	if w.RESP3 {
		w.Map(n)
	} else {
		w.Array(n)
	}
}

func beginStream(w *wire.Writer, key []byte) {
	if !w.RESP3 {
		w.Array(2)
	}
	w.Bytes(key)
}

func findStreams(args [][]byte) (first, last int) {
	first = 1 + slices.IndexFunc(args, func(arg []byte) bool { return isWord(arg, "streams") })
	return first, first + (len(args)-first)/2 - 1
}

// An xread holds the parsed arguments of XREAD.
type xread struct {
	read  keyspace.Read // the keys and blocking options; its Try function is not set by parsing
	ids   [][]byte      // one per key; this slice aliases the request's arguments
	count int64         // the most entries per stream; 0 or less means all
}

func parseXRead(args [][]byte) (x xread, err error) {
	x.read.Kind = collection.Stream
	for args = args[1:]; len(args) > 1 && !isWord(args[0], "streams"); args = args[2:] {
		switch {
		case isWord(args[0], "count"):
			x.count, err = ParseInt(args[1])
		case isWord(args[0], "block"):
			x.read.Blocks = true
			x.read.Timeout, err = ParseMilliseconds(args[1])
		case isWord(args[0], "group") && len(args) > 2:
			err = wire.Error("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
		case isWord(args[0], "claim"):
			err = wire.Error("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.")
		case isWord(args[0], "noack"):
			err = wire.Error("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
		default:
			err = ErrSyntax
		}
		if err != nil {
			return x, err
		}
	}
	if len(args) <= 1 {
		return x, ErrSyntax
	}
	// The arguments after STREAMS are the keys, followed by one ID per key.
	streams := args[1:]
	if len(streams)%2 != 0 {
		return x, wire.Error("ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.")
	}
	x.read.Keys, x.ids = streams[:len(streams)/2], streams[len(streams)/2:]
	x.read.FromEnd = slices.ContainsFunc(x.ids, func(id []byte) bool { return text(id) == "$" || text(id) == "+" })
	return x, nil
}

func waitOfXRead(_ int64, args [][]byte) (keyspace.Read, error) {
	x, err := parseXRead(args)
	return x.read, err
}

// resolve returns each stream, and the ID after which to read it. It also replaces "$" in the
// request's arguments with the stream's current last ID. A forwarded command is sent again while it
// blocks. With "$" still in it, each repetition would skip the entries added since the previous
// one.
func (x *xread) resolve(ks *keyspace.Session) (streams []*collection.Collection, after []collection.ID, err error) {
	streams, after = make([]*collection.Collection, len(x.ids)), make([]collection.ID, len(x.ids))
	for i, key := range x.read.Keys {
		stream, err := ks.Members(key, collection.Stream)
		if err != nil {
			return nil, nil, err
		}
		streams[i] = stream
		switch given := text(x.ids[i]); {
		case given == "$", given == "+" && stream.Entries() == 0:
			after[i] = stream.LastID()
			x.ids[i] = []byte(after[i].String())
		case given == "+": // "+" reads only the last entry
			if stream.Entries() > 1 {
				after[i], _ = stream.At(stream.Len() - 2).Entry()
			}
		case given == ">":
			err = wire.Error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
		default:
			after[i], err = parseStreamID(given, 0)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return streams, after, nil
}

func runXRead(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	x, err := parseXRead(args)
	if err != nil {
		return err
	}
	keys, count := x.read.Keys, cmp.Or(x.count, -1)
	streams, after, err := x.resolve(ks)
	if err != nil {
		return err
	}
	answered, err := writeStreams(w, keys, streams, after, count)
	if answered {
		return err
	}
	// No stream has new entries. If the request blocks, check all streams again whenever one of
	// them is written.
	x.read.Try = func(ks *keyspace.Session, w *wire.Writer, _ []byte) (answered bool, err error) {
		streams, err := membersOfAll(ks, keys, collection.Stream)
		if err != nil {
			return false, err
		}
		return writeStreams(w, keys, streams, after, count)
	}
	if x.read.Blocks {
		x.read.Condition = conditionOfXRead(keys, after)
	}
	blocked, err := ks.Block(x.read, w)
	if !blocked {
		w.NullArray()
	}
	return err
}

// conditionOfXRead returns the keyspace.Read.Condition of a read that waits for the entries after
// the given IDs.
func conditionOfXRead(keys [][]byte, after []collection.ID) string {
	var b []byte
	for i, key := range keys {
		b = append(strconv.AppendQuote(b, text(key)), after[i].String()...)
	}
	return string(b)
}

// writeStreams replies with the entries that follow the given IDs. If no stream has such entries,
// it writes nothing and returns false.
func writeStreams(w *wire.Writer, keys [][]byte, streams []*collection.Collection, after []collection.ID, count int64) (answered bool, err error) {
	var withEntries []int
	for i, stream := range streams {
		if stream.Seek(after[i], true) < stream.Len() {
			withEntries = append(withEntries, i)
		}
	}
	if len(withEntries) == 0 {
		return false, nil
	}
	start := len(w.B)
	beginStreams(w, len(withEntries))
	for _, i := range withEntries {
		beginStream(w, keys[i])
		from := streams[i].Seek(after[i], true)
		_, n := applyLimit(0, count, streams[i].Len()-from)
		writeEntries(w, streams[i], from, from+n, false)
		if err := w.CheckSize(start); err != nil {
			return true, err
		}
	}
	return true, nil
}
