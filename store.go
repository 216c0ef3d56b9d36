// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// A Store reads the elements that this node holds of a region, without decoding their values. It
// neither waits for the region to be loaded nor asks other nodes, so its results can be stale on a
// host that is behind or disconnected. Applications normally use [Region], and [Node.Do] runs
// untyped commands. The methods of a Store are safe for concurrent use.
type Store struct {
	handle
	n *node.Node
	b *node.Region
}

type handle = node.Handle

// Store returns the named region as a [Store]. If no ccf file declares the region, it is created
// with the settings of jcs.default.
func (n *Node) Store(name string) (*Store, error) {
	b, err := n.n.Region(name)
	if err != nil {
		return nil, err
	}
	b.Fronted()
	return &Store{handle: b.Handle(), n: n.n, b: b}, nil
}

// Name returns the region's name.
func (s *Store) Name() string { return s.b.Name() }

// Now returns the node's time in milliseconds since 1970.
func (s *Store) Now() int64 { return s.n.Now() }

// Len counts the elements in memory, including expired ones that have not been deleted yet.
func (s *Store) Len() int { return s.b.Len() }

// Get looks a key up in memory only. now must be a recent result of [Store.Now], which lets a
// caller read the clock once for many keys. A collection larger than cache.MaxValue is returned
// without Bytes.
func (s *Store) Get(now int64, key string) (cache.Element, bool) {
	e, ok := s.b.Get(now, cache.EscapeKey(key))
	e.Value = collection.Export(e.Value)
	return e, ok
}

// Scan returns about n keys that are in memory or on disk, starting at the cursor from, and the
// cursor for the next call. The first cursor is 0, and so is the last. A key that exists throughout
// the scan is returned once; in a region with a disk, it may be returned again if it is written
// meanwhile. A call may return fewer than n keys, or none, before the end.
func (s *Store) Scan(from uint64, n int) (keys []string, next uint64) {
	keys, next = s.b.ScanAll(s.n.Instant(), from, n)
	for i, key := range keys {
		keys[i] = cache.UnescapeKey(key)
	}
	return keys, next
}
