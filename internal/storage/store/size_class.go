// SPDX-License-Identifier: Apache-2.0

package store

import "runtime/metrics"

// The runtime rounds an object up to a size class, and a larger one up to pages.
const (
	pageSize     = 8 << 10
	largestClass = 32 << 10
)

// sizeClasses has the class for each multiple of 8 bytes.
var sizeClasses = readSizeClasses()

// readSizeClasses takes them from a histogram of the runtime, whose buckets end one byte above a class.
func readSizeClasses() (classes [largestClass/8 + 1]uint16) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs-by-size:bytes"}}
	metrics.Read(sample)
	bounds := sample[0].Value.Float64Histogram().Buckets
	for i := range classes {
		for bounds[0] <= float64(8*i) {
			bounds = bounds[1:]
		}
		classes[i] = uint16(min(bounds[0]-1, largestClass))
	}
	return classes
}

// allocated returns how many bytes the runtime takes for an object without pointers.
func allocated(size int) int64 {
	if size <= largestClass {
		return int64(sizeClasses[(size+7)/8])
	}
	return int64((size + pageSize - 1) &^ (pageSize - 1))
}
