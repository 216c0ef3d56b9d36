// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"lateral/internal/collection"
)

// Streams as logs of events, which job queues keep. There are no consumer groups.

const errStreamID = "ERR Invalid stream ID specified as stream command argument"

// streamID reads time-seq, or time alone, which then has the given seq.
func (c *client) streamID(s string, seq uint64) (collection.ID, bool) {
	first, second, both := strings.Cut(s, "-")
	ms, err := strconv.ParseUint(first, 10, 64)
	if both && err == nil {
		seq, err = strconv.ParseUint(second, 10, 64)
	}
	return collection.ID{Time: ms, Seq: seq}, c.require(err == nil, errStreamID)
}

// trimming is the options of XADD and XTRIM. Trimming is exact, also where ~ allows less.
type trimming struct {
	given, existing bool
	maxLen          int64
	minID           collection.ID
	limit           int64 // 0: none
}

// parse reads options up to the first other word, and returns the arguments from there on.
func (t *trimming) parse(c *client, args [][]byte) (rest [][]byte, ok bool) {
	approximate, limited := false, false
	for t.maxLen, ok = math.MaxInt64, true; ok && len(args) > 1; args = args[1:] {
		word := args[0]
		if isWord(word, "nomkstream") {
			t.existing = true
			continue
		}
		if isWord(word, "limit") {
			args, limited = args[1:], true
			t.limit, ok = c.integer(args[0])
			ok = ok && c.require(t.limit >= 0, "ERR The LIMIT argument must be >= 0.")
			continue
		}
		if !isWord(word, "maxlen") && !isWord(word, "minid") {
			break
		}
		if !c.require(!t.given, errSyntax+", MAXLEN and MINID options at the same time are not compatible") {
			return nil, false
		}
		if t.given, args = true, args[1:]; len(args) > 1 && (text(args[0]) == "~" || text(args[0]) == "=") {
			approximate, args = text(args[0]) == "~", args[1:]
		}
		if isWord(word, "minid") {
			t.minID, ok = c.streamID(text(args[0]), 0)
		} else if t.maxLen, ok = c.integer(args[0]); ok {
			ok = c.require(t.maxLen >= 0, "ERR The MAXLEN argument must be >= 0.")
		}
	}
	return args, ok && c.require(!limited || approximate, errSyntax+", LIMIT cannot be used without the special ~ option")
}

// trim removes the oldest entries, given that so many are about to be added, and counts them.
func (t *trimming) trim(e *collection.Edit, added int) int {
	if !t.given {
		return 0
	}
	stream := e.Base()
	entries := stream.Entries()
	first := stream.Len() - entries
	n := max(int64(entries+added)-t.maxLen, int64(stream.Seek(t.minID, false)-first))
	return removeRanks(e, first, first+int(min(n, int64(entries), cmp.Or(t.limit, n))))
}

func (c *client) runXTrim(args [][]byte) {
	var t trimming
	if rest, ok := t.parse(c, args[2:]); ok && c.require(len(rest) == 0 && t.given && !t.existing, errSyntax) {
		c.editCounting(args[1], collection.Stream, "xtrim", func(e *collection.Edit) int { return t.trim(e, 0) })
	}
}

var errXAddArguments = wrongNumber("xadd")

func (c *client) runXAdd(args [][]byte) {
	var t trimming
	rest, ok := t.parse(c, args[2:])
	if !ok || !c.require(len(rest) >= 3 && len(rest)%2 == 1, errXAddArguments) {
		return
	}
	given, anySeq := strings.CutSuffix(text(rest[0]), "-*")
	asked, anyID := collection.ID{Time: uint64(c.now)}, text(rest[0]) == "*"
	if !anyID {
		asked, ok = c.streamID(given, 0)
		ok = ok && c.require(!anySeq || !strings.Contains(given, "-"), errStreamID) &&
			c.require(anySeq || asked != collection.ID{}, "ERR The ID specified in XADD must be greater than 0-0")
	}
	var id collection.ID
	ok = ok && c.edit(args[1], collection.Stream, "xadd", func(e *collection.Edit) (bad string) {
		if id = (collection.ID{}); t.existing && e.Len() == 0 {
			return ""
		}
		id, bad = nextID(e.Base().LastID(), asked, anyID, anySeq)
		if t.trim(e, 1); t.maxLen == 0 || id.Compare(t.minID) < 0 {
			e.Append(id, nil)
		} else {
			e.Append(id, rest[1:])
		}
		return bad
	})
	if ok {
		c.bulkOrNull(text(id.Append(make([]byte, 0, 41))), id != collection.ID{})
	}
}

func nextID(last, asked collection.ID, anyID, anySeq bool) (id collection.ID, bad string) {
	switch {
	case last == collection.MaxID:
		return id, "ERR The stream has exhausted the last possible ID, unable to add more items"
	case asked.Compare(last) > 0:
		return asked, ""
	case last.Seq < math.MaxUint64 && (anyID || anySeq && asked.Time == last.Time):
		return collection.ID{Time: last.Time, Seq: last.Seq + 1}, ""
	case anyID:
		return collection.ID{Time: last.Time + 1}, ""
	}
	return id, "ERR The ID specified in XADD is equal or smaller than the target stream top item"
}

func (c *client) runXLen(args [][]byte) {
	if stream, ok := c.members(args[1], collection.Stream); ok {
		c.out.Int(int64(stream.Entries()))
	}
}

func (c *client) runXDel(args [][]byte) {
	ids := make([]collection.ID, len(args)-2)
	for i := range ids {
		var ok bool
		if ids[i], ok = c.streamID(text(args[2+i]), 0); !ok {
			return
		}
	}
	c.editCounting(args[1], collection.Stream, "xdel", func(e *collection.Edit) int {
		stream := e.Base()
		for _, id := range ids {
			removeRanks(e, stream.Seek(id, false), stream.Seek(id, true))
		}
		return stream.Len() - e.Len()
	})
}

// streamBound reads an end of a range: -, +, an ID, or one after ( that is left out.
func (c *client) streamBound(arg []byte, seq uint64) (id collection.ID, open, ok bool) {
	switch text(arg) {
	case "-":
		return id, false, true
	case "+":
		return collection.MaxID, false, true
	}
	s, open := strings.CutPrefix(text(arg), "(")
	id, ok = c.streamID(s, seq)
	return id, open, ok
}

// runXRange is XRANGE and XREVRANGE.
func (c *client) runXRange(args [][]byte) {
	first, last, reverse := args[2], args[3], isWord(args[0], "xrevrange")
	if reverse {
		first, last = last, first
	}
	low, lowOpen, ok := c.streamBound(first, 0)
	if !ok {
		return
	}
	high, highOpen, ok := c.streamBound(last, math.MaxUint64)
	ok = ok && c.require(!lowOpen || low != collection.MaxID, "ERR invalid start ID for the interval") &&
		c.require(!highOpen || high != collection.ID{}, "ERR invalid end ID for the interval")
	count := int64(math.MaxInt64)
	for i := 4; ok && i < len(args); i += 2 {
		if ok = c.require(i+1 < len(args) && isWord(args[i], "count"), errSyntax); ok {
			count, ok = c.integer(args[i+1])
		}
	}
	if !ok {
		return
	}
	stream, ok := c.members(args[1], collection.Stream)
	if !ok {
		return
	}
	from, to := stream.Seek(low, lowOpen), stream.Seek(high, !highOpen)
	switch _, n := page(0, count, max(to-from, 0)); {
	case count <= 0 && stream.Len() > 0:
		c.out.NullArray()
	case reverse:
		c.writeEntries(stream, to-n, to, true)
	default:
		c.writeEntries(stream, from, from+n, false)
	}
}

func (c *client) writeEntries(stream *collection.Collection, from, to int, reverse bool) {
	c.out.Array(to - from)
	for m := range stream.Range(from, to, reverse) {
		id, words := m.Entry()
		c.out.Array(2)
		c.out.Bulk(id.String())
		c.writeWords(words)
	}
}

func (c *client) runXRead(args [][]byte) {
	r, count, ok := blockingRead{kind: collection.Stream}, int64(0), true
	for args = args[1:]; ok && len(args) > 1 && !isWord(args[0], "streams"); args = args[2:] {
		bad := errSyntax
		if isWord(args[0], "count") {
			count, ok = c.integer(args[1])
			continue
		} else if isWord(args[0], "block") {
			r.timeout, bad = timeout(args[1])
		}
		r.blocks, ok = true, c.valid(bad)
	}
	if !ok || !c.require(len(args) > 1, errSyntax) ||
		!c.require(len(args)%2 == 1, "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.") {
		return
	}
	r.keys = args[1 : 1+len(args)/2]
	if c.onlyParses(r) {
		return
	}
	streams, ok := c.membersOfAll(r.keys, collection.Stream)
	after := make([]collection.ID, len(streams))
	for i := 0; ok && i < len(streams); i++ {
		switch given, stream := text(args[1+len(streams)+i]), streams[i]; {
		case given == "$", given == "+" && stream.Entries() == 0:
			after[i] = stream.LastID()
			args[1+len(streams)+i] = []byte(after[i].String()) // in an exact region the command is repeated
		case given == "+": // the last entry
			if stream.Entries() > 1 {
				after[i], _ = stream.At(stream.Len() - 2).Entry()
			}
		default:
			after[i], ok = c.streamID(given, 0)
		}
	}
	r.try = func(c *client, _ []byte) bool { return c.readStreams(r.keys, after, cmp.Or(count, -1)) }
	if ok && !r.try(c, nil) && !c.block(r) {
		c.out.NullArray()
	}
}

// readStreams answers with the entries after the given IDs, if any stream has some.
func (c *client) readStreams(keys [][]byte, after []collection.ID, count int64) (answered bool) {
	streams, ok := c.membersOfAll(keys, collection.Stream)
	var with []int
	for i, stream := range streams {
		if stream.Seek(after[i], true) < stream.Len() {
			with = append(with, i)
		}
	}
	start := len(c.out.B)
	switch {
	case len(with) == 0:
		return !ok
	case c.out.RESP3:
		c.out.Map(len(with))
	default:
		c.out.Array(len(with))
	}
	for _, i := range with {
		if !c.out.RESP3 {
			c.out.Array(2)
		}
		c.out.Bytes(keys[i])
		from := streams[i].Seek(after[i], true)
		_, n := page(0, count, streams[i].Len()-from)
		if c.writeEntries(streams[i], from, from+n, false); c.tooLong(start) {
			break
		}
	}
	return true
}
