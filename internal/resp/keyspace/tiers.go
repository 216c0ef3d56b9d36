// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/resp/wire"
)

// MayFetch reports whether Fetch can have anything to do in the selected database.
func (s *Session) MayFetch() bool { return s.selected.db.Base.asks || len(s.space.prefixes) > 0 }

// Fetch reads a key that memory lacks from disks, remote tiers or peers, if the region's settings
// allow it, and keeps it until Finish. It is called before a command, which holds the gate and must
// not wait. After an error, all that was fetched is dropped.
func (s *Session) Fetch(key []byte) error {
	k := s.Key(key)
	if !k.Region.asks {
		return nil
	}
	if _, found := k.Region.Get(k.Region.Now(), k.Name); found {
		return nil
	}
	s.MayWait()
	k = k.Clone()
	reply, err := k.Region.Do(s.ctx, cache.Command{Op: cache.Get, Key: k.Name})
	if err != nil || !reply.Found {
		return nil // a peer that does not answer is a miss
	}
	if s.fetched == nil {
		s.fetched = map[Key]cache.Element{}
	}
	s.fetched[k] = reply.Element
	s.fetchedBytes += reply.Element.Value.Size()
	if limit := s.space.config.FetchLimit; s.fetchedBytes > limit {
		s.dropFetched()
		return wire.OverLimit("what this reads from other nodes has more than %d MiB: ask for less at once", limit>>20)
	}
	return nil
}

func (s *Session) dropFetched() {
	clear(s.fetched)
	s.fetchedBytes = 0
}
