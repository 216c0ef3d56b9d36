// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"net/url"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
)

// No key has a TTL in Valkey, so the primary deletes there what has expired, was flushed, or was removed long ago.
const (
	// expiryGrace is how long an expired value stays. It covers clocks that differ, and a follower of 173fc03f, which needs
	// the value to repeat a renewal.
	expiryGrace = time.Minute
	// maxLateness is how long an expired version stays without its value. It hides older versions that are still on their
	// way, which TCP gives up after about this time.
	maxLateness = 15 * time.Minute
	// keptRemoved is the same for a tombstone, which also outdates the keys of hosts that start from old files.
	keptRemoved = time.Hour
	// emptied ends the name of such a version without its value. It sorts after the original, and has expired by any clock.
	emptied = " life=1ms"
	// restPart keeps the sweep to a tenth of the time, unless a flush calls for it.
	restPart = 9
)

// sweep runs until ctx ends.
func (w *writer) sweep(ctx context.Context) {
	for {
		began := time.Now()
		sleep.Until(ctx, w.sweepDue, expiryGrace/2)
		if ctx.Err() != nil {
			return
		}
		urgent := time.Since(began) < expiryGrace/2
		began = time.Now()
		w.Walk(ctx, w.Prefix+":", func(names []string) error { // the next walk finds what this one misses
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

// splitName returns the region and the key of a name without the prefix. Floors and beacons have no key.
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
	w.tier.inGroup(w.term, func() error { return nil }) // the log then has each floor that was used
	if err := w.awaitCommit(ctx); err != nil {
		return err
	}
	var second []masters.Command
	for i, reply := range w.Do(ctx, commands...) {
		if c := commands[i]; c[0] == "HSET" && (reply.Err == nil || masters.IsFull(reply.Err)) {
			second = append(second, masters.Command{"HDEL", c[1], strings.TrimSuffix(c[2], emptied)})
		}
	}
	w.Do(ctx, second...)
	return nil
}

// appendSweep appends at most one command. All versions of a key go in one, so that no older version counts in between.
func (w *writer) appendSweep(commands []masters.Command, d *Database, key string, fields []string) []masters.Command {
	top, others := w.newest(fields)
	top.Key = key
	now := w.tier.c.Now()
	age := time.Duration(now-max(top.Stamp.UnixMilli(), top.Accessed)) * time.Millisecond
	expired := top.Attr != nil && top.Attr.Expired(top.Stamp.UnixMilli(), top.Accessed, now-expiryGrace.Milliseconds())
	switch {
	case top.field == "", d.old.orphansOf(key) != nil:
	case d.floors.get().Covers(&top.Element), expired && age > maxLateness, top.State == cache.Tombstone && age > keptRemoved:
		others = append(others, top.field)
	case expired && len(others) == 0 && !strings.HasSuffix(top.field, emptied):
		return append(commands, masters.Command{"HSET", d.nameOf(key), top.field + emptied, ""})
	}
	return appendDeletion(commands, d.nameOf(key), others)
}
