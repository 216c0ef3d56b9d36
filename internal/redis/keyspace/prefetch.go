// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"
)

// A pipeline that reads keys outside memory would wait for the backing tier once for each. So the primary asks for them
// together before the first command runs. It keeps what it finds in memory, and the session remembers what is absent.

// The most keys that are prefetched, and that are asked for at a time.
const maxPrefetched, prefetchWidth = 1024, MaxSeries

// MayPrefetch reports whether Prefetch can have anything to do.
func MayPrefetch(s *Session) bool {
	return s.selected.db.Base.Backed() && s.Turn.order.Acts()
}

// Prefetch follows BeginBatch, with the keys that the requests will read. A failure is left to these.
func Prefetch(s *Session, keys iter.Seq[[]byte]) {
	var missing []Key
	for key := range keys {
		if k := s.Key(key); k.Region.Backed() && k.Evicted() {
			missing = append(missing, k.Clone())
		}
		if len(missing) == maxPrefetched {
			break
		}
	}
	missing = slices.Compact(missing)
	if len(missing) < 2 {
		return
	}
	s.MayWait()
	absent := make([]uint64, len(missing))
	var next atomic.Int64
	var readers sync.WaitGroup
	for range min(len(missing), prefetchWidth) {
		readers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(missing)); i = next.Add(1) - 1 {
				if r := search(s.ctx, missing[i], withoutPeers); !r.found && r.err == nil {
					absent[i] = r.generation
				}
			}
		})
	}
	readers.Wait()
	s.absent = make(map[Key]uint64, len(missing))
	for i, k := range missing {
		s.absent[k] = absent[i]
	}
}

// isKnownAbsent reports whether Prefetch has not found a key, and it has not changed since.
func isKnownAbsent(s *Session, k Key) bool {
	generation := s.absent[k]
	return generation != 0 && generation == k.Region.tiers.Generation(k.Name)
}
