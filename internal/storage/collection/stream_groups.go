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

// Each consumer group, consumer and pending entry is a separate member of the stream, so a delivery
// or an acknowledgement is a small delta. The names of these members start with the zero ID, which
// no entry has, followed by a tag byte. Numbers are big-endian int64, and times are in Unix ms.
//
//	member         name after the zero ID             value
//	consumer       'c', the group (a text), its name  last seen, last active
//	group          'g', its name                      ID last delivered, entries read
//	pending entry  'p', the group (a text), its ID    last delivered, deliveries, the consumer's name
//
// No fact is stored twice, so a merge cannot produce two members that contradict each other. A
// consumer's pending entries are found through Collection.index, which each replica builds for
// itself.

const (
	zeroID         = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	consumerPrefix = zeroID + "c"
	groupPrefix    = zeroID + "g"
	pendingPrefix  = zeroID + "p"
	afterGroups    = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01" // the smallest valid entry ID

	// nameBufferSize is the size of the stack buffers in which member names are built. Longer names
	// are allocated on the heap.
	nameBufferSize = 128
)

// Unknown is the value of Group.EntriesRead if the count is not known, and of Consumer.Active
// before the first delivery.
const Unknown = -1

// A Group is a consumer group.
type Group struct {
	Name          string
	LastDelivered ID
	EntriesRead   int64 // number of entries added up to LastDelivered, or Unknown
}

// A Consumer is a member of a group.
type Consumer struct {
	Name   string
	Seen   int64 // the time of its last request
	Active int64 // the time of the last delivery to it, or Unknown

	Pending int // number of its pending entries; set only by Collection.Consumers
}

// A Pending is an entry that was delivered to a consumer but not yet acknowledged. The entry itself
// may have been deleted.
type Pending struct {
	ID         ID
	Consumer   string // inside a callback this string is only borrowed, like any value
	Delivered  int64  // the time of the last delivery, unless Consumer is ReleasedOwner
	Deliveries int64
}

func groupName(b []byte, group string) []byte { return append(append(b, groupPrefix...), group...) }

func consumerName(b []byte, group, consumer string) []byte {
	return append(valuecodec.AppendText(append(b, consumerPrefix...), group), consumer...)
}

// pendingNames appends the name prefix that all pending entries of group share.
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

// consumerKey returns the sort key of a consumer's pending entries in Collection.index. Within one
// key, the names sort the entries by group and ID.
func consumerKey(consumer string) uint64 { return xxh3.HashString(consumer) }

// withPrefix returns the ranks [from, to) of the members that have the given sort key and a name
// starting with prefix. It overwrites prefix, whose first byte must not be 0xff.
func (t tree) withPrefix(key uint64, prefix []byte) (from, to int) {
	from = t.rank(key, view(prefix))
	for prefix[len(prefix)-1] == 0xff {
		prefix = prefix[:len(prefix)-1]
	}
	prefix[len(prefix)-1]++
	return from, t.rank(key, view(prefix))
}

// HasGroups reports whether the collection is a stream that has any consumer group state.
func (c *Collection) HasGroups() bool {
	if c.kind != Stream {
		return false
	}
	return c.members.rank(0, zeroID) < c.firstEntry()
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

// ConsumerCount returns the number of consumers in a group. Unlike Consumers, it excludes consumers
// that a merge has removed while keeping their pending entries.
func (c *Collection) ConsumerCount(group string) int {
	from, to := c.members.withPrefix(0, consumerName(make([]byte, 0, nameBufferSize), group, ""))
	if c.Has(view(consumerName(make([]byte, 0, nameBufferSize), group, ReleasedOwner))) {
		to--
	}
	return to - from
}

// Consumers returns the consumers of a group, sorted by name. The consumer of every pending entry
// is included, even if a merge has removed the consumer but kept the entry. ReleasedOwner is not.
func (c *Collection) Consumers(group string) (consumers []Consumer) {
	names := string(consumerName(nil, group, ""))
	from, to := c.members.withPrefix(0, []byte(names))
	owned := c.PendingOf(group, ReleasedOwner).Len()
	for m := range c.Range(from, to, false) {
		consumer := parseConsumer(m.Name[len(names):], m.Value)
		if consumer.Name == ReleasedOwner { // An earlier release has imported it as a consumer.
			continue
		}
		consumer.Pending = c.PendingOf(group, consumer.Name).Len()
		consumers = append(consumers, consumer)
		owned += consumer.Pending
	}
	all := c.Pending(group)
	if owned >= all.Len() {
		return consumers
	}
	// Some pending entries belong to consumers that a merge has removed. Reconstruct those
	// consumers.
	for p := range all.All() {
		i, known := slices.BinarySearchFunc(consumers, p.Consumer, func(c Consumer, name string) int {
			return strings.Compare(c.Name, name)
		})
		if !known && !p.Released() {
			lost := Consumer{p.Consumer, p.Delivered, p.Delivered, c.PendingOf(group, p.Consumer).Len()}
			consumers = slices.Insert(consumers, i, lost)
		}
	}
	return consumers
}

// A PendingList is a range of one group's pending entries, sorted by ID.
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

// PendingOf returns the pending entries of one consumer in a group.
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

// From returns the entries whose ID is at least id, or greater than id if after is set.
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

// ClearGroup removes the consumers and pending entries of a group. The edit must not have changed
// them. A large removal may be deferred (see Defer).
func (e *Edit) ClearGroup(name string) {
	e.RemoveRange(e.base.members.withPrefix(0, consumerName(nil, name, "")))
	e.RemoveRange(e.base.members.withPrefix(0, pendingNames(nil, name)))
}

// RemoveGroup removes a group with its consumers and pending entries, and reports whether the group
// existed. The conditions of ClearGroup apply.
func (e *Edit) RemoveGroup(name string) (found bool) {
	found = e.Remove(view(groupName(nil, name)))
	e.ClearGroup(name)
	return found
}

// Consumer returns a consumer of a group, including the effect of the changes so far.
func (e *Edit) Consumer(group, name string) (c Consumer, found bool) {
	value, found := e.get(view(consumerName(make([]byte, 0, nameBufferSize), group, name)))
	return parseConsumer(name, value), found
}

// SetConsumer writes a consumer of a group.
func (e *Edit) SetConsumer(group string, c Consumer) {
	e.Set(view(consumerName(make([]byte, 0, nameBufferSize), group, c.Name)), view(appendInts(make([]byte, 0, 16), c.Seen, c.Active)))
}

// RemoveConsumer removes a consumer and its pending entries, and returns the number of those
// entries. The edit must not have changed them. A large removal may be deferred (see Defer).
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

// Pending returns a pending entry of a group, including the effect of the changes so far.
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

// FreeBytes returns by how many bytes the collection could still grow after the edit.
func (e *Edit) FreeBytes() int {
	if e.plain {
		return math.MaxInt
	}
	return MaxBytes - e.bytes
}
