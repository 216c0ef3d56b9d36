// SPDX-License-Identifier: Apache-2.0

package cache

// ErrMemory says that the node is at its memory limit and can evict nothing, so a write that needs
// memory was not carried out. It wraps ErrFull.
var ErrMemory = error(memoryError{})

// memoryError wraps ErrFull without including its message, which refers to a region rather than the
// node.
type memoryError struct{}

func (memoryError) Error() string { return "the memory limit is reached and nothing can be evicted" }
func (memoryError) Unwrap() error { return ErrFull }

// MemoryStatus says how much memory a node may use, and what uses it. Sizes are bytes of the heap,
// with the overhead of each key and member.
type MemoryStatus struct {
	Limit int64 `json:"limit"` // this node's memory limit; 0 is no limit
	// The next three fields are shares of Limit. The remainder is left for the Go runtime, and for
	// garbage between collections.
	DataLimit   int64 `json:"data_limit"`   // for Data, Tombstones and Overhead
	LogLimit    int64 `json:"log_limit"`    // for Log
	ClientLimit int64 `json:"client_limit"` // for requests, replies, messages and scripts of clients

	Data       int64          `json:"data"`               // the elements of all regions
	Tombstones int64          `json:"tombstones"`         // records of removed keys
	Overhead   int64          `json:"overhead,omitempty"` // fragmentation and buffers, which reduce the memory left for data
	Log        int64          `json:"log"`                // changes that are kept for peers
	Regions    []RegionMemory `json:"regions"`            // the largest first

	// Policy is the Redis setting maxmemory-policy. If it is not configured, it is noeviction,
	// and becomes allkeys-lru while a Redis database has more keys without a TTL than MaxObjects or
	// MaxBytes allow.
	Policy string `json:"policy"`
	// Full is set if the data has reached DataLimit on this node or a peer, so that writes cause
	// evictions or are rejected.
	Full bool `json:"full"`
	// Backed is set if a Valkey backing tier holds the keys of all regions, so that eviction loses
	// no data.
	Backed bool `json:"backed,omitempty"`
	// Refusing says that nothing can be evicted, so writes that need memory fail with ErrMemory.
	Refusing bool `json:"refusing"`
	// RefusedLately is set if writes were rejected within the last few seconds, on this node or a
	// peer, and memory is still more than half full.
	RefusedLately bool `json:"refused_lately,omitempty"`
	// Peer is the host/service of the full peer, if Refusing is caused by a peer rather than by
	// this node.
	Peer string `json:"peer,omitempty"`

	// Counters since the node started.
	Evictions uint64 `json:"evictions"` // elements that this node has evicted for its limit
	// SessionEvictions is the part of Evictions in session regions (replicated regions with Acks).
	SessionEvictions uint64 `json:"session_evictions"`
	Refusals         uint64 `json:"refusals"` // writes that failed with ErrMemory
}

// Used returns what counts against DataLimit.
func (m *MemoryStatus) Used() int64 { return m.Data + m.Tombstones + m.Overhead }

// RegionMemory is the part of a MemoryStatus that belongs to one region.
type RegionMemory struct {
	Region     string `json:"region"`
	Data       int64  `json:"data"`
	Tombstones int64  `json:"tombstones"`
	Evictable  int64  `json:"evictable,omitempty"` // an estimate of the part of Data that may be evicted
	// Size and Limit are set only for a Redis database. Limit is its own limit (maxmemory-dbN), or 0
	// for none. Size is what counts against that limit: the keys and values, and a fixed overhead per
	// key. Unlike Data, it is the same on all hosts.
	Size  int64 `json:"size,omitempty"`
	Limit int64 `json:"limit,omitempty"`
}
