// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"flag"
	"runtime"
	"runtime/debug"
	"strconv"
)

// OverlapWaits is for the TestMain of a package whose parallel tests mostly wait for timers,
// disks or processes. It lets more of them run than there are cores, unless -parallel is given.
func OverlapWaits() {
	if err := flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}

// CollectRarely is for the TestMain of a package whose tests make much garbage beside a small heap.
// It does nothing where memory is measured or scarce: in long runs, and under the race detector.
func CollectRarely() {
	if !Full() && !Exhaustive() && !Race() {
		debug.SetGCPercent(400)
	}
}
