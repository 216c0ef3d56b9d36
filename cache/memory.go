// SPDX-License-Identifier: Apache-2.0

package cache

// ErrMemory says that the node is at its memory limit and can evict nothing, so a write that needs
// memory was not carried out. It wraps ErrFull.
var ErrMemory = error(memoryError{})

// A memoryError leaves out the text of ErrFull, which speaks of a region.
type memoryError struct{}

func (memoryError) Error() string { return "the memory limit is reached and nothing can be evicted" }
func (memoryError) Unwrap() error { return ErrFull }

// MemoryStatus says how much memory a node may use, and what uses it. Sizes are bytes of the heap,
// with the overhead of each key and member.
type MemoryStatus struct {
	Limit int64 `json:"limit"` // of this node; 0 is none
	// The shares of Limit. The rest is for the runtime, and for garbage between collections.
	DataLimit   int64 `json:"data_limit"`   // for Data, Tombstones and Overhead
	LogLimit    int64 `json:"log_limit"`    // for Log
	ClientLimit int64 `json:"client_limit"` // for requests, replies, messages and scripts of clients

	Data       int64          `json:"data"`               // the elements of all regions
	Tombstones int64          `json:"tombstones"`         // removals that are remembered
	Overhead   int64          `json:"overhead,omitempty"` // gaps and buffers that take the place of data
	Log        int64          `json:"log"`                // changes that are kept for peers
	Regions    []RegionMemory `json:"regions"`            // the largest first

	// Policy is Redis's maxmemory-policy. Unless one is chosen it is volatile-lru, or allkeys-lru while
	// a region of Redis clients has more keys without a lifetime than MaxObjects or MaxBytes allow.
	Policy string `json:"policy"`
	// Full says that the data has reached its share, here or at a peer, so that writes evict or
	// are refused.
	Full bool `json:"full"`
	// Backed says that a Valkey tier has the keys of all regions, so that an eviction loses none.
	Backed bool `json:"backed,omitempty"`
	// Refusing says that nothing can be evicted, so writes that need memory fail with ErrMemory.
	Refusing bool `json:"refusing"`
	// RefusedLately says that this held within the last seconds, here or at a peer, and that the memory is still over half full.
	RefusedLately bool `json:"refused_lately,omitempty"`
	// Peer is the host/service of the peer that is full, if that and not this node is the reason for Refusing.
	Peer string `json:"peer,omitempty"`

	// These count since the start.
	Evictions        uint64 `json:"evictions"`         // elements that this node has evicted for its limit
	SessionEvictions uint64 `json:"session_evictions"` // of these, those of session regions
	Refusals         uint64 `json:"refusals"`          // writes that failed with ErrMemory
}

// Used returns what counts against DataLimit.
func (m *MemoryStatus) Used() int64 { return m.Data + m.Tombstones + m.Overhead }

// RegionMemory is the part of a MemoryStatus that belongs to one region.
type RegionMemory struct {
	Region     string `json:"region"`
	Data       int64  `json:"data"`
	Tombstones int64  `json:"tombstones"`
}
