// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/internal/redis/keyspace"
)

// A light host does not follow the log, so its regions produce no events. For client-side caching,
// the primary announces the changed keys to it instead.

// announcements remembers the keys that the primary has most recently announced as changed. The
// keys that a script read are known only from its reply, and the announcement of a later change may
// arrive before that reply.
type announcements struct {
	count  atomic.Uint64
	recent []announcement // a ring buffer indexed by count; nil before the first announcement
}

type announcement struct {
	key    uint64 // the hash of the key's name; 0 means all keys
	caller uint64
}

// recentAnnouncements is the size of the ring. It exceeds the number of writes during a script's
// usual round trip. If more writes happen, the script's keys are treated as changed.
const recentAnnouncements = 1 << 12

func (a *announcements) add(next announcement) {
	if a.recent == nil {
		a.recent = make([]announcement, recentAnnouncements)
	}
	a.recent[a.count.Add(1)%recentAnnouncements] = next
}

// announce invalidates a key that has changed on the primary. If region is "", it invalidates all
// keys.
func (t *tracking) announce(region, name, note string) {
	space := t.server.space
	key, caller := keyspace.Key{Name: name}, space.ReadNote(note)
	for _, r := range space.Regions() {
		if r.Name() == region {
			key.Region = r
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if region == "" {
		t.announced.add(announcement{})
		t.invalidateAllLocked()
		return
	}
	t.announced.add(announcement{xxh3.HashString(name), caller})
	// Keep tracking the key for a NOLOOP client that made this change. Its reads are recorded
	// before its pipeline is sent, so a read in that pipeline may come after the write.
	writer := slices.IndexFunc(t.readers[key], func(id uint64) bool { return t.clients[id].ignores(caller) })
	readers := t.readers[key]
	t.invalidateKeyLocked(key, caller)
	if writer >= 0 {
		t.addReaderLocked(key, readers[writer])
	}
	t.broadcastLocked(name, caller)
}

// announcedSince reports whether key may have changed after announcement number count, in a way
// that client c must be told about.
func (t *tracking) announcedSince(since uint64, key keyspace.Key, c *client) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hash, last := xxh3.HashString(key.Name), t.announced.count.Load()
	for n := since + 1; n <= last; n++ {
		a := t.announced.recent[n%recentAnnouncements]
		if last-n >= recentAnnouncements || a.key == 0 || (a.key == hash && !t.clients[c.id].ignores(a.caller)) {
			return true
		}
	}
	return false
}
