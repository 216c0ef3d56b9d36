// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"net/url"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// Keys have no TTL in Valkey, so the primary's sweep deletes expired values, flushed keys and old
// tombstones.
const (
	// expiryGrace is how long an expired value stays in Valkey. It allows for clock skew.
	expiryGrace = time.Minute
	// maxLateness is how long after its write an expired version is kept, without its value.
	// Without that version, an older write that arrives late would bring the key back. TCP stops
	// retransmitting after about this time.
	maxLateness = 15 * time.Minute
	// keptRemoved is how long a tombstone stays in Valkey. It keeps the key from being brought back
	// by an older write that arrives late, or by a host that starts from old files.
	keptRemoved = time.Hour
	// emptied is a suffix for the field name of an expired version. The sweep frees the version's
	// value by replacing its field with an empty field that has this suffix. The new name sorts
	// after the original, and its TTL of 1 ms has expired by any host's clock.
	emptied = " life=1ms"
	// restPart throttles the sweep, which pauses this many times as long as it has worked. It does
	// not pause after a flush.
	restPart = 9
)

// sweep periodically walks all keys in Valkey and deletes obsolete versions, until ctx ends.
func (w *writer) sweep(ctx context.Context) {
	for {
		began := time.Now()
		sleep.Until(ctx, w.sweepDue, expiryGrace/2)
		if ctx.Err() != nil {
			return
		}
		urgent := time.Since(began) < expiryGrace/2
		began = time.Now()
		w.Walk(ctx, w.Prefix+":", func(names []string) error { // Ignore errors, since the next walk finds what this walk misses.
			err := w.sweepPage(ctx, names)
			if !urgent && len(w.sweepDue) == 0 {
				sleep.For(ctx, min(restPart*time.Since(began), time.Second))
			}
			began = time.Now()
			return err
		})
		sleep.For(ctx, w.Heartbeat)
	}
}

// splitName splits a Valkey key, without the prefix, into the region and the key. The key is "" for
// the tier's own bookkeeping hashes, such as a region's range tombstones.
func splitName(name string) (region, key string) {
	escaped, key, _ := strings.Cut(name, ":")
	region, err := url.PathUnescape(escaped)
	if err != nil {
		return "", ""
	}
	return region, key
}

func (w *writer) sweepPage(ctx context.Context, names []string) error {
	byRegion := map[string][]string{}
	for _, name := range names {
		if region, key := splitName(name); key != "" {
			byRegion[region] = append(byRegion[region], key)
		}
	}
	var commands []masters.Command
	for region, keys := range byRegion {
		d := w.tier.c.Open(strings.Clone(region))
		if d == nil || d.tier != w.tier {
			continue
		}
		for i, reply := range d.askEach(ctx, "HKEYS", keys) {
			commands = w.appendSweep(commands, d, keys[i], reply.Strings())
		}
	}
	if len(commands) == 0 {
		return ctx.Err()
	}
	// Wait for running commands, and then for the commit, so that no deletion relies on a flush
	// that a failover could undo.
	w.tier.runExclusive(w.term, func() error { return nil })
	if err := w.awaitCommit(ctx); err != nil {
		return err
	}
	// Freeing an expired value takes two steps: store an empty field for the same version, and then
	// delete the original field. Delete it also if Valkey is too full to store the empty field.
	var second []masters.Command
	for i, reply := range w.Do(ctx, commands...) {
		if c := commands[i]; c[0] == "HSET" && (reply.Err == nil || masters.IsFull(reply.Err)) {
			second = append(second, masters.Command{"HDEL", c[1], strings.TrimSuffix(c[2], emptied)})
		}
	}
	w.Do(ctx, second...)
	return nil
}

// appendSweep appends at most one command that cleans up a key. All obsolete versions are deleted
// in one command, so that an older version never becomes visible in between.
func (w *writer) appendSweep(commands []masters.Command, d *Database, key string, fields []string) []masters.Command {
	top, others := w.newest(fields)
	top.Key = key
	now := w.tier.c.Now()
	age := time.Duration(now-max(top.Stamp.UnixMilli(), top.Accessed)) * time.Millisecond
	expired := top.Attr != nil && top.Attr.Expired(top.Stamp.UnixMilli(), top.Accessed, now-expiryGrace.Milliseconds())
	switch {
	case top.field == "", d.orphans.of(key) != nil:
	case d.floors.get().Covers(&top.Element), expired && age > maxLateness, top.State == cache.Tombstone && age > keptRemoved:
		others = append(others, top.field)
	case expired && len(others) == 0 && !strings.HasSuffix(top.field, emptied):
		return append(commands, masters.Command{"HSET", d.nameOf(key), top.field + emptied, ""})
	}
	return appendDeletion(commands, d.nameOf(key), others)
}
