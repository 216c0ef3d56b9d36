// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"lateral/internal/app/node"
	"lateral/internal/engine"
	"lateral/internal/redis/keyspace"
)

// OpenStore returns the named region of a node. If no ccf file declares the region, it is created with
// the settings of jcs.default.
func OpenStore(n *node.Node, name string) (engine.Store, error) {
	r, err := n.Region(name)
	if err != nil {
		return engine.Store{}, err
	}
	r.Fronted()
	return engine.Store{Region: &r.Region}, nil
}

// StoreOpener returns the function with which a Redis server opens the regions of a node.
func StoreOpener(n *node.Node) func(name string) (keyspace.Store, error) {
	return func(name string) (keyspace.Store, error) { return OpenStore(n, name) }
}

// DirectMemory returns the fast path into a store's memory, or nil if the region does not allow it.
// It also returns nil for a wrapper of a store, so that no access bypasses the wrapper.
func DirectMemory(store keyspace.Store) *keyspace.Memory {
	s, ok := store.(engine.Store)
	if !ok || !s.AllowsDirectReads() {
		return nil
	}
	m := &keyspace.Memory{Table: s.Keys.Table, Database: s.Database(), Persists: s.Persists(), Writable: s.Writable}
	if s.Cache != nil {
		m.Cache = s.Cache.Region
	}
	return m
}
