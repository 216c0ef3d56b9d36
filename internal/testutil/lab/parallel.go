// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"flag"
	"runtime"
	"runtime/debug"
	"strconv"
)

// OverlapWaits raises the number of parallel tests to at least six, even on a machine with fewer
// cores. An explicit -parallel flag overrides it. Call it from TestMain in a package whose tests
// mostly wait for timers, disks or processes.
func OverlapWaits() {
	if err := flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}

// CollectRarely makes the garbage collector run less often. Call it from TestMain in a package
// whose tests allocate heavily but keep a small live heap. It does nothing in full runs, in
// exhaustive runs and under the race detector, where memory is measured or scarce.
func CollectRarely() {
	if !Full() && !Exhaustive() && !Race() {
		debug.SetGCPercent(400)
	}
}
