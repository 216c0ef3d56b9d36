// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// A Store is a Region as the Redis server uses it, and implements keyspace.Store.
//
// A Store does not serialize collections. A value of cache.FormCollection (a set, a list, a large
// hash and so on) has no Bytes, so returning it takes constant time whatever its size.
//
// Do and Put do not wait for the region to be loaded, except for a write to an ordered region. The
// caller checks Loaded once for a whole request instead.
type Store struct{ *Region }

func (s Store) Mode() string { return s.WrittenMode().String() }
func (s Store) Acks() bool   { return s.Awaits() }
func (s Store) Waits() bool  { return s.isStrict() }
func (s Store) Now() int64   { return s.Process.Now() }
func (s Store) Ahead() int64 { return s.Process.Ahead() }

// Freeze begins a transaction and returns its start time. Until Thaw is called, time stands still
// in all regions of the node: no element is evicted, no element that is live at the start time
// expires, and Scan lists the keys that are live at the start time. A second call of Freeze blocks
// until Thaw.
func (s Store) Freeze() (now int64) { return s.Process.Limiter.Budget.Freeze() }

// Thaw ends the transaction that Freeze began.
func (s Store) Thaw() { s.Process.Limiter.Budget.Thaw() }

// instant returns the node's time, or the frozen time between Freeze and Thaw.
func (s Store) instant() int64 { return s.Process.Limiter.Budget.Instant(s.Now()) }

// Removals returns a counter that grows when the key is removed on this node or by a peer, even if
// the key is not in memory. The removal of another key may increase the counter too.
func (s Store) Removals(key string) uint64 {
	if s.Cache != nil {
		return s.Cache.Region.Removals(key)
	}
	return s.Local.DB.Removals(key)
}

// Check returns the error with which Do would reject a write, or nil. It does not check the memory
// limit; see CheckMemory.
func (s Store) Check(c cache.Command) error {
	if err := s.validateHere(c); err != nil || !store.Stores(c.Op) {
		return err
	}
	if err := s.checkCapacity(&c, false); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(s.Name()), err)
	}
	return nil
}

// Do runs a command on the region. It does not wait for the acknowledgements that the region's
// settings require; call [Store.AwaitSince] for that. A write to an ordered or exact region is committed
// before Do returns, though.
func (s Store) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	c.Region, c.Acks = s.Name(), cache.NoAcks
	return s.Execute(ctx, c, false)
}

// Put stores a value without waiting for the acknowledgements that the region's settings require.
// The string whole is the key followed by the value, and keyLen is the length of the key. The store
// may retain that string instead of copying it. A nil attr selects the region's default attributes.
// The last two parameters set cache.Command.Caller and cache.Command.More.
func (s Store) Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error {
	c := cache.Command{Op: cache.Put, Region: s.Name(), Key: whole[:keyLen], Value: cache.Value{Bytes: whole[keyLen:]}, Whole: whole, Attr: attr, Acks: cache.NoAcks, Caller: caller, More: more}
	_, err := s.Execute(ctx, c, false)
	return err
}

// Scan returns about n keys that are in memory or on disk, starting at the cursor from, and the
// cursor for the next call, which is 0 at the end. The lower 19 bits of a cursor are zero. A key
// that exists throughout the scan is returned once; in a region with a disk, it may be returned
// again if it is written meanwhile. A call may return fewer than n keys, or none, before the end.
func (s Store) Scan(from uint64, n int) (keys []string, next uint64) {
	return s.ScanAll(s.instant(), from, n)
}

// Sample returns about n keys that are in memory, in hash order, starting at the cursor from.
func (s Store) Sample(from uint64, n int) (keys []string) {
	keys, next := s.Region.Scan(s.instant(), from, n)
	// Scan returns early if it meets many removed or expired keys, so repeat it until there are
	// enough.
	for len(keys) < n && next != 0 {
		var more []string
		more, next = s.Region.Scan(s.instant(), next, n-len(keys))
		keys = append(keys, more...)
	}
	return keys
}

// Watch subscribes to the region's events. room is the number of events that the watcher can buffer.
func (s Store) Watch(room int) (cache.Watcher, error) {
	w, err := s.Region.Watch(room)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// AwaitsOnlyLinked reports whether a write waits for the linked peers (Acks=linked), and for nothing else.
func (s Store) AwaitsOnlyLinked() bool {
	return s.Cache != nil && s.Awaits() && s.Cache.Acks == cache.LinkedAcks && !s.isStrict() && !s.Cache.HasWriteThrough()
}
