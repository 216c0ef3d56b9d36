// SPDX-License-Identifier: Apache-2.0

package loads

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
)

// maxVersions limits how many source versions a region remembers, which bounds their memory to 5
// MiB.
const maxVersions = 1 << 17

// SourceVersions remembers, per key, the newest version that the application's data source is known
// to have, as reported by removals and fills. It rejects values loaded from a lagging replica of
// the source. A Ticket cannot detect such a value, because its load began after the invalidation.
//
// Keys are stored as 128-bit hashes, in two generations. When the young generation holds half of
// maxVersions or is older than the retention, the old generation is discarded. Recording a version
// moves its key to the young generation.
type SourceVersions struct {
	Seed      uint64 // for hashing keys
	Retention time.Duration
	used      atomic.Bool // lets Expire skip the lock in a region that never uses versions

	mu         sync.Mutex              // guards the fields below
	young, old map[xxh3.Uint128]uint64 // the two generations of versions, by key hash; young takes precedence
	youngSince int64                   // when the young generation was started (Unix ms)
	forgotten  uint64                  // number of keys discarded because of maxVersions
}

// Raise records that the source has reached this version of the key. If a newer version is already
// known, it records nothing and returns false.
func (v *SourceVersions) Raise(now int64, key string, version uint64) bool {
	v.used.Store(true)
	h := xxh3.HashString128Seed(key, v.Seed)
	v.mu.Lock()
	defer v.mu.Unlock()
	known, ok := v.young[h]
	if !ok {
		known = v.old[h]
	}
	if version < known {
		return false
	}
	if !ok {
		v.rotate(now)
	}
	v.young[h] = version
	return true
}

// rotate starts a new generation if the young one is full or older than the retention. v.mu must be
// held.
func (v *SourceVersions) rotate(now int64) {
	full := len(v.young) >= maxVersions/2
	if v.young != nil && !full && now-v.youngSince <= v.Retention.Milliseconds() {
		return
	}
	if full {
		v.forgotten += uint64(len(v.old))
	}
	v.old = v.young
	v.young = map[xxh3.Uint128]uint64{}
	v.youngSince = now
}

// Expire rotates the generations if that is due. It is called by housekeeping.
func (v *SourceVersions) Expire(now int64) {
	if !v.used.Load() {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.rotate(now)
}

// VersionValue encodes the data source's current version of a key as the value of a Remove command.
// It is sent to peers together with the removal.
func VersionValue(version uint64) cache.Value {
	return cache.Value{Bytes: string(binary.BigEndian.AppendUint64(nil, version))}
}

// VersionOf decodes a VersionValue. It returns 0 if v is not one.
func VersionOf(v *cache.Value) uint64 {
	if len(v.Bytes) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64([]byte(v.Bytes))
}
