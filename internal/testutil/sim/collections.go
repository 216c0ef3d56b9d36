// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// This file tests collections that several nodes write concurrently. A key "c:TYPE" has the given
// type. The key "c:any" is written as all types and given TTLs, and is only required to converge.

var kinds = map[string]collection.Kind{"set": collection.Set, "zset": collection.SortedSet, "list": collection.List, "hash": collection.Hash}

func isCollection(key string) bool { return strings.HasPrefix(key, "c:") }

func (m *maker) members() {
	m.p.Set.Regions = []string{"Rep"}
	if m.chance(10) {
		m.busyRepair()
		return
	}
	types := slices.Sorted(maps.Keys(kinds))
	for range 1 + m.IntN(3) {
		kind, mixed, removals := types[m.IntN(len(types))], m.chance(15), 2*m.IntN(2)
		key, others := "c:"+kind, 0
		if mixed {
			key, others = "c:any", 10
		}
		for range 4 + m.IntN(12) {
			at := m.time()
			for range 1 + m.pick(50, 30, 20) {
				if at += m.between(0, 3*time.Millisecond); mixed && m.chance(20) {
					kind = types[m.IntN(len(types))]
				}
				switch n, name := m.node(), fewKeys[m.IntN(3)]; m.pick(50, 35, 2*removals, removals, removals, others, others) {
				case 0:
					m.add(at, "add", n, "Rep", key, kind, name)
				case 1:
					m.add(at, "drop", n, "Rep", key, kind, name)
				case 2:
					m.add(at, "remove", n, "Rep", key)
				case 3:
					m.add(at, "remove", n, "Rep", "c:")
				case 4:
					m.add(at, "clear", n, "Rep")
				case 5:
					m.add(at, "put", n, "Rep", key, name)
				default:
					m.add(at, "touch", n, "Rep", key, []time.Duration{0, time.Second, time.Hour}[m.IntN(3)])
				}
			}
		}
	}
	for range m.IntN(3) {
		m.overflow(m.time(), m.node())
	}
	m.faults(m.IntN(6), true)
}

// busyRepair generates a plan in which a peer misses a set member and falls too far behind for the
// change log. Writes to the set continue throughout the resulting repair.
func (m *maker) busyRepair() {
	m.p.Nodes, m.p.Steps, m.p.Set.Floating, m.warm = 2, nil, false, loadTime
	m.eachWay(func(a, b int) {
		m.add(0, "delay", a, b, m.roughly(20*time.Millisecond, 50*time.Millisecond))
		m.add(setupTime, "start", a)
	})
	m.add(time.Second, "add", 1, "Rep", "c:set", "set", "first")
	m.add(1200*time.Millisecond, "part", 1, 2)
	m.add(1200*time.Millisecond, "reset", 1, 2)
	m.add(1300*time.Millisecond, "add", 1, "Rep", "c:set", "set", "missed")
	m.overflow(1400*time.Millisecond, 1)
	m.add(1500*time.Millisecond, "heal")
	for at := 1500 * time.Millisecond; at < 3*time.Second; at += m.between(5*time.Millisecond, 40*time.Millisecond) {
		m.add(at, "add", 1, "Rep", "c:set", "set", at.Milliseconds())
	}
}

// editMember does what SADD, ZADD, RPUSH and HSET do, or SREM, ZREM, LPOP and HDEL.
func (c *cluster) editMember(o *Op) {
	store, err := databases.OpenStore(node.OfNode(o.life.node), o.region())
	if o.err = err; err != nil {
		return
	}
	o.err = store.AwaitLoaded(c.ctx()) // as the Redis front does before each command
	if o.err != nil {
		return
	}
	kind := kinds[o.Args[3]]
	old, found := store.Get(store.Now(), o.key())
	e := collection.Empty(kind).Edit()
	if found && collection.KindOf(&old.Value) != kind {
		return
	} else if found {
		if e, o.err = collection.EditOf(old.Value, old.Stamp); o.err != nil {
			return
		}
	}
	switch o.value = o.Args[4]; {
	case kind == collection.List && o.Verb == "add":
		o.value = o.At.String()
		e.Push(collection.Tail, o.value)
	case kind == collection.List && found:
		o.value = e.Base().At(0).Value
		e.Remove(e.Base().At(0).Name)
	case o.Verb == "drop":
		e.Remove(o.value)
	case kind == collection.Set:
		e.Set(o.value, "")
	default:
		e.Set(o.value, o.score())
	}
	for i := 0; kind == collection.Hash && o.Verb == "add" && o.value == "a" && e.Len() <= 64; i++ {
		e.Set(fmt.Sprint("filler", i), "") // make the hash outgrow its compact (flat) encoding
	}
	if e.Changed() {
		var rep cache.Reply
		if rep, o.err = o.life.node.Do(c.ctx(), cache.Command{Op: cache.Put, Region: o.region(), Acks: cache.NoAcks, Key: o.key(), Value: e.Value(), Seen: &old.Stamp}); !rep.Conflict {
			o.stamp = rep.Stamp
		}
	}
}

// score returns a value that is unique to the op, for use as a score or a field value.
func (o *Op) score() string { return collection.Score(float64(o.At)) }

// membersOf returns the members of a collection. List items are identified by their values.
func membersOf(e *cache.Element) (names []string, values map[string]string) {
	values = map[string]string{}
	if all, err := collection.Of(e.Value, e.Stamp); err == nil {
		for m := range all.All() {
			name := m.Name
			if all.Kind() == collection.List {
				name = m.Value
			}
			names, values[name] = append(names, name), m.Value
		}
		if all.Kind() == collection.Hash { // equal replicas may list the fields in different orders
			slices.Sort(names)
		}
	}
	return names, values
}

// visible returns the part of a value that clients can see. It omits tombstones, which replicas
// purge at different times.
func visible(e *cache.Element) string {
	if kind := collection.KindOf(&e.Value); kind == collection.Set || e.Value.Form == cache.FormCollection || (isCollection(e.Key) && kind != collection.None) {
		return fmt.Sprint(membersOf(e))
	}
	return e.Value.Bytes
}

// checkMembers checks that each member's state results from the newest change that had to survive,
// or from a newer change.
func (c *cluster) checkMembers(l *incarnation, region, key string, e cache.Element) {
	_, held := membersOf(&e)
	for _, add := range c.ops {
		if key == "c:any" || add.Verb != "add" || add.key() != key || add.stamp.IsZero() {
			continue
		}
		value, there := held[add.value]
		changes := slices.DeleteFunc(slices.Clone(c.ops), func(o *Op) bool {
			return o.stamp.IsZero() || !covers(o.key(), key) || !o.removes() && o.value != add.value
		})
		explains := func(o *Op) bool {
			if there != (o.Verb == "add") || there && (key == "c:zset" || key == "c:hash") && value != o.score() {
				return false
			}
			return !slices.ContainsFunc(changes, func(later *Op) bool {
				if key == "c:hash" && slices.ContainsFunc(changes, (*Op).removes) && (!later.removes() || later.isMultiKey()) {
					// The later change may have applied to a hash that was removed. Also, a hash in
					// the flat encoding is cleared entirely or not at all.
					return false
				}
				// A removal is not promised to hold against a node that the remover had never met.
				return o.stamp.Before(later.stamp) && c.mustSurvive(later) && !slices.ContainsFunc(changes, func(removal *Op) bool {
					return there && removal.Verb != "add" && !removal.stamp.Before(later.stamp) && o.life != removal.life && !c.hadMet(o.life, removal.life, removal.ret)
				})
			})
		}
		switch {
		case slices.ContainsFunc(changes, explains):
		case there:
			c.reportViolationLocked("no resurrection: %s holds a version of %s of %s that was replaced or removed", l, add.value, key)
		// Removing a hash may also remove fields written later.
		case c.mustSurvive(add) && (key != "c:hash" || !slices.ContainsFunc(changes, (*Op).removes)):
			c.reportViolationLocked("no loss: %s has no %s of %s; there was %s", l, add.value, key, add)
		}
	}
}
