// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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

	relief   atomic.Int64 // see nextRelief
	shortage shortage

	// These belong to afterCollection.
	fragmentation
	overhead int64

	// These belong to run.
	gcSeconds float64   // as of the last tick
	immovable int64     // gaps that the last defragmentation could not close
	restUntil time.Time // bounds the share of defragmentation in the time
	mostUsed  int64     // since memory was last returned to the system
	wasEarly  bool      // makeRoom has run since the last tick
}

const (
	// gapsPart of the live heap, and minGaps, are the gaps that are worth a pass over all keys.
	gapsPart = 48
	minGaps  = 2 << 20
	// minReturned is the least loss of data that is worth a collection.
	minReturned = 16 << 20
)

// watchHeap returns when the node ends.
func watchHeap(n *lateral.Node, heap *node.Heap) {
	k := &heapKeeper{node: n, heap: heap, collected: make(chan heapState, 1)}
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
	room := runtimeLimit.fit(h)
	k.shortage.sample(room, k.heap.DataPart(limit)-k.heap.Used())
	k.overhead = nextOverhead(k.overhead, limit, h)
	unusable.Store(k.overhead)
	k.setOverhead()
	k.collected <- h
	runtime.AddCleanup(new(*byte), (*heapKeeper).afterCollection, k)
}

// lost is what gaps and buffers take of the data's part. A shortage includes the gaps.
func (k *heapKeeper) lost() int64 { return max(unusable.Load(), k.shortage.load()) }

func (k *heapKeeper) setOverhead() { k.node.SetMemoryOverhead(k.lost() + k.relief.Load()) }

func (k *heapKeeper) run() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	trimProgramUnder(k.node.MaxMemory())
	for quiet := false; ; {
		select {
		case <-k.node.Done():
			return
		case h := <-k.collected:
			k.makeRoomEarly()
			k.defragment(h, k.node.MaxMemory())
			quiet = false
		case <-tick.C:
			k.returnMemory()
			k.relieveCollector()
			k.makeRoom()
			k.wasEarly = false
			if quiet && k.lost() > 0 && time.Now().After(k.restUntil) && k.node.Memory().RefusedLately {
				k.atMost(10, runtime.GC) // the overhead fades only with collections, and refused writes cause none
			}
			quiet = true
		}
	}
}

func (k *heapKeeper) makeRoom() {
	k.shortage.step(k.node.MaxMemory())
	k.setOverhead()
	trimProgramUnder(k.node.MaxMemory())
}

// makeRoomEarly does not wait for the tick if the process nears its limit. A takeover, for example, fills new
// buffers and maps new code within a fraction of a second.
func (k *heapKeeper) makeRoomEarly() {
	limit := k.node.MaxMemory()
	if k.wasEarly || limit == 0 {
		return
	}
	resident, _ := residentBytes()
	if resident > limit-limit/tightPart {
		k.wasEarly = true
		k.makeRoom()
	}
}

func trimProgramUnder(limit int64) {
	const negligibleFrom = 4 << 30
	if limit > 0 && limit < negligibleFrom {
		trimProgram()
	}
}

// atMost does some work, and rests long enough that it takes a part of the time.
func (k *heapKeeper) atMost(part time.Duration, work func()) {
	began := time.Now()
	work()
	k.restUntil = began.Add(part * time.Since(began))
}

func (k *heapKeeper) defragment(h heapState, limit int64) {
	k.immovable = min(k.immovable, h.gaps)
	gaps := h.gaps - h.cycle // the others may be garbage, which the next writes replace
	urgent := h.room < limit/tightPart
	if gaps-k.immovable < max(h.live/gapsPart, minGaps) || (time.Now().Before(k.restUntil) && !urgent) {
		return
	}
	k.atMost(2, func() {
		defragmenting.Store(true)
		defer defragmenting.Store(false)
		freed := k.heap.Defragment()
		if freed < minGaps/2 {
			k.immovable = gaps
		}
	})
}

func (k *heapKeeper) relieveCollector() {
	cpu := []metrics.Sample{{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/gc/mark/idle:cpu-seconds"}}
	metrics.Read(cpu)
	seconds := cpu[0].Value.Float64() - cpu[1].Value.Float64()
	load := seconds - k.gcSeconds
	k.gcSeconds = seconds
	var relief int64
	if limit := k.node.MaxMemory(); k.heap.FullCache(limit) {
		relief = nextRelief(k.relief.Load(), limit, load)
	}
	k.relief.Store(relief)
}

// nextRelief returns the room that a full cache gives up for garbage, after a second in which the collector has had
// some cores. Its cost falls with that room, so a tenth of the keys buys most of the CPU back. The relief
// settles where the collector takes a tenth of a core.
func nextRelief(relief, limit int64, cores float64) int64 {
	const toleratedCores, gain, most = 0.1, 0.1, 0.1
	step := min((cores-toleratedCores)*gain, most/4)
	return min(max(relief+int64(step*float64(limit)), 0), int64(most*float64(limit)))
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
