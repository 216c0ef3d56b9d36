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

	"lateral/cache"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

// In Valkey a key is a hash with one field for each version (package format). A writer adds a field, and deletes only
// fields that it has seen beside a later one. So commands may arrive in any order, and twice. No hash has a TTL, since that
// would cover versions which its sender does not know.

// A Head is a version of a key without its value.
type Head struct {
	cache.Element
	Size  int    // of the value as it is stored; 0 unless it was asked for
	field string // "" if Valkey may lack the version, which then has its value
}

// fieldOf returns the name of a version. The lifetimes of one value share its stamp. Their order is the order of the last
// word used=, in ms, and then the order of the names. An earlier word used= decides that, which other builds read past.
func (l *link) fieldOf(e *cache.Element) string {
	stored := asStored(*e)
	if e.State != cache.Live {
		return format.Field(&stored)
	}
	if !idles(e) {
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

// idles reports whether reads prolong the life of a value.
func idles(e *cache.Element) bool { return !e.Attr.Eternal && e.Attr.MaxIdle > 0 }

// newest returns the version that counts among the fields of a hash, and the other versions. It is zero if there is none.
func (l *link) newest(fields []string) (top Head, others []string) {
	for _, field := range fields {
		e, err := format.ParseField(field)
		switch {
		case err != nil: // a field of another program
		case e.State == cache.Live && e.Accessed < l.since: // see Setting.Since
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

// outlives reports whether a tombstone stands for the end of a TTL that the value of a field has replaced. Files that
// have lost a renewal in a power failure cause such a tombstone. Its stamp is the successor of the TTL's version.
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

// nameOf returns the name of a key in Valkey, or with "" the name of the floors.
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

// floors are the removals of many keys. They hide older versions until the sweep has deleted those. Every copy knows
// them from the log, so a read needs only the master of its own key.
type floors struct {
	whole atomic.Bool // they include all that Valkey has
	mu    sync.Mutex  // guards all
	all   format.Floors
}

// noteFloor is given each removal of many keys from the log or the files.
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

// forget drops the floors that a position has passed, or with nil all. They are then read from Valkey.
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

// get returns a map that never changes.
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

// readFloors adds the floors that Valkey has. Without again it does so only once.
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
