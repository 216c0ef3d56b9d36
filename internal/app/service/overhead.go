// SPDX-License-Identifier: Apache-2.0

package service

import "slices"

// Keys and reservations are accounted for before they take memory. All else is measured after each collection: idle
// clients, logs, the runtime's tables, and gaps that cannot be closed. What that takes of the collector's room is
// charged to the data. No term of it depends on how much data there is, so evicting cannot raise it.

// An account is what a node knows of its heap.
type account struct {
	limit    int64 // of the process
	soft     int64 // of the runtime
	dataPart int64
	known    int64 // the data and the reservations
	stranded int64 // gaps that a defragmentation has left
	isCache  bool  // nearly all data may be evicted

	// hasMargin says that the soft limit is far below the bound of the process, as under a resource limit. Garbage may
	// pass the soft limit then, so no keys are given up for the least room of the collector.
	hasMargin bool
}

// overheadOf returns by how much the data has to stay below its part.
func overheadOf(h heapState, a account) int64 {
	if a.limit == 0 {
		return 0
	}
	gaps := max(a.stranded-a.dataPart/garbageGapsPart, 0) // a defragmentation leaves that much for garbage
	usable := (a.soft - h.tables - gaps) / 100 * (100 - headroomPercent)
	others := max(h.live-a.known, 0)
	if !a.hasMargin {
		usable -= a.limit / tightPart
	}
	return max(a.dataPart+others-usable, 0) + garbageRoom(h, a)
}

// garbageRoom returns what the collector needs to take a tenth of a core. A collection costs the same however little it
// frees, so this is the rate of allocation times the cost of ten collections. Only a cache gives up keys for it.
func garbageRoom(h heapState, a account) int64 {
	const toleratedCores, mostPart = 0.1, 10
	if !a.isCache {
		return 0
	}
	wanted := int64(h.rate * h.cost / toleratedCores)
	return min(wanted, a.limit/mostPart)
}

// An overhead follows the measurements. It falls at once. It rises only to what the last few agree on, because a
// collection also counts what has become garbage while it ran, and in steps, which are evicted between writes.
type overhead struct {
	bytes  int64
	latest [4]int64
}

func (o *overhead) add(measured, limit int64) int64 {
	const stepPart = 32
	copy(o.latest[1:], o.latest[:])
	o.latest[0] = measured
	o.bytes = min(slices.Min(o.latest[:]), o.bytes+limit/stepPart)
	return o.bytes
}
