// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"lateral"
	"lateral/internal/app/node"
)

// A heapKeeper keeps the resident memory close to what a node holds.
type heapKeeper struct {
	node      *lateral.Node
	heap      *node.Heap
	collected chan heapState // has room for one

	moving *defragmenter

	// These belong to afterCollection.
	fragmentation
	overhead overhead
	lost     atomic.Int64 // what the data lacks of its part

	mostUsed int64 // since memory was last returned to the system; belongs to run
}

// minReturned is the least loss of data that is worth a collection.
const minReturned = 16 << 20

// watchHeap returns when the node ends.
func watchHeap(n *lateral.Node, moving *defragmenter) {
	k := &heapKeeper{node: n, heap: moving.heap, moving: moving, collected: make(chan heapState, 1)}
	k.afterCollection()
	k.run()
}

func (k *heapKeeper) afterCollection() {
	select {
	case <-k.node.Done():
		return
	case <-k.collected: // it is outdated
	default:
	}
	h, limit := k.readHeap(), k.node.MaxMemory()
	trimEarly(limit)
	runtimeLimit.fit(h)
	measured := overheadOf(h, account{limit: limit, soft: runtimeLimit.planned(limit), dataPart: k.heap.DataPart(limit),
		known: k.heap.Used() + k.heap.Withheld() + k.heap.Reserved(), stranded: k.moving.immovable.Load(),
		isCache: k.heap.FullCache(limit), hasMargin: !k.heap.Enlarged(limit)})
	unusable.Store(nextUnusable(unusable.Load(), limit, h))
	k.lost.Store(max(k.overhead.add(measured, limit), unusable.Load()))
	k.node.SetMemoryOverhead(k.lost.Load())
	k.collected <- h
	runtime.AddCleanup(new(*byte), (*heapKeeper).afterCollection, k)
}

func (k *heapKeeper) run() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	trimProgramUnder(k.node.MaxMemory())
	for quiet := false; ; {
		select {
		case <-k.node.Done():
			return
		case h := <-k.collected:
			k.moving.closeGaps(h, k.node.MaxMemory())
			quiet = false
		case <-tick.C:
			k.returnMemory()
			trimProgramUnder(k.node.MaxMemory())
			if quiet && k.lost.Load() > 0 && k.node.Memory().RefusedLately {
				k.moving.collect() // the overhead falls only with collections, and refused writes cause none
			}
			quiet = true
		}
	}
}

// trimEarly follows each collection and each wait for one. The tick is too slow if the process nears its limit: the
// program's file may fill the whole reserve within a second, and a heap that outruns the collector needs that too.
func trimEarly(limit int64) {
	if resident, _ := residentBytes(); limit > 0 && resident > limit-limit/tightPart {
		trimProgramUnder(limit)
	}
}

func trimProgramUnder(limit int64) {
	const negligibleFrom = 4 << 30
	if limit > 0 && limit < negligibleFrom {
		trimProgram()
	}
}

// returnMemory follows a flush or a mass expiry, after which an idle node would not collect for minutes.
func (k *heapKeeper) returnMemory() {
	used := k.heap.Used()
	k.mostUsed = max(k.mostUsed, used)
	if used < k.mostUsed/2 && k.mostUsed-used > minReturned {
		k.mostUsed = used
		debug.FreeOSMemory()
	}
}
