// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"
	"strconv"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var streamDeliveryCommands = []Command{
	{Name: "XREADGROUP", Arity: -7, Flags: blockingPop, Keys: Keys{Find: findGroupStreams}, Run: runXReadGroup,
		ParseWait: waitOfXReadGroup,
		Usage:     "GROUP group consumer [COUNT n] [BLOCK ms] [CLAIM min-idle] [NOACK] STREAMS key [key …] >|id [>|id …]",
		Summary:   "returns new entries for a consumer group, or the consumer's pending entries"},
}

// findGroupStreams returns the positions of the keys of XREADGROUP. It skips the arguments of
// GROUP, because a group or consumer may itself be called STREAMS.
func findGroupStreams(args [][]byte) (first, last int) {
	for i := 1; i < len(args); i++ {
		switch {
		case isWord(args[i], "group"):
			i += 2
		case isWord(args[i], "streams"):
			return i + 1, i + (len(args)-i-1)/2
		}
	}
	return 0, 0
}

// An xreadGroup holds the parsed arguments of XREADGROUP. Its byte slices point into the request.
type xreadGroup struct {
	read            keyspace.Read // the keys and blocking options, without the functions Try and Ready
	ids             [][]byte      // one for each key
	group, consumer []byte
	count           int64 // the most entries per stream; always positive
	noAck           bool
	claims          bool // CLAIM: pending entries that have been idle for minIdle ms precede the new entries
	minIdle         int64
}

func parseXReadGroup(args [][]byte) (x xreadGroup, err error) {
	x.read.Kind = collection.Stream
	grouped := false
	for args = args[1:]; len(args) > 0 && !isWord(args[0], "streams"); {
		words := 2
		switch {
		case isWord(args[0], "noack"):
			x.noAck, words = true, 1
		case len(args) < 2:
			err = ErrSyntax
		case isWord(args[0], "group") && len(args) > 2:
			x.group, x.consumer = args[1], args[2]
			grouped, words = true, 3
		case isWord(args[0], "count"):
			x.count, err = ParseInt(args[1])
		case isWord(args[0], "claim"):
			x.claims = true
			x.minIdle, err = parseMinIdle(args[1])
		case isWord(args[0], "block"):
			x.read.Blocks = true
			x.read.Timeout, err = ParseMilliseconds(args[1])
		default:
			err = ErrSyntax
		}
		if err != nil {
			return x, err
		}
		args = args[words:]
	}
	// What remains must be STREAMS, followed by equally many keys and IDs.
	switch {
	case len(args) <= 1:
		return x, ErrSyntax
	case len(args)%2 == 0:
		return x, wire.Error("ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.")
	case !grouped:
		return x, wire.Error("ERR Missing GROUP option for XREADGROUP")
	}
	x.read.Keys, x.ids = args[1:1+len(args)/2], args[1+len(args)/2:]
	if x.count <= 0 {
		x.count = math.MaxInt64
	}
	return x, nil
}

func parseMinIdle(arg []byte) (int64, error) {
	ms, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, wire.Error("ERR min-idle-time is not an integer or out of range")
	case ms < 0:
		return 0, wire.Error("ERR min-idle-time must be a positive integer")
	}
	return ms, nil
}

// newEntries represents the special ID ">", which asks for entries that the group has not delivered
// yet.
var newEntries = collection.MaxID

func parseDeliveryID(arg []byte) (collection.ID, error) {
	switch given := text(arg); given {
	case ">":
		return newEntries, nil
	case "$", "+":
		return collection.ID{}, wire.Error("ERR The " + given + " ID is meaningless in the context of XREADGROUP: " +
			"you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. " +
			"The " + given + " ID would just return an empty result set.")
	default:
		return parseStreamID(given, 0)
	}
}

func waitOfXReadGroup(_ int64, args [][]byte) (keyspace.Read, error) {
	x, err := parseXReadGroup(args)
	return x.wait(), err
}

// wait returns the read that waits for new or idle entries. The read blocks only if all IDs are
// ">", because a request for a consumer's pending entries is answered immediately.
func (x *xreadGroup) wait() keyspace.Read {
	read, group, claims, minIdle := x.read, x.group, x.claims, x.minIdle
	for _, arg := range x.ids {
		id, err := parseDeliveryID(arg)
		read.Blocks = read.Blocks && err == nil && id == newEntries
	}
	read.Condition, read.Timed = " "+string(group), claims
	if claims {
		read.Condition = strconv.FormatInt(minIdle, 10) + read.Condition
	}
	read.Ready = func(stream *collection.Collection) int64 {
		g, found := stream.Group(text(group))
		switch {
		case !found || stream.TopID().Compare(g.LastDelivered) > 0:
			return keyspace.DueNow
		case claims:
			return firstClaimTime(stream, g.Name, minIdle)
		}
		return keyspace.DueOnWrite
	}
	return read
}

// firstClaimTime returns when the first pending entry of a group will have been idle for minIdle ms.
func firstClaimTime(stream *collection.Collection, group string, minIdle int64) int64 {
	for p := range stream.LongestIdle(group, math.MaxInt64) {
		if since := max(p.IdleSince(), 0); !overflows(since, minIdle) {
			return since + minIdle
		}
		break
	}
	return keyspace.DueOnWrite
}

func runXReadGroup(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	x, err := parseXReadGroup(args)
	if err != nil {
		return err
	}
	answered, err := x.try(ks, w, nil)
	if answered || err != nil {
		return err
	}
	blocked := false
	if x.read.Blocks {
		read := x.wait()
		read.Try = new(x).try
		blocked, err = ks.Block(read, w)
	}
	if !blocked {
		w.NullArray()
	}
	return err
}

func (x *xreadGroup) errMissing(key []byte) error {
	return errNoKeyOrGroup(key, x.group) + " in XREADGROUP with GROUP option"
}

// check validates all keys and IDs of the request, so that such errors are not found after entries
// have been delivered from an earlier stream.
func (x *xreadGroup) check(ks *keyspace.Session) error {
	for i, key := range x.read.Keys {
		if err := checkGroupsSupported(ks, key); err != nil {
			return err
		}
		_, badID := parseDeliveryID(x.ids[i])
		if badID == nil && len(x.read.Keys) == 1 { // with a single stream, the delivery itself reports the remaining errors
			return nil
		}
		found := false
		err := ks.View(key, collection.Stream, func(stream *collection.Collection) { _, found = stream.Group(text(x.group)) })
		switch {
		case err != nil:
			return err
		case !found:
			return x.errMissing(key)
		case badID != nil:
			return badID
		}
	}
	return nil
}

// A streamBatch holds the entries that one XREADGROUP delivers from one stream.
type streamBatch struct {
	key     []byte
	entries []*collection.Member // nil for an entry that was deleted while it was pending
	ids     []collection.ID      // the IDs of the entries when rereading pending entries; otherwise empty
	size    int                  // an estimate of the reply size, meant to be an upper bound

	claims  bool           // each entry is reported with its idle time and delivery count
	claimed []claimedEntry // one for each of the first entries; the remaining entries are new
}

// A claimedEntry holds the idle time and the delivery count that an entry had before it was claimed.
type claimedEntry struct{ idle, deliveries int64 }

// try implements keyspace.Read.Try. It reads all streams of the request, regardless of which key
// was written.
func (x *xreadGroup) try(ks *keyspace.Session, w *wire.Writer, _ []byte) (answered bool, err error) {
	if err := x.check(ks); err != nil {
		return false, err
	}
	batches, size := make([]streamBatch, 0, 4), 0
	claims := x.claims
	for i, key := range x.read.Keys {
		after, _ := parseDeliveryID(x.ids[i])
		claims = claims && after == newEntries // As in Redis, an ID turns CLAIM off for the later streams too.
		b := streamBatch{key: key, claims: claims}
		err := deliver(ks, key, x.group, x.consumer, func() error { return x.errMissing(key) }, func(d *delivery) error {
			return x.fill(&b, d, after, w, size)
		})
		if err != nil && len(batches) == 0 {
			return false, err
		}
		// Once entries have been delivered, skip a stream that fails. An error reply would hide
		// those entries from the client.
		if err == nil && (len(b.entries) > 0 || after != newEntries) {
			batches = append(batches, b)
			size += b.size
		}
	}
	if len(batches) > 0 {
		writeBatches(w, batches)
	}
	return len(batches) > 0, nil
}

// fill delivers the entries of one stream into b. earlierBytes is the size of the reply for the
// preceding streams. If the reply would become too large, fill returns an error, which undoes the
// edit.
func (x *xreadGroup) fill(b *streamBatch, d *delivery, after collection.ID, w *wire.Writer, earlierBytes int) error {
	b.entries, b.ids, b.claimed = b.entries[:0], b.ids[:0], b.claimed[:0]
	if b.claims {
		x.claimIdle(b, d)
	}
	if after == newEntries {
		b.entries = appendUndelivered(b.entries, d, x.count-int64(len(b.claimed)))
	} else {
		x.repeatPending(b, d, after)
	}
	b.size = entriesSize(b.entries)
	err := w.Deliverable(b.size)
	// For a single entry from a single stream, check only that the reply is small enough to be
	// delivered, so that clients can still drain a stream on a full host. Any other reply is
	// subject to the usual size and memory limits.
	if len(b.entries) > 1 || len(x.read.Keys) > 1 {
		err = w.Allows(earlierBytes + b.size)
	}
	if err != nil {
		return err
	}
	if after != newEntries || len(b.entries) == len(b.claimed) {
		return nil
	}
	// Advance the group past the new entries, and mark them as pending unless NOACK was given.
	counters := countersOf(d.stream)
	for _, m := range b.entries[len(b.claimed):] {
		counters.advance(&d.group, m.ID())
		if !x.noAck {
			d.assign(m.ID(), d.now, 1)
		}
	}
	d.edit.SetGroup(d.group)
	return nil
}

// claimIdle assigns the pending entries that have been idle longest to the consumer, even with NOACK.
func (x *xreadGroup) claimIdle(b *streamBatch, d *delivery) {
	if x.minIdle > d.now {
		return
	}
	for p := range d.stream.LongestIdle(d.group.Name, d.now-x.minIdle) {
		b.entries = append(b.entries, d.stream.FindEntry(p.ID))
		b.claimed = append(b.claimed, claimedEntry{d.now - p.IdleSince(), p.Deliveries})
		d.assign(p.ID, d.now, saturatingIncrement(p.Deliveries))
		if int64(len(b.claimed)) == x.count {
			return
		}
	}
}

// appendUndelivered appends the next count entries that the group has not delivered. The two sides
// of a network partition may have added entries with the same ID. Such entries are delivered
// together, even beyond count, because the group's position is an ID and cannot point between them.
func appendUndelivered(entries []*collection.Member, d *delivery, count int64) []*collection.Member {
	stream := d.stream
	if count == 0 || stream.TopID().Compare(d.group.LastDelivered) <= 0 {
		return entries
	}
	from := stream.Seek(d.group.LastDelivered, true)
	to := from + int(min(count, int64(stream.Len()-from)))
	for to < stream.Len() && stream.IDAt(to) == stream.IDAt(to-1) {
		to++
	}
	return stream.AppendEntries(entries, from, to)
}

// repeatPending redelivers the consumer's pending entries whose IDs are greater than afterID.
func (x *xreadGroup) repeatPending(b *streamBatch, d *delivery, afterID collection.ID) {
	for p := range d.stream.PendingOf(d.group.Name, d.consumer).From(afterID, true).First(x.count).All() {
		entry := d.stream.FindEntry(p.ID)
		b.entries, b.ids = append(b.entries, entry), append(b.ids, p.ID)
		if entry != nil {
			p.Delivered, p.Deliveries = d.now, saturatingIncrement(p.Deliveries)
			d.edit.SetPending(d.group.Name, p)
		}
	}
}

// entriesSize estimates the size of a reply with the given entries, which may include nil.
func entriesSize(entries []*collection.Member) (size int) {
	const framing = 128
	for _, m := range entries {
		size += framing
		if m != nil {
			size += len(m.Value)
		}
	}
	return size
}

func writeBatches(w *wire.Writer, batches []streamBatch) {
	beginStreams(w, len(batches))
	for _, b := range batches {
		beginStream(w, b.key)
		w.Array(len(b.entries))
		for i := range b.entries {
			b.writeEntry(w, i)
		}
	}
}

func (b *streamBatch) writeEntry(w *wire.Writer, i int) {
	switch m := b.entries[i]; {
	case m == nil:
		w.Array(2)
		writeID(w, b.ids[i])
		w.NullArray()
	case b.claims:
		var before claimedEntry // zero for a new entry
		if i < len(b.claimed) {
			before = b.claimed[i]
		}
		beginEntry(w, m, 2)
		w.Int(before.idle)
		w.Int(before.deliveries)
	default:
		writeEntry(w, m)
	}
}

// streamCounters holds the figures from which a group's entries-read count and lag are computed.
// After XDEL has left gaps in the stream, these two values are sometimes unknown.
type streamCounters struct {
	collection.StreamState
	length int64
	first  collection.ID // the ID of the first entry; zero if the stream is empty
}

func countersOf(stream *collection.Collection) streamCounters {
	entries := stream.Entries()
	c := streamCounters{StreamState: stream.StreamState(), length: int64(entries)}
	if entries > 0 {
		c.first = stream.IDAt(stream.Len() - entries)
	}
	return c
}

// hasGaps reports whether XDEL may have removed an entry between the remaining ones.
func (c *streamCounters) hasGaps() bool { return c.length > 0 && c.MaxDeleted.Compare(c.first) >= 0 }

// deletedFrom reports whether XDEL has removed an entry whose ID is id or greater.
func (c *streamCounters) deletedFrom(id collection.ID) bool {
	return c.length > 0 && c.MaxDeleted != collection.ID{} && c.MaxDeleted.Compare(id) >= 0
}

// addedUpTo returns how many entries had been added when the stream reached id, or
// collection.Unknown if that cannot be determined.
func (c *streamCounters) addedUpTo(id collection.ID) int64 {
	toLast, toFirst := id.Compare(c.LastID), id.Compare(c.first)
	switch {
	case c.Added == 0:
		return 0
	case toLast == 0, toLast < 0 && c.length == 0:
		return c.Added
	case toLast > 0, toFirst > 0, c.hasGaps():
		return collection.Unknown
	case id != collection.ID{} && id.Compare(c.MaxDeleted) < 0:
		return collection.Unknown
	case toFirst == 0:
		return c.Added - c.length + 1
	}
	return c.Added - c.length
}

// advance records that group g has delivered its next entry, which has the given ID.
func (c *streamCounters) advance(g *collection.Group, id collection.ID) {
	counts := g.EntriesRead != collection.Unknown && g.LastDelivered.Compare(c.first) >= 0
	if counts && !c.deletedFrom(g.LastDelivered) {
		g.EntriesRead = saturatingIncrement(g.EntriesRead)
	} else {
		g.EntriesRead = c.addedUpTo(id)
	}
	g.LastDelivered = id
}

// lag returns how many entries a group has not delivered yet.
func (c *streamCounters) lag(g collection.Group) (lag int64, known bool) {
	switch {
	case c.length == 0:
		return 0, true
	case g.LastDelivered.Compare(c.first) < 0 && !c.hasGaps():
		return c.length, true
	case g.EntriesRead != collection.Unknown && !c.deletedFrom(g.LastDelivered):
		return c.Added - g.EntriesRead, true
	}
	read := c.addedUpTo(g.LastDelivered)
	return c.Added - read, read != collection.Unknown
}
