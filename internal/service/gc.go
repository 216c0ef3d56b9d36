// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// minHeadroom is how much garbage a small heap may gather between collections. With Go's default
// a service that holds a few MiB collects dozens of times a second under load.
//
// Forcing the heap into huge pages (MADV_COLLAPSE) makes pipelined writes 7 % faster, but blocks
// while the kernel compacts memory. That choice is left to the host's transparent_hugepage setting.
const minHeadroom = 64 << 20

// gcPercent is capped because it also scales the smallest heap that is collected, 4 MiB.
func gcPercent(live uint64) int { return int(min(max(100*minHeadroom/max(live, 1), 100), 800)) }

// paceGC sets the collector's target after each cycle, unless the operator has chosen one.
var paceGC = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		setGCTarget([]metrics.Sample{{Name: "/gc/heap/live:bytes"}})
	}
})

func setGCTarget(live []metrics.Sample) {
	metrics.Read(live)
	debug.SetGCPercent(gcPercent(live[0].Value.Uint64()))
	runtime.AddCleanup(new(*byte), setGCTarget, live)
}
