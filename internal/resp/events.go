// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/collection"
)

// The names of keyspace events. A region reports that a key was written or removed, not by which
// command, so a command puts the number of its event into the highest byte of the Caller, which
// the region passes on. The next three bytes identify the listener, the lowest four the client.
const (
	eventShift = 56
	callerMask = 1<<eventShift - 1
)

// A keyEvent is a keyspace event of Redis.
type keyEvent struct{ class, name string }

// setAndExpire stands for the two events of a SET with a lifetime.
const setAndExpire = "set+expire"

// keyEvents are the events of commands; the first is none.
var keyEvents = func() []keyEvent {
	all := []keyEvent{{}}
	for class, names := range map[string]string{
		"g": "expire persist rename_from rename_to move_from move_to copy_to",
		"$": "append setrange setbit incrby incrbyfloat " + setAndExpire,
		"h": "hset hdel hincrby hincrbyfloat",
		"s": "sadd srem spop sunionstore sinterstore sdiffstore",
		"z": "zadd zincr zrem zpopmin zpopmax zremrangebyrank zremrangebyscore zremrangebylex zrangestore zunionstore zinterstore zdiffstore",
		"l": "lpush rpush lpop rpop lset linsert lrem ltrim sortstore",
		"t": "xadd xtrim xdel",
	} {
		for name := range strings.FieldsSeq(names) {
			all = append(all, keyEvent{class, name})
		}
	}
	return all
}()

// causing returns the bits of a Caller that name an event.
func (c *client) causing(event string) uint64 {
	if event == "" || c.f.options.notify() == "" {
		return 0
	}
	return uint64(max(slices.IndexFunc(keyEvents, func(e keyEvent) bool { return e.name == event }), 0)) << eventShift
}

// eventsOf returns the up to two events that Redis has for a change. A write by a peer or through
// another API has one name per type.
func (f *Front) eventsOf(e *cache.Event) (events [2]keyEvent) {
	if n := int(e.Caller >> eventShift); n < len(keyEvents) && e.Caller&callerMask>>32 == f.nonce {
		events[0] = keyEvents[n]
	}
	switch {
	case e.Kind == cache.Expired:
		return [2]keyEvent{{"x", "expired"}}
	case e.Kind == cache.Evicted:
		return [2]keyEvent{{"e", "evicted"}}
	case e.Kind == cache.Written && events[0].name == setAndExpire:
		return [2]keyEvent{{"$", "set"}, {"g", "expire"}}
	case e.Kind == cache.Written && events[0].name == "":
		events[0] = [...]keyEvent{{"$", "set"}, {"h", "hset"}, {"s", "sadd"}, {"z", "zadd"}, {"l", "lset"}, {"t", "xadd"}}[collection.KindOf(&e.Element.Value)]
	case e.Kind == cache.Written:
	case e.Kind != cache.Removed || e.Op != cache.Remove || !e.Found || cache.IsPrefix(e.Element.Key):
		return [2]keyEvent{}
	case events[0].class != "g": // a key that is renamed or moved is not deleted
		events[1] = keyEvent{"g", "del"}
	}
	return events
}

func pushEvent(end collection.End) string { return [...]string{"lpush", "rpush"}[end] }

func popEvent(kind collection.Kind, end collection.End) string {
	if kind == collection.SortedSet {
		return [...]string{"zpopmin", "zpopmax"}[end]
	}
	return [...]string{"lpop", "rpop"}[end]
}
