// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"flag"
	"runtime"
	"strconv"
)

// OverlapWaits is for the TestMain of a package whose parallel tests mostly wait for timers,
// disks or processes. It lets more of them run than there are cores, unless -parallel is given.
func OverlapWaits() {
	if err := flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
