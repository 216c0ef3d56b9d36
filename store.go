// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/cache"
	"lateral/internal/app/node"
	"lateral/internal/storage/collection"
)

// A Store is a region as a front needs it that reads before it writes, scans
// and watches (package resp). Its methods may be called by many goroutines.
type Store struct {
	handle
	n *node.Node
	b *node.Region

	unencoded bool
}

type handle = node.Handle

// Store returns a region of a node. One that no ccf file declares is made from
// jcs.default.
func (n *Node) Store(name string) (*Store, error) {
	b, err := n.n.Region(name)
	if err != nil {
		return nil, err
	}
	b.Fronted()
	return &Store{handle: b.Handle(), n: n.n, b: b}, nil
}

// Unencoded returns the same store for callers that pass values on without reading their bytes.
// A value of cache.FormCollection, which a large hash then has too, comes without Bytes: that
// takes constant time, whatever its size. cache.Value.Encoded gives them. Its Do and Put do not
// wait for the region to be loaded: the caller asks Loaded once for a whole request.
func (s *Store) Unencoded() *Store { return &Store{handle: s.handle, n: s.n, b: s.b, unencoded: true} }

// Name returns the region's name.
func (s *Store) Name() string { return s.b.Name() }

// Mode returns how the region is kept coherent: local, invalidate, replicate, ordered or exact.
func (s *Store) Mode() string { return s.b.Mode().String() }

// Attributes returns those of elements put without their own.
func (s *Store) Attributes() *cache.Attributes { return s.b.Attributes() }

// Acks reports whether writes are to be acknowledged by peers or a remote tier (Await), or, in
// a strict region, waited for until no member serves what they replaced.
func (s *Store) Acks() bool { return s.b.Awaits() }

// Asks reports whether a miss in memory may be found elsewhere.
func (s *Store) Asks() bool { return s.b.Asks() }

// Waits reports whether a write returns only when peers have heard of it.
func (s *Store) Waits() bool { return s.b.Strict() }

// Now returns the node's clock, ms since 1970.
func (s *Store) Now() int64 { return s.n.Now() }

// Freeze begins a transaction, and returns its time. Until Thaw no region of the node evicts an element, or
// removes one that is live at that time, and Scan lists the keys of that time. A second caller waits.
func (s *Store) Freeze() (now int64) { return s.n.Freeze() }

// Thaw ends Freeze.
func (s *Store) Thaw() { s.n.Thaw() }

// Check returns the error with which Do would refuse a write, apart from that of CheckMemory.
func (s *Store) Check(c cache.Command) error { return s.b.CheckWrite(c) }

// Ahead returns by how many ms the node's clock is ahead of the machine's, because that was set back.
func (s *Store) Ahead() int64 { return s.n.Ahead() }

// Loaded reports whether the region has the cluster's data at a time that Now has told lately.
// Get, Len, Scan and Sample do not check that. It can become false again.
func (s *Store) Loaded(now int64) bool { return s.b.Loaded(now) }

// AwaitLoaded waits until the region is loaded, for a bounded time or until ctx ends. It fails
// with cache.ErrLoading and the reason.
func (s *Store) AwaitLoaded(ctx context.Context) error { return s.b.AwaitLoaded(ctx) }

// Len counts the live elements in memory.
func (s *Store) Len() int { return s.b.Len() }

// Expiring counts those of them that have a lifetime.
func (s *Store) Expiring() int { return s.b.Expiring() }

// FieldStats counts the hashes in memory with a field that expires, and the fields that have expired
// since the start.
func (s *Store) FieldStats() (hashes int, expired uint64) { return s.b.FieldStats() }

// Outdated names a node that holds the region and runs a release which knows neither lifetimes of
// fields nor consumer groups. It returns "" if there is none.
func (s *Store) Outdated() string { return s.b.Outdated() }

// Gone returns how many values have left memory since the start because they were
// over their lifetime, and because there was no room or they were not used.
func (s *Store) Gone() (expired, evicted uint64) { return s.b.Gone() }

// Get looks in memory only, at a time that Now has told lately: a caller that asks for many
// keys reads the clock once. A collection beyond cache.MaxValue has no Bytes; see cache.Value.Encoded.
func (s *Store) Get(now int64, key string) (cache.Element, bool) {
	if s.unencoded {
		return s.b.Get(now, key)
	}
	e, ok := s.b.Get(now, key)
	e.Value = collection.Export(e.Value)
	return e, ok
}

// Removals returns a number that grows when the key is removed, here or by a peer, also if it
// is not in memory. A removal of another key may count, too.
func (s *Store) Removals(key string) uint64 { return s.b.Removals(key) }

// Generation returns a number that grows with every change of the key, in memory or not, for
// cache.Command.SeenGeneration. A change of another key may count, too. It is 0 if the region has
// neither a disk nor a remote tier.
func (s *Store) Generation(key string) uint64 { return s.b.Generation(key) }

// Warm prepares for calls of Get and Do with these keys, which are then faster.
// More than region.WarmAtOnce are not looked at.
func (s *Store) Warm(keys []string) { s.b.Warm(keys) }

// Do carries out a command on the region, without waiting for acknowledgements.
func (s *Store) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	c.Region, c.Acks = s.b.Name(), cache.NoAcks
	if s.unencoded {
		return s.b.DoLoaded(ctx, &c)
	}
	return encodeCollections(s.b.Do(ctx, &c))
}

// Put stores a value under a key that it follows in one string, which is kept, with the
// attributes attr, nil for the region's own, and like Do waits for no acknowledgement. caller
// is for watchers, more as in cache.Command.
func (s *Store) Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error {
	c := cache.Command{Op: cache.Put, Region: s.b.Name(), Key: whole[:keyLen], Value: cache.Value{Bytes: whole[keyLen:]}, Whole: whole, Attr: attr, Acks: cache.NoAcks, Caller: caller, More: more}
	if !s.unencoded {
		if err := s.b.AwaitLoaded(ctx); err != nil {
			return err
		}
	}
	_, err := s.b.DoLoaded(ctx, &c)
	return err
}

// CheckMemory makes room for a write that needs memory, or fails with cache.ErrMemory. Do and Put
// of an Unencoded store leave that to the caller, which knows whether a write only moves data.
func (s *Store) CheckMemory() error { return s.b.CheckMemory() }

// Tell has peers be sent what was written with more to follow.
func (s *Store) Tell() { s.b.Tell() }

// Scan returns about n keys that are in memory or on disk, from a place on, and the next place,
// 0 at the end. The lower 19 bits of places are zero. A key that is there from the first call to
// the last comes once, or, in a region with a disk, again if it is written meanwhile. A call
// may return fewer keys, or none, before the end.
func (s *Store) Scan(from uint64, n int) (keys []string, next uint64) {
	return s.b.ScanAll(s.n.Instant(), from, n)
}

// Sample returns about n keys in memory from a place on in the order of a hash.
func (s *Store) Sample(from uint64, n int) (keys []string) {
	keys, next := s.b.Scan(s.n.Instant(), from, n)
	for len(keys) < n && next != 0 { // a call ends early among many removed or expired keys
		var more []string
		more, next = s.b.Scan(s.n.Instant(), next, n-len(keys))
		keys = append(keys, more...)
	}
	return keys
}

// Watch opens a queue of the region's events.
func (s *Store) Watch(room int) (cache.Watcher, error) {
	w, err := s.n.WatchRegion(s.b.Name(), room)
	if s.unencoded && err == nil {
		return w, nil
	}
	return newEncodingWatcher(w, err)
}

// Await waits until what was written on this node before is acknowledged as
// the region's settings say.
func (s *Store) Await(ctx context.Context) error { return s.b.AwaitSince(ctx, 0) }

// AwaitSince is Await for a caller that wrote at or after a time told by Now. It does not wait
// for large values that others wrote before.
func (s *Store) AwaitSince(ctx context.Context, began int64) error { return s.b.AwaitSince(ctx, began) }

// Acked waits until what was written on this node before is acknowledged by
// want peers that hold the region's values, or ctx ends, and returns how many
// have it.
func (s *Store) Acked(ctx context.Context, want int) int { return s.b.Acked(ctx, want) }
