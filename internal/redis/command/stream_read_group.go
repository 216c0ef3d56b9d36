// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var streamDeliveryCommands = []Command{
	{Name: "XREADGROUP", Arity: -7, Flags: blockingPop, Keys: Keys{Find: findGroupStreams}, Run: runXReadGroup,
		ParseWait: waitOfXReadGroup,
		Usage:     "GROUP group consumer [COUNT n] [BLOCK ms] [NOACK] STREAMS key [key …] >|id [>|id …]",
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

// wait returns the read that waits for new entries. The read blocks only if all IDs are ">",
// because a request for a consumer's pending entries is answered immediately.
func (x *xreadGroup) wait() keyspace.Read {
	read, group := x.read, x.group
	for _, arg := range x.ids {
		id, err := parseDeliveryID(arg)
		read.Blocks = read.Blocks && err == nil && id == newEntries
	}
	read.Ready = func(stream *collection.Collection) bool {
		g, found := stream.Group(text(group))
		return !found || stream.TopID().Compare(g.LastDelivered) > 0
	}
	return read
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
}

// try implements keyspace.Read.Try. It reads all streams of the request, regardless of which key
// was written.
func (x *xreadGroup) try(ks *keyspace.Session, w *wire.Writer, _ []byte) (answered bool, err error) {
	if err := x.check(ks); err != nil {
		return false, err
	}
	batches, size := make([]streamBatch, 0, 4), 0
	for i, key := range x.read.Keys {
		after, _ := parseDeliveryID(x.ids[i])
		b := streamBatch{key: key}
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
	b.entries, b.ids = b.entries[:0], b.ids[:0]
	if after == newEntries {
		b.entries = appendUndelivered(b.entries, d, x.count)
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
	if after != newEntries || len(b.entries) == 0 {
		return nil
	}
	// Advance the group past the new entries, and mark them as pending unless NOACK was given.
	counters := countersOf(d.stream)
	for _, m := range b.entries {
		counters.advance(&d.group, m.ID())
		if !x.noAck {
			d.assign(m.ID(), d.now, 1)
		}
	}
	d.edit.SetGroup(d.group)
	return nil
}

// appendUndelivered appends the next count entries that the group has not delivered. The two sides
// of a network partition may have added entries with the same ID. Such entries are delivered
// together, even beyond count, because the group's position is an ID and cannot point between them.
func appendUndelivered(entries []*collection.Member, d *delivery, count int64) []*collection.Member {
	stream := d.stream
	if stream.TopID().Compare(d.group.LastDelivered) <= 0 {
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
	const framing = 96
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
		for i, m := range b.entries {
			if m != nil {
				writeEntry(w, m)
				continue
			}
			w.Array(2)
			writeID(w, b.ids[i])
			w.NullArray()
		}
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
