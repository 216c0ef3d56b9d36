// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/internal/redis/keyspace"
)

// A light host follows no log, so its regions have no events. The primary announces the changed keys instead.

// announcements remembers the keys that the primary has announced last. The keys that a script has read are known only from its reply, which the
// announcement of a later change may overtake.
type announcements struct {
	count  atomic.Uint64
	recent []announcement // a ring; nil before the first
}

type announcement struct {
	key    uint64 // the hash of its name; 0 for all keys
	caller uint64
}

// recentAnnouncements is more than the writes during the usual round trip of a script. After more, its keys count as changed.
const recentAnnouncements = 1 << 12

func (a *announcements) add(next announcement) {
	if a.recent == nil {
		a.recent = make([]announcement, recentAnnouncements)
	}
	a.recent[a.count.Add(1)%recentAnnouncements] = next
}

// announce invalidates a key that has changed on the primary, or without a region all keys.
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
	// A client is recorded before its pipeline is sent. It may read the key there after this write of its own.
	writer := slices.IndexFunc(t.readers[key], func(id uint64) bool { return t.clients[id].ignores(caller) })
	readers := t.readers[key]
	t.invalidateKeyLocked(key, caller)
	if writer >= 0 {
		t.addReaderLocked(key, readers[writer])
	}
	t.broadcastLocked(name, caller)
}

// announcedSince reports whether a client may have missed the change of a key.
func (t *tracking) announcedSince(count uint64, key keyspace.Key, c *client) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hash, last := xxh3.HashString(key.Name), t.announced.count.Load()
	for n := count + 1; n <= last; n++ {
		a := t.announced.recent[n%recentAnnouncements]
		if last-n >= recentAnnouncements || a.key == 0 || (a.key == hash && !t.clients[c.id].ignores(a.caller)) {
			return true
		}
	}
	return false
}
