// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/valuecodec"
)

// A consumer group, each of its consumers and each of its pending entries is a member of the stream, so a
// delivery or an acknowledgement is a small delta. Their names begin with the zero ID, which no entry has,
// and a tag. Numbers are big-endian int64, and times are in ms since 1970.
//
//	member         name after the zero ID             value
//	consumer       'c', the group (a text), its name  last seen, last active
//	group          'g', its name                      ID last delivered, entries read
//	pending entry  'p', the group (a text), its ID    last delivered, deliveries, the consumer's name
//
// No fact is stored twice, so a merge cannot make two of them contradict each other. The pending entries
// of a consumer are found by a second tree, which each replica derives for itself.

const (
	zeroID         = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	consumerPrefix = zeroID + "c"
	groupPrefix    = zeroID + "g"
	pendingPrefix  = zeroID + "p"
	afterGroups    = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01" // the least ID of an entry

	// nameBufferSize is the stack space for a name; one that needs more is allocated.
	nameBufferSize = 128
)

// Unknown is Group.EntriesRead if that is not known, and Consumer.Active before the first delivery.
const Unknown = -1

// A Group is a consumer group.
type Group struct {
	Name          string
	LastDelivered ID
	EntriesRead   int64 // how many entries had been added up to that one, or Unknown
}

// A Consumer is a member of a group.
type Consumer struct {
	Name   string
	Seen   int64 // the time of its last request
	Active int64 // the time at which it last got an entry, or Unknown

	Pending int // the number of its pending entries; only in a result of Collection.Consumers
}

// A Pending is an entry that a consumer has got and not acknowledged. The entry itself may be gone.
type Pending struct {
	ID         ID
	Consumer   string // in a callback it is borrowed, like any value
	Delivered  int64  // the time of the last delivery
	Deliveries int64
}

func groupName(b []byte, group string) []byte { return append(append(b, groupPrefix...), group...) }

func consumerName(b []byte, group, consumer string) []byte {
	return append(valuecodec.AppendText(append(b, consumerPrefix...), group), consumer...)
}

// pendingNames returns what the names of all pending entries of a group begin with.
func pendingNames(b []byte, group string) []byte {
	return valuecodec.AppendText(append(b, pendingPrefix...), group)
}

func appendInts(b []byte, first, second int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(first)), uint64(second))
}

func parseInts(s string) (first, second int64) { return int64(prefix(s)), int64(prefix(skip(s, 8))) }

func parseGroup(name, value string) Group {
	return Group{name, parseID(value), int64(prefix(skip(value, idSize)))}
}

func parseConsumer(name, value string) Consumer {
	seen, active := parseInts(value)
	return Consumer{Name: name, Seen: seen, Active: active}
}

func parsePending(id ID, value string) Pending {
	delivered, deliveries := parseInts(value)
	return Pending{id, pendingConsumer(value), delivered, deliveries}
}

func pendingConsumer(pendingValue string) string { return skip(pendingValue, 16) }

func pendingID(name string) ID { return parseID(name[len(name)-idSize:]) }

// consumerKey places the pending entries of a consumer in the second tree, where their names order them by
// group and ID.
func consumerKey(consumer string) uint64 { return xxh3.HashString(consumer) }

// withPrefix returns the ranks [from, to) of the members that have a key, and names that begin with some
// bytes. It overwrites these, of which the first is not 0xff.
func (t tree) withPrefix(key uint64, prefix []byte) (from, to int) {
	from = t.rank(key, view(prefix))
	for prefix[len(prefix)-1] == 0xff {
		prefix = prefix[:len(prefix)-1]
	}
	prefix[len(prefix)-1]++
	return from, t.rank(key, view(prefix))
}

// HasGroups reports whether the collection is a stream with any member of a consumer group.
func (c *Collection) HasGroups() bool {
	if c.kind != Stream {
		return false
	}
	return c.members.rank(0, zeroID) < c.firstEntry()
}

// AllPending counts the pending entries of all groups; it is 0 for any other kind.
func (c *Collection) AllPending() int {
	if c.kind != Stream {
		return 0
	}
	return c.index.len()
}

// Group returns a consumer group of a stream.
func (c *Collection) Group(name string) (g Group, found bool) {
	value, found := c.Get(view(groupName(make([]byte, 0, nameBufferSize), name)))
	return parseGroup(name, value), found
}

// Groups returns the consumer groups of a stream, in the order of their names.
func (c *Collection) Groups() (groups []Group) {
	from, to := c.members.withPrefix(0, []byte(groupPrefix))
	for m := range c.Range(from, to, false) {
		groups = append(groups, parseGroup(m.Name[len(groupPrefix):], m.Value))
	}
	return groups
}

// ConsumerCount counts the consumers of a group, but for those that a merge has removed.
func (c *Collection) ConsumerCount(group string) int {
	from, to := c.members.withPrefix(0, consumerName(make([]byte, 0, nameBufferSize), group, ""))
	return to - from
}

// Consumers returns the consumers of a group, in the order of their names. Each pending entry has its
// owner among them, even if a merge has removed that and kept the entry.
func (c *Collection) Consumers(group string) (consumers []Consumer) {
	names := string(consumerName(nil, group, ""))
	from, to := c.members.withPrefix(0, []byte(names))
	owned := 0
	for m := range c.Range(from, to, false) {
		consumer := parseConsumer(m.Name[len(names):], m.Value)
		consumer.Pending = c.PendingOf(group, consumer.Name).Len()
		consumers = append(consumers, consumer)
		owned += consumer.Pending
	}
	all := c.Pending(group)
	if owned >= all.Len() {
		return consumers
	}
	for p := range all.All() {
		i, known := slices.BinarySearchFunc(consumers, p.Consumer, func(c Consumer, name string) int {
			return strings.Compare(c.Name, name)
		})
		if !known {
			lost := Consumer{p.Consumer, p.Delivered, p.Delivered, c.PendingOf(group, p.Consumer).Len()}
			consumers = slices.Insert(consumers, i, lost)
		}
	}
	return consumers
}

// A PendingList is pending entries of one group, in the order of their IDs.
type PendingList struct {
	stream   *Collection
	tree     tree
	from, to int // ranks in the tree
}

// Pending returns the pending entries of a group.
func (c *Collection) Pending(group string) PendingList {
	from, to := c.members.withPrefix(0, pendingNames(make([]byte, 0, nameBufferSize), group))
	return PendingList{c, c.members, from, to}
}

// PendingOf returns those of one consumer.
func (c *Collection) PendingOf(group, consumer string) PendingList {
	from, to := c.index.withPrefix(consumerKey(consumer), pendingNames(make([]byte, 0, nameBufferSize), group))
	return PendingList{c, c.index, from, to}
}

// Len counts the entries.
func (l PendingList) Len() int { return l.to - l.from }

// At returns the entry with an index from 0 to Len()-1.
func (l PendingList) At(i int) Pending { return l.parse(l.tree.at(l.from + i)) }

func (l PendingList) parse(m Member) Pending {
	return parsePending(pendingID(m.Name), l.stream.lendValue(m.Value))
}

// From returns the entries with at least an ID, or with after a larger one.
func (l PendingList) From(id ID, after bool) PendingList {
	if l.Len() == 0 || (id == ID{} && !after) {
		return l
	}
	first := l.tree.at(l.from)
	key := l.tree.order.key(&first)
	name := append(make([]byte, 0, nameBufferSize), first.Name[:len(first.Name)-idSize]...)
	name = id.appendBinary(name)
	if after {
		name = append(name, 0)
	}
	l.from = min(max(l.from, l.tree.rank(key, view(name))), l.to)
	return l
}

// First returns the first n entries, or all if there are fewer.
func (l PendingList) First(n int64) PendingList {
	l.to = l.from + int(min(n, int64(l.Len())))
	return l
}

// All yields the entries.
func (l PendingList) All() iter.Seq[Pending] {
	return func(yield func(Pending) bool) {
		l.tree.walk(l.from, l.to, func(m Member) bool { return yield(l.parse(m)) })
	}
}

// SetGroup writes a consumer group, and leaves its consumers and pending entries as they are.
func (e *Edit) SetGroup(g Group) {
	value := binary.BigEndian.AppendUint64(g.LastDelivered.appendBinary(make([]byte, 0, idSize+8)), uint64(g.EntriesRead))
	e.Set(view(groupName(make([]byte, 0, nameBufferSize), g.Name)), view(value))
}

// ClearGroup removes the consumers and pending entries of a group, which the edit must not have changed.
// It may defer them, as RemoveRange does.
func (e *Edit) ClearGroup(name string) {
	e.RemoveRange(e.base.members.withPrefix(0, consumerName(nil, name, "")))
	e.RemoveRange(e.base.members.withPrefix(0, pendingNames(nil, name)))
}

// RemoveGroup is ClearGroup, and removes the group itself. It reports whether that was there.
func (e *Edit) RemoveGroup(name string) (found bool) {
	found = e.Remove(view(groupName(nil, name)))
	e.ClearGroup(name)
	return found
}

// Consumer returns a consumer of a group, with the changes so far.
func (e *Edit) Consumer(group, name string) (c Consumer, found bool) {
	value, found := e.get(view(consumerName(make([]byte, 0, nameBufferSize), group, name)))
	return parseConsumer(name, value), found
}

// SetConsumer writes a consumer of a group.
func (e *Edit) SetConsumer(group string, c Consumer) {
	e.Set(view(consumerName(make([]byte, 0, nameBufferSize), group, c.Name)), view(appendInts(make([]byte, 0, 16), c.Seen, c.Active)))
}

// RemoveConsumer removes a consumer and its pending entries, which the edit must not have changed, and
// counts these. It may defer them, as RemoveRange does.
func (e *Edit) RemoveConsumer(group, name string) (pending int) {
	e.Remove(view(consumerName(nil, group, name)))
	owned := e.base.PendingOf(group, name)
	if e.Defer(owned.Len()) {
		return 0
	}
	if e.plain && owned.Len() > fewChanges {
		all := e.base.Pending(group)
		from, to := all.From(owned.At(0).ID, false).from, all.From(owned.At(owned.Len()-1).ID, true).from
		e.RemoveEqual(from, to, name, owned.Len())
		return owned.Len()
	}
	owned.tree.walk(owned.from, owned.to, func(m Member) bool {
		e.RemoveMember(m)
		return true
	})
	return owned.Len()
}

// Pending returns a pending entry of a group, with the changes so far.
func (e *Edit) Pending(group string, id ID) (p Pending, found bool) {
	value, found := e.Get(view(id.appendBinary(pendingNames(make([]byte, 0, nameBufferSize), group))))
	return parsePending(id, value), found
}

// SetPending writes a pending entry of a group.
func (e *Edit) SetPending(group string, p Pending) {
	value := append(appendInts(make([]byte, 0, nameBufferSize), p.Delivered, p.Deliveries), p.Consumer...)
	e.Set(view(p.ID.appendBinary(pendingNames(make([]byte, 0, nameBufferSize), group))), view(value))
}

// RemovePending removes a pending entry of a group, and reports whether it was there.
func (e *Edit) RemovePending(group string, id ID) (found bool) {
	return e.Remove(view(id.appendBinary(pendingNames(make([]byte, 0, nameBufferSize), group))))
}

// Room returns by how many bytes the collection could still grow after the edit.
func (e *Edit) Room() int {
	if e.plain {
		return math.MaxInt
	}
	return MaxBytes - e.bytes
}
