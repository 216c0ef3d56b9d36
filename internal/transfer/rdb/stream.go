// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"encoding/binary"
	"slices"
)

// A stream's entries are stored in nodes. A node is a base ID and a listpack, which holds a head
// followed by the entries:
//
//	head    count of live entries, count of deleted entries, number of fields, field names, 0
//	entry   flags, time and sequence relative to the base ID, fields, count of the entry's preceding elements
//
// If the flag entryHeadFields is set, an entry's fields are just the values for the head's field
// names. Otherwise they are a count followed by name and value pairs.
const (
	entryDeleted    = 1
	entryHeadFields = 2
)

const idSize = 16

// ReleasedOwner is the consumer that holds the pending entries which XNACK has left without an
// owner. Their Delivered is their position in the order of release, counted from 1. Only Redis 8.8
// has an encoding for such entries, so the encoder writes them like those of any other consumer.
const ReleasedOwner = "lateral:released"

func (in *decoder) id() ID    { return ID{in.length(), in.length()} }
func (in *decoder) rawID() ID { return ID{in.big(8), in.big(8)} }

// A streamSummary holds the count and ID range of a stream's entries, across all its parts.
type streamSummary struct {
	entries     uint64
	first, last ID
}

func (o *streamSummary) add(id ID) {
	if o.entries == 0 {
		o.first = id
	}
	o.entries++
	o.last = id
}

// A streamBuilder accumulates a stream while it is decoded.
type streamBuilder struct {
	StreamValue
	streamSummary
}

// stream reads a stream value: its nodes, its counters, and then its consumer groups.
func (in *decoder) stream(encoding byte) *StreamValue {
	s := &streamBuilder{}
	in.repeat(func() { in.streamNode(s) })
	length := in.length()
	s.LastID, s.Added = in.id(), length
	if encoding >= typeStreamCounted {
		in.id() // the first entry's ID, which is not needed
		s.MaxDeleted = in.id()
		s.Added = in.length()
	}
	// Some releases of Redis miscount a stream's entries, and Valkey loads such a file.
	if length != s.entries && in.err == nil {
		in.note("a stream's stored length differs from the number of its entries, which is used instead")
		s.Added = max(s.Added, s.entries)
	}
	if s.last.Compare(s.LastID) > 0 {
		in.damaged("an entry of a stream is beyond its last ID")
	}
	in.repeat(func() { s.Groups = append(s.Groups, in.group(encoding, s)) })
	if name, found := findDuplicate(s.Groups, func(g *Group) string { return g.Name }); found {
		in.damaged("group %.64q occurs twice", name)
	}
	if encoding >= typeStreamProducers {
		in.skipProducers()
	}
	return &s.StreamValue
}

// streamNode reads one node of a stream, and adds its live entries to s.
func (in *decoder) streamNode(s *streamBuilder) {
	key := []byte(in.text())
	r := newListpackReader(in.text())
	if len(key) != idSize {
		in.damaged("a node of a stream has no ID")
		return
	}
	base := ID{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])}
	// Read the node's head: the entry counts, the shared field names, and a terminating 0.
	live := r.number()
	r.number() // deleted entries
	names := in.words(r, r.number())
	r.number()
	for r.more() && in.err == nil {
		if in.partIsFull() && len(s.Entries) > 0 {
			in.emit(Value{Kind: Stream, Stream: &StreamValue{Entries: s.Entries, LastID: s.last, Added: s.entries}})
			s.Entries = nil
		}
		room := in.remaining
		flags := r.number()
		e := StreamEntry{ID: ID{base.Time + uint64(r.number()), base.Seq + uint64(r.number())}}
		if flags&entryHeadFields != 0 {
			e.Words = in.valuesFor(r, names)
		} else {
			e.Words = in.words(r, 2*r.number())
		}
		r.number()
		// Deleted entries stay in the listpack. Skip them, and refund their size.
		if flags&entryDeleted != 0 {
			in.remaining = room
			continue
		}
		in.addEntry(s, e)
		live--
	}
	if live != 0 || !r.complete() {
		in.damaged("a node of a stream is not valid")
	}
}

// wordCost is the overhead in bytes charged for each field name and value of a stream entry.
const wordCost = 1

func (in *decoder) words(r *listpackReader, n int64) (words []string) {
	for ; n > 0 && r.more() && in.err == nil; n-- {
		word := r.next()
		in.charge(len(word) + wordCost - memberCost)
		words = append(words, word)
	}
	if n != 0 {
		r.fail()
	}
	return words
}

func (in *decoder) valuesFor(r *listpackReader, names []string) []string {
	values := in.words(r, int64(len(names)))
	words := make([]string, 0, 2*len(values))
	for i, value := range values {
		in.charge(len(names[i]) + wordCost - memberCost)
		words = append(words, names[i], value)
	}
	return words
}

func (in *decoder) addEntry(s *streamBuilder, e StreamEntry) {
	if len(e.Words) == 0 || e.ID.Compare(s.last) <= 0 {
		in.damaged("an entry of a stream is empty or out of order")
	}
	in.charge(idSize)
	s.Entries = append(s.Entries, e)
	s.add(e.ID)
}

// readUpTo estimates how many entries a group has read if its last delivered ID is id. Old
// encodings do not store this count. Like Redis, it assumes that no entry was ever deleted.
func (s *streamBuilder) readUpTo(id ID) int64 {
	switch {
	case s.entries == 0, id.Compare(s.first) < 0:
		return 0
	case id == s.LastID:
		return int64(s.entries)
	case id == s.first:
		return 1
	}
	return UnknownRead
}

func (in *decoder) group(encoding byte, s *streamBuilder) Group {
	g := Group{Name: in.text(), LastID: in.id()}
	in.charge(len(g.Name) + idSize)
	if encoding >= typeStreamCounted {
		g.Read = max(int64(in.length()), UnknownRead)
	} else {
		g.Read = s.readUpTo(g.LastID)
	}
	// The group's pending entries come first. Each consumer then lists the IDs that it owns.
	in.repeat(func() {
		in.charge(idSize)
		g.Pending = append(g.Pending, Pending{ID: in.rawID(), Delivered: in.milliseconds(), Deliveries: in.length()})
	})
	slices.SortFunc(g.Pending, func(a, b Pending) int { return a.ID.Compare(b.ID) })
	owned := make([]bool, len(g.Pending))
	in.repeat(func() {
		c := Consumer{Name: in.text(), Seen: in.milliseconds()}
		c.Active = c.Seen
		if encoding >= typeStreamActive {
			c.Active = in.milliseconds()
		}
		in.charge(len(c.Name) + idSize)
		in.assignPending(&g, owned, c.Name, false)
		g.Consumers = append(g.Consumers, c)
	})
	if encoding >= typeStreamReleased {
		in.assignReleased(&g, owned)
	}
	if name, found := findDuplicate(g.Consumers, func(c *Consumer) string { return c.Name }); found {
		in.damaged("consumer %.64q occurs twice", name)
	}
	if slices.Contains(owned, false) { // also catches duplicate IDs, since only one of them gets an owner
		in.damaged("group %.64q has a pending entry without a consumer", g.Name)
	}
	return g
}

// assignPending reads the IDs of a consumer's pending entries, and returns how many there are.
// released means that the IDs are Redis's list of released entries.
func (in *decoder) assignPending(g *Group, owned []bool, consumer string, released bool) (n int) {
	in.repeat(func() {
		i, found := slices.BinarySearchFunc(g.Pending, in.rawID(), func(p Pending, id ID) int { return p.ID.Compare(id) })
		if !found || owned[i] {
			in.damaged("consumer %.64q has an entry that is not pending for it", consumer)
			return
		}
		owned[i], g.Pending[i].Consumer = true, consumer
		n++
		if released {
			g.Pending[i].Delivered = int64(n)
		}
	})
	return n
}

func (in *decoder) assignReleased(g *Group, owned []bool) {
	released := in.assignPending(g, owned, ReleasedOwner, true)
	if released == 0 {
		return
	}
	if !slices.ContainsFunc(g.Consumers, func(c Consumer) bool { return c.Name == ReleasedOwner }) {
		g.Consumers = append(g.Consumers, Consumer{Name: ReleasedOwner, Active: -1})
	}
}

// skipProducers skips the state that Redis 8.6 keeps to detect a repeated XADD.
func (in *decoder) skipProducers() {
	in.length() // how long IDs are remembered
	in.length() // how many IDs are remembered per producer
	in.repeat(func() {
		in.text()
		in.repeat(func() {
			in.text()
			in.id()
		})
		in.note("skipped the message IDs of idempotent producers (XADD IDMP)")
	})
	in.length() // two counters
	in.length()
}

// The size limits for written nodes, which match the servers' defaults.
const (
	nodeEntries = 100
	nodeBytes   = 4096
)

func (o *encoder) id(id ID) {
	o.length(id.Time)
	o.length(id.Seq)
}

func (o *encoder) rawID(id ID) {
	o.b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(o.b, id.Time), id.Seq)
}

func (o *encoder) stream(v *Value) {
	// The node count precedes the nodes, so count them in a first pass.
	var all streamSummary
	nodes := 0
	for part := range v.Each {
		nodes += len(splitIntoNodes(part.Stream.Entries))
		for _, e := range part.Stream.Entries {
			all.add(e.ID)
		}
	}
	o.count(nodes)
	var w listpackWriter
	for part := range v.Each {
		for _, entries := range splitIntoNodes(part.Stream.Entries) {
			o.count(idSize)
			o.rawID(entries[0].ID)
			packed := packNode(&w, entries)
			o.count(len(packed))
			o.b = append(o.b, packed...)
			o.spill()
		}
		if o.err != nil {
			break
		}
	}
	// The stream's metadata and consumer groups follow the nodes.
	s := v.Stream
	o.length(all.entries)
	o.id(slices.MaxFunc([]ID{s.LastID, all.last}, ID.Compare))
	if o.version >= Redis7 {
		o.id(all.first)
		o.id(s.MaxDeleted)
		o.length(s.Added)
	}
	o.count(len(s.Groups))
	for i := range s.Groups {
		o.group(&s.Groups[i])
	}
}

func splitIntoNodes(entries []StreamEntry) (nodes [][]StreamEntry) {
	from, size := 0, 0
	for i, e := range entries {
		for _, word := range e.Words {
			size += len(word)
		}
		if size >= nodeBytes || i+1-from == nodeEntries || i+1 == len(entries) {
			nodes = append(nodes, entries[from:i+1])
			from, size = i+1, 0
		}
	}
	return nodes
}

// packNode encodes entries as the listpack of one node. The first entry supplies the head's field
// names.
func packNode(w *listpackWriter, entries []StreamEntry) []byte {
	head := entries[0]
	w.reset()
	w.number(int64(len(entries)))
	w.number(0)
	w.number(int64(len(head.Words) / 2))
	for i := 0; i < len(head.Words); i += 2 {
		w.text(head.Words[i])
	}
	w.number(0)
	for _, e := range entries {
		before := w.count
		short := sameFields(e.Words, head.Words)
		if short {
			w.number(entryHeadFields)
		} else {
			w.number(0)
		}
		w.number(int64(e.ID.Time - head.ID.Time))
		w.number(int64(e.ID.Seq - head.ID.Seq))
		if !short {
			w.number(int64(len(e.Words) / 2))
		}
		for i, word := range e.Words {
			if !short || i%2 == 1 {
				w.text(word)
			}
		}
		w.number(int64(w.count - before))
	}
	return w.finish()
}

func sameFields(a, b []string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := 0; i < len(a); i += 2 {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

func (o *encoder) group(g *Group) {
	o.text(g.Name)
	o.id(g.LastID)
	if o.version >= Redis7 {
		o.length(uint64(g.Read))
	}
	// Write all pending entries, and then each consumer with the IDs that it owns.
	owned := map[string][]ID{}
	o.count(len(g.Pending))
	for _, p := range g.Pending {
		o.rawID(p.ID)
		o.little(uint64(p.Delivered))
		o.length(p.Deliveries)
		o.spill()
		owned[p.Consumer] = append(owned[p.Consumer], p.ID)
	}
	o.count(len(g.Consumers))
	for _, c := range g.Consumers {
		o.text(c.Name)
		o.little(uint64(c.Seen))
		if o.version >= Valkey8 {
			o.little(uint64(c.Active))
		}
		o.count(len(owned[c.Name]))
		for _, id := range owned[c.Name] {
			o.rawID(id)
			o.spill()
		}
	}
}
