// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// In Valkey a key is a hash with one field for each version (see package format). A write adds a
// field, and deletes only fields for which it has seen a later version. Commands may therefore
// arrive in any order, or twice. No hash has a TTL in Valkey, because a TTL command that arrived
// late would also expire newer versions.

// A Head is a version of a key without its value.
type Head struct {
	cache.Element
	Size int // bytes of the stored value; 0 unless sizes were requested
	// field is the name of the version's hash field. It is "" for a version that is not in Valkey
	// yet; only then does Element include the value.
	field string
}

// fieldOf returns the name of the hash field for a version. The name is the version's stamp
// followed by its attributes, such as "used=" for the time of last use in Unix ms.
//
// Changing a TTL keeps the value's stamp, so several fields can share a stamp. Among these, the
// latest time of use wins, and then the greatest name. To order TTL changes within one millisecond,
// an extra "used=" with the TTL's version time is inserted right after the stamp. It affects only
// the order of names, because parsers keep the last "used=".
func (l *link) fieldOf(e *cache.Element) string {
	stored := asStored(*e)
	if e.State != cache.Live {
		return format.Field(&stored)
	}
	if !hasIdleTimeout(e) {
		stored.Accessed = e.LifeBegan()
	}
	stored.Accessed = max(stored.Accessed, l.since)
	if e.LifeTime() <= e.Stamp.Time {
		return format.Field(&stored)
	}
	used := stored.Accessed
	stored.Accessed = 0
	stamp, words, _ := strings.Cut(format.Field(&stored)+" ", " ")
	return fmt.Sprintf("%s used=%d %sused=%d", stamp, e.LifeTime(), words, used)
}

// hasIdleTimeout reports whether reads extend the life of a value.
func hasIdleTimeout(e *cache.Element) bool { return !e.Attr.Eternal && e.Attr.MaxIdle > 0 }

// newest returns the winning version among the fields of a hash, or zero if there is none, and the
// fields of the other versions.
func (l *link) newest(fields []string) (top Head, others []string) {
	for _, field := range fields {
		e, err := format.ParseField(field)
		switch {
		case err != nil: // a field of another program
		// Treat a value as outdated if it was written before "lateral tier on" deleted all keys
		// under the Valkey key prefix. It is a delayed write from an earlier use of the prefix.
		case e.State == cache.Live && e.Accessed < l.since:
			others = append(others, field)
		case e.State == cache.Tombstone && slices.ContainsFunc(fields, func(f string) bool { return outlives(f, e.Stamp) }):
			others = append(others, field)
		case top.field == "":
			top = Head{Element: e, field: field}
		case cmp.Or(e.Stamp.Compare(top.Stamp), cmp.Compare(e.Accessed, top.Accessed), cmp.Compare(field, top.field)) > 0:
			top, others = Head{Element: e, field: field}, append(others, top.field)
		default:
			others = append(others, field)
		}
	}
	return top, others
}

// outlives reports whether a tombstone came from an expiry that should not have happened, because
// the version in the given hash field has a later TTL.
//
// For example, a power failure loses an EXPIRE from the hosts' files after Valkey has stored it.
// The hosts then expire the key by its old TTL. Such a tombstone is recognized by its stamp, which
// store.Successor derives from the expired version.
func outlives(field string, tombstone cache.Stamp) bool {
	_, words, _ := strings.Cut(field, " used=")
	word, _, _ := strings.Cut(words, " ")
	renewed, _ := strconv.ParseUint(word, 10, 64)
	if renewed <= tombstone.Time {
		return false
	}
	e, err := format.ParseField(field)
	return err == nil && store.Successor(e.Stamp).Node == tombstone.Node
}

func appendDeletion(commands []masters.Command, name string, fields []string) []masters.Command {
	if len(fields) == 0 {
		return commands
	}
	return append(commands, append(masters.Command{"HDEL", name}, fields...))
}

// nameOf returns the name of a key in Valkey. For "" it returns the name of the hash of range
// tombstones.
func (d *Database) nameOf(key string) string {
	prefix := d.tier.Client().Prefix
	if key == "" {
		return prefix + ":" + d.escaped
	}
	return prefix + ":" + d.escaped + ":" + key
}

// askEach sends one command for each key.
func (d *Database) askEach(ctx context.Context, command string, keys []string) []masters.Reply {
	commands := make([]masters.Command, len(keys))
	for i, key := range keys {
		commands[i] = masters.Command{command, d.nameOf(key)}
	}
	replies := d.tier.Client().Do(ctx, commands...)
	for i := range replies {
		if command == "HKEYS" && masters.Is(replies[i].Err, "WRONGTYPE") { // the key of another program must not fail every listing
			replies[i].Err = nil
		}
	}
	return replies
}

// read returns the newest version of each key in Valkey, which may be zero.
func (d *Database) read(ctx context.Context, keys ...string) ([]cache.Element, error) {
	replies, elements := d.askEach(ctx, "HGETALL", keys), make([]cache.Element, len(keys))
	for i, key := range keys {
		hash, _ := replies[i].AsStrMap()
		top, _ := d.tier.link.Load().newest(slices.Collect(maps.Keys(hash)))
		top.Key, top.Value.Bytes = key, hash[top.field]
		elements[i] = top.Element
	}
	return elements, masters.FirstError(replies)
}

// floors holds the range tombstones of a database: removals of all keys, or of a prefix, group or
// tag. They hide older versions in Valkey until the sweep has deleted those versions. Every host
// keeps them in memory, so that reading a key need not also contact the master that stores the
// tombstones.
type floors struct {
	whole atomic.Bool // every range tombstone that Valkey has is known
	mu    sync.Mutex  // guards the map below
	all   format.Floors
}

// noteFloor records a range tombstone from the log or the files, unless the removal happened before
// the tier was turned on.
func (d *Database) noteFloor(op cache.Op, e *cache.Element) {
	if e.Stamp.Time > d.tier.link.Load().began {
		k, _ := format.FloorOf(&cache.Change{Op: op, Element: cache.Element{Key: strings.Clone(e.Key)}})
		d.floors.raise(k, e.Stamp)
	}
}

func (f *floors) raise(k format.Floor, stamp cache.Stamp) {
	f.change(func(all format.Floors) {
		all.Raise(k, stamp)
		flushed := all[format.Floor{Op: cache.RemoveAll}]
		maps.DeleteFunc(all, func(_ format.Floor, s cache.Stamp) bool { return s.Before(flushed) })
	})
}

// forget drops the range tombstones that have already been written to Valkey according to the given
// position, or all of them if the position is nil. They are read from Valkey when next needed.
func (f *floors) forget(stored *store.Position) {
	f.whole.Store(false)
	f.change(func(all format.Floors) {
		maps.DeleteFunc(all, func(_ format.Floor, s cache.Stamp) bool { return !stored.Lacks("", s.Time) })
	})
}

func (f *floors) change(edit func(format.Floors)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := format.Floors{}
	maps.Copy(next, f.all)
	edit(next)
	f.all = next
}

// get returns the range tombstones. The map is immutable.
func (f *floors) get() format.Floors {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all
}

func (f *floors) fields() (fields []string) {
	for k, stamp := range f.get() {
		fields = append(fields, k.Field(stamp))
	}
	return fields
}

// readFloors reads the range tombstones from Valkey, and adds them to those in memory. It skips the
// read if all are already known, unless the argument "again" is true.
func (d *Database) readFloors(ctx context.Context, again bool) error {
	if d.floors.whole.Load() && !again {
		return nil
	}
	reply := d.askEach(ctx, "HKEYS", []string{""})[0]
	stored, _ := format.ParseFloors(reply.Strings())
	for k, stamp := range stored {
		d.floors.raise(k, stamp)
	}
	d.floors.whole.CompareAndSwap(false, reply.Err == nil)
	return reply.Err
}
