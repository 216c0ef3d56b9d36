// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"slices"
	"sync/atomic"

	"lateral/cache"
)

// The shares of the memory limit, in percent. The other quarter is for the runtime, syncs in
// progress, and garbage between two collections.
const (
	dataShare   = 60
	logShare    = 5
	clientShare = 10
)

func share(limit, percent int64) int64 { return limit / 100 * percent }

// ClientLimit returns the part of a memory limit that is left to the buffers and scripts of clients.
func ClientLimit(limit int64) int64 { return share(limit, clientShare) }

// A limiter keeps the node within its memory limit.
type limiter struct {
	limit atomic.Int64 // 0 is none
}

// MaxMemory returns the memory limit, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.limiter.limit.Load() }

// SetMaxMemory changes the memory limit. See package lateral.
func (n *Node) SetMaxMemory(bytes int64) { n.limiter.limit.Store(max(bytes, 0)) }

// Memory returns the memory limit and what counts against it.
func (n *Node) Memory() cache.MemoryStatus {
	limit := n.MaxMemory()
	st := cache.MemoryStatus{
		Limit: limit, DataLimit: share(limit, dataShare), LogLimit: share(limit, logShare), ClientLimit: ClientLimit(limit),
		Policy: "volatile-lru", Regions: []cache.RegionMemory{},
	}
	for _, r := range n.regions.all() {
		used := cache.RegionMemory{Region: r.Name(), Data: r.Counters().Bytes}
		st.Data += used.Data
		st.Regions = append(st.Regions, used)
	}
	slices.SortStableFunc(st.Regions, func(a, b cache.RegionMemory) int {
		return cmp.Compare(b.Data+b.Tombstones, a.Data+a.Tombstones)
	})
	for _, e := range n.endpoints {
		st.Log += int64(e.mesh.Status().Log.Bytes)
	}
	return st
}
